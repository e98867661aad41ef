"""A simulated office computer, on which the production steps of a payout run can crash or be overtaken."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, cast

from mesh.core.kinds import Lane
from mesh.device.own_logs import EntryDraft
from mesh.errors import LocalError
from mesh.office.payouts.procedure import Entries, Heads
from tests.simulators.people.station import Station
from tests.simulators.people.venue import Venue

if TYPE_CHECKING:
    from mesh.payments.views.night.holdings import Holdings


class Crash(Exception):
    """The office's process was killed."""


class Desk:
    """An `Office`. Like a real one, it exchanges entries only when a command syncs. It can always reach the ledger."""

    def __init__(self, station: Station, venue: Venue) -> None:
        self.name, self.station, self._venue = station.name, station, venue
        self.is_connected = True
        self._interruption: tuple[int, Callable[[], None]] | None = None

    def interrupt(self, after_calls: int, action: Callable[[], None] | None) -> None:
        """Run `action` after so many further steps that touch the disk or the network."""
        self._interruption = None if action is None else (after_calls, action)

    def step(self) -> None:
        if self._interruption is not None:
            calls, action = self._interruption
            self._interruption = (calls - 1, action) if calls else None
            if not calls:
                action()

    def holdings(self) -> AbstractContextManager[Holdings]:
        return nullcontext(cast("Holdings", self.station))

    def append(self, entries: Entries) -> None:
        try:
            self.step()
        except Crash:
            self._commit(entries[: len(entries) // 2])
            raise
        self._commit(entries)

    def _commit(self, entries: Entries) -> None:
        if entries:
            self.station.append_all([EntryDraft(Lane.CONTROL, kind, body) for kind, body in entries])

    def sync(self) -> None:
        self.step()
        if self.is_connected:
            self._venue.deliver(self.station, self._venue.gateway)
            self._venue.sync()
            self._venue.deliver(self._venue.gateway, self.station)

    def ledger_heads(self) -> Heads:
        self.step()
        if self.station.certificate.serial in self._venue.ledger.revoked_serials():
            raise LocalError("the ledger refuses a revoked manager")
        return {log.log_id: log.heads for log in self._venue.ledger.manager_heads()}
