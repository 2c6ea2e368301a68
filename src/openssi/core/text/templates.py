"""Templates: the one maker of Jinja2 environments."""

from __future__ import annotations

from functools import cache
from pathlib import Path

TYPE_CHECKING = False
if TYPE_CHECKING:
    import jinja2


@cache  # it keeps the compiled templates
def open_templates(directory: Path, *, html: bool = False) -> jinja2.Environment:
    """Return the environment of the templates in ``directory``; rendering raises for a name that the caller does not set.

    Values are escaped for ``html`` alone: the other templates make configuration files and scripts.
    """
    import jinja2  # 40 ms that only a few commands should pay

    return jinja2.Environment(
        loader=jinja2.FileSystemLoader(directory),
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=not html,
        autoescape=html,  # noqa: S701 - configuration files and scripts are not HTML
    )
