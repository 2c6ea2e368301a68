"""The terminal's prompt and its RDP client, on an X server without a window manager, in front of a real xrdp."""

from __future__ import annotations

import json

import pytest
from support.tools import ROOT, needs
from support.waiting import PATIENCE_S

from openssi.desktop.terminals import image
from openssi_build.project import Project
from openssi_build.upstream.chroot import Chroot

pytestmark = pytest.mark.integration

_PACKAGES = ["fonts-dejavu-core", "freerdp3-x11", "python3-tk", "x11-apps", "xdotool", "xrdp", "xvfb"]


def test_a_user_reaches_the_cluster_by_his_name_and_nobody_else(project: Project) -> None:
    needs("mmdebstrap")
    with Chroot(project.chroot_base(_PACKAGES)) as terminal:
        terminal.copy_in(image.recipe_directory() / "root/usr/lib/openssi/terminal_prompt.py", "/opt/prompt.py")
        terminal.copy_in(ROOT / "tests/support/programs/terminal_user.py", "/opt/user.py")
        seen = json.loads(terminal.output(["python3", "/opt/user.py", "/opt/prompt.py"], timeout=PATIENCE_S))
    assert seen["layout"] == "de"
    assert seen["unreachable"].startswith("The cluster at 127.0.0.1 cannot be reached.")
    assert [line.partition(":")[0] for line in (*seen["odd"], seen["afterwards"])] == ["That is no user name"] * 4
    assert set(seen["cookies"]) == {"bob.smith"} and len(seen["cookies"]) > 1  # again after a cut connection
    assert seen["cancelled"] == "ready"
    assert seen["stranger"].startswith("127.0.0.1 has not shown the cluster's certificate.")
    assert seen["strangers_dialogs"] == 0
