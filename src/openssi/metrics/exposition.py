"""Prometheus's text exposition format, version 0.0.4, for gauges."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})


@dataclass(frozen=True)
class Gauge:
    """A metric's name, and the line that explains it."""

    name: str
    help: str

    def sample(self, value: float, **labels: object) -> Sample:
        """Return ``value`` as a sample of this metric; True is 1. TypeError or ValueError if it is no number."""
        return Sample(self, float(value), labels)


@dataclass(frozen=True)
class Sample:
    """One value of a gauge."""

    gauge: Gauge
    value: float
    labels: Mapping[str, object]


def format_samples(samples: Iterable[Sample], **common: object) -> str:
    """Return the text of ``samples``, each with the labels ``common`` too; those of one gauge stand together."""
    groups: dict[Gauge, list[str]] = {}
    for sample in samples:
        gauge = sample.gauge
        labels = ",".join(f'{name}="{_escape(value)}"' for name, value in {**common, **sample.labels}.items())
        lines = groups.setdefault(gauge, [f"# HELP {gauge.name} {gauge.help}", f"# TYPE {gauge.name} gauge"])
        lines.append(f"{gauge.name}{{{labels}}} {repr(sample.value).removesuffix('.0')}")
    return "".join(f"{line}\n" for lines in groups.values() for line in lines)


def _escape(value: object) -> str:
    """Return ``value`` as it stands between quotes. For one byte that is not UTF-8, node_exporter would drop the whole file."""
    return str(value).encode(errors="replace").decode().translate(_ESCAPES)
