"""The feed of snapshots."""

from __future__ import annotations

import xml.etree.ElementTree as ElementTree
from dataclasses import replace
from pathlib import Path

from support.repository.repositories import SmallRepository

from openssi_build.repository import snapshot_feed

ATOM = "{http://www.w3.org/2005/Atom}"


def test_the_feed_has_the_changes_of_each_snapshot_newest_first(tmp_path: Path) -> None:
    site = SmallRepository(tmp_path, keep=1)
    settings = replace(site.settings, uri="https://example.org/ssi", label="<&>")
    site.publish(site.deb("one"), site.deb("one", architecture="arm64"))

    def read_feed() -> ElementTree.Element:
        entries = snapshot_feed.read_entries(site.repo)
        return ElementTree.fromstring(snapshot_feed.render_feed(entries, "index.html", settings))

    before = read_feed()
    site.publish(site.deb("one", "2.0"))
    site.rollback(2)
    feed = read_feed()
    assert feed.findtext(f"{ATOM}title") == "<&>: new snapshots"
    entries = feed.findall(f"{ATOM}entry")
    assert [entry.findtext(f"{ATOM}title") for entry in entries] == ["Snapshot 2: one 2.0", "Snapshot 1: first publish"]
    assert (entries[0].findtext(f"{ATOM}content") or "").split("\n") == ["added one 2.0", "removed one 1.0", ""]
    assert ElementTree.tostring(entries[1]) == ElementTree.tostring(before.findall(f"{ATOM}entry")[0])
    for part in (feed, *entries):
        assert (part.findtext(f"{ATOM}id") or "").startswith("urn:uuid:")
        assert part.findtext(f"{ATOM}updated") == "2026-09-21T14:13:2" + ("1Z" if part is entries[1] else "2Z")
        assert all(link.get("href", "").startswith(settings.uri or "") for link in part.findall(f"{ATOM}link"))
