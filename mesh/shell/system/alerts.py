"""Warnings that the components of a running program report through `tapmesh status` and `tapmesh doctor`.

A component registers a function that returns its current warnings. The function is called for each status request,
so a warning disappears with its cause and never has to be cleared.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from mesh.shell.system.output import Json


ALERTS_PER_SOURCE_MAX: Final = 32


@dataclass(frozen=True, slots=True)
class Alert:
    code: str
    """A short, stable identifier for scripts, such as ``output``. `doctor` uses it as the name of the check."""
    text: str
    """The problem and its effect on money."""
    todo: str | None = None
    """The recommended action."""
    blocking: bool = False
    """True if `doctor` should report NOT READY."""


type AlertSource = Callable[[], Iterable[Alert]]


class Alerts:
    """The warning sources of one program."""

    def __init__(self) -> None:
        self._sources: list[AlertSource] = []

    def add_source(self, source: AlertSource) -> None:
        """Register a source. It is called in the event loop, so it must not block."""
        self._sources.append(source)

    def remove_source(self, source: AlertSource) -> None:
        self._sources.remove(source)

    def current(self) -> list[Alert]:
        """Return the distinct warnings that apply now, at most `ALERTS_PER_SOURCE_MAX` from each source."""
        alerts = (alert for source in self._sources for alert in islice(source(), ALERTS_PER_SOURCE_MAX))
        return list(dict.fromkeys(alerts))


def alerts_json(alerts: Iterable[Alert]) -> list[Json]:
    """Return the `warnings` field of a status document, with blocking warnings first."""
    return [
        {"code": alert.code, "text": alert.text, "todo": alert.todo, "blocking": alert.blocking}
        for alert in sorted(alerts, key=lambda alert: not alert.blocking)
    ]
