"""How often the nights have renewed each device's caps (docs/spec/check.md).

A device can state any night, so its own marks renew nothing. Nor do the openings of others, because closed readers
follow an invented one. Only a close takes a person at another register, and an archive a gateway or a manager.
"""

from collections import defaultdict
from collections.abc import Callable
from heapq import nlargest

from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.monitoring.closes import ClosesView
from mesh.replication.trust import TrustView


class CapRenewals:
    """Cached, because each tap asks."""

    def __init__(self, closes: ClosesView, trust: TrustView, rules: Callable[[], int]) -> None:
        self._closes, self._trust, self._rules = closes, trust, rules
        self._versions: tuple[int, int] | None = None
        self._archived = 0
        self._witnesses: list[tuple[int, int]] = []
        """The two highest numbers of nights that are archived or that one device has closed, with its serial."""

    def count(self, serial: int, night: int | None = None) -> int:
        """Return the renewals before a night of the device, by default the one that it has last entered."""
        if not rules_of(self._rules()).renews_caps_nightly:
            return 0
        if self._versions != (versions := (self._closes.version, self._trust.version)):
            self._versions = versions
            self._refresh()
        if night is None:
            marks = (mark.body for mark in self._closes.marks(serial))
            night = max((mark.night for mark in marks if mark.event.is_by_reader), default=1)
        return min(night - 1, next((nights for nights, by in self._witnesses if by != serial), self._archived))

    def _refresh(self) -> None:
        archived, closed = {end.body.night for end in self._closes.night_ends()}, defaultdict[int, set[int]](set)
        for mark in self._closes.marks():
            if mark.body.event is NightEvent.CLOSED:
                closed[self._closes.geneses[mark.log_id].certificate.serial].add(mark.body.night)
        self._archived = len(archived)
        self._witnesses = nlargest(2, ((len(nights | archived), serial) for serial, nights in closed.items()))
