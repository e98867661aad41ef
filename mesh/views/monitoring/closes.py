"""The stored CLOSE, NIGHT_END and WRITE_OFF entries (:mod:`mesh.entries.night`). Trust is checked at query time."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.entries.definition import InvalidEntry
from mesh.entries.end import END, EndBody
from mesh.entries.fields import KIND
from mesh.entries.night import CLOSE, NIGHT_END, WRITE_OFF, CloseBody, NightEndBody, WriteOffBody
from mesh.views.membership.trust import TrustView
from mesh.views.tables import Table, Tables

_Body = TypeVar("_Body")
CLOSES_PER_DEVICE_MAX: Final = 1000
"""This bounds the number of nights that a stolen key can begin. An honest device exhausts its money logs first."""
_SALE_KINDS: Final = frozenset({Kind.TAP, Kind.SALE})


@dataclass(frozen=True, slots=True)
class Signed(Generic[_Body]):
    """A valid entry with its decoded body."""

    log_id: bytes
    seq: int
    id: bytes
    time_ms: int
    body: _Body


class ClosesView:
    def __init__(self, root: VenueRoot, trust: TrustView, tables: Tables) -> None:
        self._root, self._trust = root, trust
        self._has_sales: Table[bool] = tables.open("money logs with sales", cached=True)
        """By the id of each money log that is not empty."""
        self.geneses: dict[bytes, Genesis] = {}
        """The geneses of all logs, by log id."""
        self._money_logs: dict[int, set[bytes]] = {}
        self._closes: dict[int, dict[bytes, Signed[CloseBody]]] = {}
        self._shutdowns: dict[int, dict[bytes, Signed[EndBody]]] = {}
        self._night_ends: dict[bytes, Signed[NightEndBody]] = {}
        self._write_offs: dict[bytes, Signed[WriteOffBody]] = {}

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        self.geneses[log_id] = genesis
        if genesis.lane is Lane.MONEY and genesis.certificate.roles & SELLING:
            self._money_logs.setdefault(genesis.certificate.serial, set()).add(log_id)

    def fold(self, kind: Kind, entry: Signed[bytes]) -> None:
        """Add an END, CLOSE, NIGHT_END or WRITE_OFF entry of an opened log. An invalid one is ignored."""
        genesis, root = self.geneses[entry.log_id], self._root
        serial = genesis.certificate.serial

        def signed(body: _Body) -> Signed[_Body]:
            return Signed(entry.log_id, entry.seq, entry.id, entry.time_ms, body)

        with suppress(InvalidEntry):
            match kind:
                case Kind.CLOSE:
                    self._closes.setdefault(serial, {})[entry.id] = signed(CLOSE.read_valid(entry.body, genesis, root))
                case Kind.END:
                    self._shutdowns.setdefault(serial, {})[entry.id] = signed(END.read_valid(entry.body, genesis, root))
                case Kind.NIGHT_END:
                    self._night_ends[entry.id] = signed(NIGHT_END.read_valid(entry.body, genesis, root))
                case _:
                    self._write_offs[entry.id] = signed(WRITE_OFF.read_valid(entry.body, genesis, root))

    def fold_money(self, batch: EntryBatch) -> None:
        """Add a batch of a money log."""
        if batch.last_seq and not self._has_sales.get(batch.log_id):
            self._has_sales[batch.log_id] = any(fields[KIND] in _SALE_KINDS for fields in batch.fields)

    def has_sales(self, log_id: bytes) -> bool:
        """Return False if no tap or sale of the log is stored, but at most drawer events, sign-ins and prints."""
        return bool(self._has_sales.get(log_id))

    def money_logs(self, serial: int) -> list[bytes]:
        """Return the ids of a selling device's money logs that are not empty, oldest first."""
        return self._oldest_first(log_id for log_id in self._money_logs.get(serial, ()) if log_id in self._has_sales)

    def closes(self, serial: int) -> list[Signed[CloseBody]]:
        """Return a device's trusted closes, oldest first. A shutdown of a release without CLOSE entries is one too."""
        closes = self._trusted(self._closes.get(serial, {}).values())
        with_close = {close.log_id for close in closes}
        shutdowns = {end.log_id: end for end in self._trusted(self._shutdowns.get(serial, {}).values())}
        closes += [self._as_close(end) for log_id, end in shutdowns.items() if log_id not in with_close]
        rank = {log_id: index for index, log_id in enumerate(self._oldest_first({close.log_id for close in closes}))}
        return sorted(closes, key=lambda close: (rank[close.log_id], close.seq))[:CLOSES_PER_DEVICE_MAX]

    def night_ends(self) -> list[NightEndBody]:
        return [end.body for end in self._trusted(self._night_ends.values())]

    def write_offs(self) -> list[Signed[WriteOffBody]]:
        return self._trusted(self._write_offs.values())

    @property
    def night_end_count(self) -> int:
        """The number of NIGHT_END entries, trusted or not. It is cheap enough to poll."""
        return len(self._night_ends)

    def _trusted(self, entries: Iterable[Signed[_Body]]) -> list[Signed[_Body]]:
        trusted = (entry for entry in entries if self._trust.counts(entry.log_id, entry.seq, entry.id))
        return sorted(trusted, key=lambda entry: (entry.log_id, entry.seq))

    def _as_close(self, end: Signed[EndBody]) -> Signed[CloseBody]:
        """An END names only its own process's money log. The genesis of its log names the earlier ones."""
        last = () if end.body.money is None else (end.body.money,)
        heads = {head.log_id: head for head in (*self.geneses[end.log_id].known_heads, *last) if head.seq}
        lanes = {log_id: self.geneses[log_id].lane for log_id in heads if log_id in self.geneses}
        money = tuple(head for log_id, head in heads.items() if lanes.get(log_id, Lane.MONEY) is Lane.MONEY)
        return Signed(end.log_id, end.seq, end.id, end.time_ms, CloseBody(False, money, was_selling=False, seen=b""))

    def _oldest_first(self, log_ids: Iterable[bytes]) -> list[bytes]:
        """Order one device's logs so that each follows those that its genesis lists.

        Only logs that do not know of each other, after the loss of a disk, are ordered by the device's clock.
        """
        times: dict[bytes, int] = {}
        geneses = [(log_id, self.geneses[log_id]) for log_id in sorted(log_ids)]
        for log_id, genesis in sorted(geneses, key=lambda log: (len(log[1].known_heads), log[1].time_ms)):
            earlier = (times[head.log_id] + 1 for head in genesis.known_heads if head.log_id in times)
            times[log_id] = max([genesis.time_ms, *earlier])
        return sorted(times, key=times.__getitem__)
