"""The stored entries about nights, and the extent of each money log. Trust is checked at query time."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from msgspec import Struct

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.log_flags import LogFlag, has_flag, stated_night
from mesh.core.tables import Table, Tables
from mesh.payments.entries.bank_payout import PAYOUT_KINDS
from mesh.payments.entries.definition import EntryDefinition, InvalidEntry
from mesh.payments.entries.end import END, UNFINISHED_DEPOSITS, EndBody
from mesh.payments.entries.fields import KIND, SEQ
from mesh.payments.entries.night import CLOSE, NIGHT_END, WRITE_OFF, CloseBody, NightEndBody, WriteOffBody
from mesh.payments.entries.night_mark import (
    FIRST_NIGHT,
    NIGHT_MARK,
    SIGN_OFF,
    NightEvent,
    NightMark,
    SignOff,
    SignOffType,
)
from mesh.payments.views.wristbands.claims import MANAGER_CLAIM_KINDS
from mesh.replication.trust import TrustView

CLOSES_PER_DEVICE_MAX: Final = 1000
"""This bounds the work that a stolen key can cause. An honest device exhausts its money logs first."""
_SALE_KINDS: Final = frozenset({Kind.TAP, Kind.SALE})
_POSTED_KINDS: Final = frozenset({*MANAGER_CLAIM_KINDS, *PAYOUT_KINDS, Kind.REVOCATION})
_DEFINITIONS: Final[dict[Kind, EntryDefinition[Any]]] = {
    definition.kind: definition
    for definition in (END, UNFINISHED_DEPOSITS, CLOSE, NIGHT_END, WRITE_OFF, NIGHT_MARK, SIGN_OFF, FIRST_NIGHT)
}
NIGHT_KINDS: Final = frozenset(_DEFINITIONS) - {Kind.END}


class Signed[Body](Struct, frozen=True):
    """A valid entry with its decoded body."""

    log_id: bytes
    seq: int
    id: bytes
    time_ms: int
    body: Body


class ClosesView:
    """`version` increases with each entry about nights, each new money log, and each log's first sale."""

    def __init__(self, root: VenueRoot, trust: TrustView, tables: Tables) -> None:
        self._root, self._trust = root, trust
        self._extents: Table[tuple[int, bool]] = tables.open("money log extents", cached=True)
        """The last seq and whether there is a sale, by the id of each money log that is not empty."""
        self._postings: Table[int] = tables.open("last postings of managers", cached=True)
        """The seq of the last decision or revocation of each manager's log; 0 if it has only bank payouts."""
        self.geneses: dict[bytes, Genesis] = {}
        """The geneses of all logs, by log id."""
        self.stated_nights: dict[bytes, int] = {}
        """The night in which each money log was opened, or 0 if it does not say."""
        self.version = 0
        self._logs: defaultdict[int, set[bytes]] = defaultdict(set)
        self._entries: defaultdict[Kind, defaultdict[int, dict[bytes, Signed[Any]]]]
        self._entries = defaultdict(lambda: defaultdict(dict))
        """By kind, the author's serial and the entry's id."""
        self._companions: dict[tuple[bytes, int], NightMark | SignOff] = {}
        self._orders: dict[tuple[int, Lane], list[bytes]] = {}
        """The last result of :meth:`_oldest_first`, by serial and lane."""

    # -- Folding ---------------------------------------------------------------------------------------------------

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        self.geneses[log_id] = genesis
        if genesis.lane is Lane.MONEY:
            self.stated_nights[log_id] = stated_night(genesis) or 0
        if genesis.certificate.roles & SELLING:
            self._logs[genesis.certificate.serial].add(log_id)

    def fold(self, kind: Kind, entry: Signed[bytes]) -> None:
        """Add an END entry, or one of `NIGHT_KINDS`, of an opened log. An invalid one is ignored."""
        genesis = self.geneses[entry.log_id]
        with suppress(InvalidEntry):
            body = _DEFINITIONS[kind].read_valid(entry.body, genesis, self._root)
            signed = Signed(entry.log_id, entry.seq, entry.id, entry.time_ms, body)
            self._entries[kind][genesis.certificate.serial][entry.id] = signed
            if isinstance(body, NightMark | SignOff):
                self._companions[entry.log_id, entry.seq + 1] = body
            self.version += 1

    def fold_money(self, batch: EntryBatch) -> None:
        """Add a batch of a money log."""
        has_sales = self.has_sales(batch.log_id) or any(fields[KIND] in _SALE_KINDS for fields in batch.fields)
        self.extend(batch.log_id, batch.last_seq, has_sales=has_sales)

    def extend(self, log_id: bytes, last_seq: int, *, has_sales: bool = False) -> None:
        """Record that a money log is stored up to `last_seq`."""
        if last_seq > 0:
            known_seq, had_sales = self._extents.get(log_id) or (0, False)
            self._extents[log_id] = max(known_seq, last_seq), had_sales or has_sales
            self.version += not known_seq or (has_sales and not had_sales)

    def fold_postings(self, batch: EntryBatch) -> None:
        """Add a batch of a control log."""
        if Role.MANAGER in self.geneses[batch.log_id].certificate.roles:
            for fields in (fields for fields in batch.fields if fields[KIND] in _POSTED_KINDS):
                seq = 0 if fields[KIND] in PAYOUT_KINDS else fields[SEQ]  # Payouts follow the nights.
                self._postings[batch.log_id] = max(seq, self._postings.get(batch.log_id) or 0)

    # -- Logs ------------------------------------------------------------------------------------------------------

    def has_sales(self, log_id: bytes) -> bool:
        """Return False if no tap or sale of the log is stored, but at most drawer events, sign-ins and prints."""
        return (extent := self._extents.get(log_id)) is not None and extent[1]

    def last_seq(self, log_id: bytes) -> int:
        """Return the highest stored seq of a money log, even beyond a gap, or 0."""
        return 0 if (extent := self._extents.get(log_id)) is None else extent[0]

    def logs(self, serial: int) -> list[bytes]:
        """Return the sorted ids of a selling device's logs in all lanes."""
        return sorted(self._logs.get(serial, ()))

    def money_logs(self, serial: int) -> list[bytes]:
        """Return the ids of a selling device's money logs that are not empty, oldest first."""
        money = (log_id for log_id in self._logs.get(serial, ()) if self.geneses[log_id].lane is Lane.MONEY)
        return self._oldest_first(log_id for log_id in money if log_id in self._extents)

    def has_postings(self, log_id: bytes) -> bool:
        """Return True for a manager's log with a decision, a revocation or a bank payout, trusted or not."""
        return log_id in self._postings

    def awaited_postings(self) -> dict[bytes, int]:
        """Return the seq of each log's last decision or revocation, unless no gateway is known to acknowledge those."""
        if not any(has_flag(genesis, LogFlag.ACKNOWLEDGES_DECISIONS) for genesis in self.geneses.values()):
            return {}
        return {log_id: seq for log_id, seq in self._postings.items() if seq}

    # -- Entries ---------------------------------------------------------------------------------------------------

    def closes(self, serial: int) -> list[Signed[CloseBody]]:
        """Return a device's CLOSE entries, oldest first. Earlier releases also signed one at a shutdown."""
        return self.in_order(self._trusted(Kind.CLOSE, serial))

    def shutdowns(self, serial: int) -> list[Signed[EndBody]]:
        """Return a device's END entries, which it signs at each shutdown and each close."""
        return self._trusted(Kind.END, serial)

    def unfinished_deposits(self, serial: int) -> dict[bytes, int]:
        """Return the returned deposits in the torn refunds that a device has listed, by tap id."""
        return dict(entry.body for entry in self._trusted(Kind.UNFINISHED_DEPOSITS, serial))

    def marks(self, serial: int | None = None) -> list[Signed[NightMark]]:
        """Return the NIGHT_MARK entries of one device, or of all."""
        return self._trusted(Kind.NIGHT_MARK, serial)

    def night_ends(self) -> list[Signed[NightEndBody]]:
        return self._trusted(Kind.NIGHT_END)

    def write_offs(self) -> list[Signed[WriteOffBody]]:
        return self._trusted(Kind.WRITE_OFF)

    def sign_offs(self) -> list[Signed[SignOff]]:
        return self._trusted(Kind.SIGN_OFF)

    def first_nights(self) -> dict[int, int]:
        """Return the first night of each device that was enrolled after night 1, by serial. The lowest one counts."""
        entries = sorted(self._trusted(Kind.FIRST_NIGHT), key=lambda entry: -entry.body.night)
        return {entry.body.serial: entry.body.night for entry in entries}

    def companion(self, entry: Signed[Any]) -> NightMark | SignOff | None:
        """Return the body that precedes a CLOSE, NIGHT_END or WRITE_OFF; None if an earlier release wrote that."""
        return self._companions.get((entry.log_id, entry.seq))

    def is_retired(self, serial: int) -> bool:
        return any(one.body.type is SignOffType.RETIRED and one.body.serial == serial for one in self.sign_offs())

    def last_night(self) -> int | None:
        """Return the last night of the event, if a manager has ended it."""
        marks = Counter((mark.body.event, mark.body.night) for mark in self.marks())
        ended = (night for event, night in marks if event is NightEvent.EVENT_ENDED)
        return max(
            (one for one in ended if marks[NightEvent.EVENT_ENDED, one] > marks[NightEvent.EVENT_RESUMED, one]),
            default=None,
        )

    def in_order[Body](self, entries: Iterable[Signed[Body]]) -> list[Signed[Body]]:
        """Sort one device's closes, oldest first, and drop those beyond the limit."""
        entries = list(entries)
        rank = {log_id: index for index, log_id in enumerate(self._oldest_first({one.log_id for one in entries}))}
        return sorted(entries, key=lambda entry: (rank[entry.log_id], entry.seq))[:CLOSES_PER_DEVICE_MAX]

    def _trusted(self, kind: Kind, serial: int | None = None) -> list[Signed[Any]]:
        by_author = self._entries[kind]
        groups = by_author.values() if serial is None else [by_author.get(serial, {})]
        entries = (entry for group in groups for entry in group.values())
        trusted = (entry for entry in entries if self._trust.counts(entry.log_id, entry.seq, entry.id))
        return sorted(trusted, key=lambda entry: (entry.log_id, entry.seq))

    def _oldest_first(self, log_ids: Iterable[bytes]) -> list[bytes]:
        """Order one device's logs so that each follows those that its genesis lists.

        Each lists all earlier ones, so the work is quadratic, and is repeated only if the logs have changed.
        """
        if not (logs := set(log_ids)):
            return []
        genesis = self.geneses[min(logs)]
        key = genesis.certificate.serial, genesis.lane
        if logs != set(order := self._orders.get(key, [])):
            order = self._orders[key] = self._sort_logs(logs)
        return order.copy()

    def _sort_logs(self, log_ids: Iterable[bytes]) -> list[bytes]:
        """Only logs that do not know of each other, after the loss of a disk, are ordered by the device's clock."""
        times: dict[bytes, int] = {}
        geneses = [(log_id, self.geneses[log_id]) for log_id in sorted(log_ids)]
        for log_id, genesis in sorted(geneses, key=lambda log: (len(log[1].known_heads), log[1].time_ms)):
            earlier = (times[head.log_id] + 1 for head in genesis.known_heads if head.log_id in times)
            times[log_id] = max([genesis.time_ms, *earlier])
        return sorted(times, key=times.__getitem__)
