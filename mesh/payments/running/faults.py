"""The faults that a device publishes for the night report (docs/spec/health.md).

They are collected like :mod:`mesh.shell.system.alerts`, but are plain data rather than sentences.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from mesh.limits import HEALTH_FAULTS_MAX
from mesh.payments.entries.health import Fault


class Faults:
    """The fault sources of one program."""

    def __init__(self) -> None:
        self._sources: list[Callable[[], Iterable[Fault]]] = []

    def add_source(self, source: Callable[[], Iterable[Fault]]) -> None:
        """Register a source of faults. It is called twice a second in the event loop."""
        self._sources.append(source)

    def current(self) -> tuple[Fault, ...]:
        """Return the current faults in a canonical order."""
        return tuple(sorted(fault for source in self._sources for fault in source())[:HEALTH_FAULTS_MAX])
