"""The state of bank payouts and donations (spec/money.md, "Bank payouts"). Devices and the ledger share this module.

A payout debits the account, and consumes no wristband record. Its state depends only on the set of entries:

| State | If | Debits the account |
|---|---|---|
| returned | a trusted reversal says so | no |
| cancelled | a trusted reversal withdraws it | no |
| released | a trusted release lists it, or any release does and it is trusted and not cancelled | yes |
| cancelled | a trusted reversal says so, and no release lists it | no |
| pending | it is trusted, and none of the above applies | yes |
| in doubt | otherwise: a revocation or a fork has made the payout or its release untrusted | no, but it is withheld |

A stolen key must not empty accounts after its revocation, but the bank may have paid an honest payout that the cutoff
excludes. So the amount in doubt cannot be paid out or reissued until a trusted manager releases or reverses the payout.

From rules version 6, a released payout's trusted correction with the highest number replaces all its reversals. In a
tie, the one that says "paid" wins, so that two offices' disagreement pays nothing twice.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from msgspec import Struct

from mesh.core.kinds import Kind
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.bank_payout import (
    BankPayout,
    PayoutCorrection,
    PayoutRelease,
    ReversalReason,
    decode_payout_body,
    decode_payout_correction,
    decode_payout_release,
    decode_payout_reversal,
    decode_validated_payout,
)
from mesh.payments.formats.rules_history import rules_of


class PayoutState(StrEnum):
    PENDING = "pending"
    RELEASED = "released"
    CANCELLED = "cancelled"
    RETURNED = "returned"
    IN_DOUBT = "in_doubt"


class EntryPosition(NamedTuple):
    """A local log number, a seq, and the first 16 bytes of the entry's id."""

    log: int
    seq: int
    entry_id: bytes


class SignedPayout(Struct, frozen=True):
    body: BankPayout
    id: bytes
    log: int
    seq: int
    time_ms: int
    state: PayoutState
    was_released: bool
    """True if any release lists it, even an untrusted one."""
    changed_ms: int
    """The time of the latest trusted entry about it, or else `time_ms`."""
    correction: int = 0
    """The number of the correction in effect, or 0."""

    @property
    def debit_minor(self) -> int:
        return self.body.amount_minor if self.state in {PayoutState.PENDING, PayoutState.RELEASED} else 0

    @property
    def is_reversed(self) -> bool:
        return self.state in {PayoutState.CANCELLED, PayoutState.RETURNED}


class SignedRelease(Struct, frozen=True):
    body: PayoutRelease
    log: int
    seq: int
    is_trusted: bool


class _Row(NamedTuple):
    """An entry's body. Under a wristband's key, a release has only the id of the payout that it lists."""

    kind: int
    log: int
    seq: int
    entry_id: bytes
    time_ms: int
    data: bytes


def _encode_rows(rows: Iterable[_Row]) -> object:
    return [(row.kind, row.log, row.seq, row.entry_id, row.time_ms, row.data) for row in rows]


def _decode_rows(rows: Iterable[Any]) -> list[_Row]:
    return [
        _Row(kind=kind, log=log, seq=seq, entry_id=entry_id, time_ms=time_ms, data=data)
        for kind, log, seq, entry_id, time_ms, data in rows
    ]


class _Progress(Struct):
    """What the releases, reversals and corrections say about one payout."""

    changed_ms: int
    has_release: bool = False
    has_trusted_release: bool = False
    reversals: frozenset[ReversalReason] = frozenset()
    correction: int = 0


class PayoutsView:
    """All managers' entries about payouts. They may be added in any order, and more than once.

    `rules` returns the event's rules version. While that predates bank payouts, all queries are empty.
    """

    def __init__(self, tables: Tables, is_trusted: Callable[[EntryPosition], bool], rules: Callable[[], int]) -> None:
        self._by_wristband = tables.open("bank payouts", decode=_decode_rows, encode=_encode_rows)
        self._releases = tables.open("payout releases", decode=_decode_rows, encode=_encode_rows)
        """By run."""
        self._is_trusted = is_trusted
        self._rules = rules

    def add(self, kind: int, body: bytes, position: EntryPosition, time_ms: int) -> list[bytes]:
        """Add a manager's entry, unless it is malformed. Return the wristbands whose accounts it may change."""
        try:
            decoded = decode_payout_body(kind, body)
        except PeerError:
            return []
        row = _Row(int(kind), position.log, position.seq, position.entry_id, time_ms, body)
        if not isinstance(decoded, PayoutRelease):
            _insert(self._by_wristband, decoded.card, row)
            return [decoded.card]
        _insert(self._releases, decoded.run, row)
        changed = []
        for card, payout_id in decoded.payouts:
            if not self._has_one_trusted_payout(card):
                changed.append(card)
            _insert(self._by_wristband, card, _Row(row.kind, row.log, row.seq, row.entry_id, time_ms, payout_id))
        return changed

    def _has_one_trusted_payout(self, card: bytes) -> bool:
        """Return True in the usual case, in which a release changes no amount."""
        rows = self._by_wristband.get(card) or ()
        return len(rows) == 1 and rows[0].kind == Kind.BANK_PAYOUT and self._trusts(rows[0])

    def __contains__(self, card: bytes) -> bool:
        return card in self._by_wristband

    @property
    def is_empty(self) -> bool:
        return not self._by_wristband

    def wristbands(self) -> list[bytes]:
        """Return the sorted ids of the wristbands that any of the entries concerns."""
        return sorted(self._by_wristband)

    def wristbands_of_log(self, log: int) -> list[bytes]:
        return [card for card, rows in self._by_wristband.items() if any(row.log == log for row in rows)]

    def entry_ids(self, card: bytes) -> list[bytes]:
        """Return the sorted id prefixes of the entries that concern a wristband, valid or not."""
        return sorted(row.entry_id for row in self._by_wristband.get(card) or ())

    def positions(self, card: bytes) -> list[EntryPosition]:
        return [EntryPosition(row.log, row.seq, row.entry_id) for row in self._by_wristband.get(card) or ()]

    def of(self, card: bytes) -> tuple[SignedPayout, ...]:
        """Return a wristband's payouts in all states, oldest first."""
        rows = self._by_wristband.get(card)
        return self._evaluate(rows) if rows and rules_of(self._rules()).has_bank_payouts else ()

    def others(self, payout: SignedPayout) -> list[SignedPayout]:
        """Return the other payouts of the same wristband. Usually there are none, which needs no evaluation."""
        rows = self._by_wristband.get(payout.body.card) or ()
        if all(row.kind != Kind.BANK_PAYOUT or row.entry_id == payout.id for row in rows):
            return []
        return [other for other in self._evaluate(rows) if other.id != payout.id]

    def all(self) -> Iterator[SignedPayout]:
        """Yield the payouts of all wristbands and states, by wristband id."""
        for card in self.wristbands():
            yield from self.of(card)

    def releases(self, run: bytes) -> list[SignedRelease]:
        """Return a run's releases, trusted or not, oldest first."""
        rows = self._releases.get(run) if rules_of(self._rules()).has_bank_payouts else None
        return [
            SignedRelease(decode_payout_release(row.data), row.log, row.seq, self._trusts(row))
            for row in sorted(rows or (), key=_chronological)
        ]

    def released_ms(self, payout: SignedPayout) -> int:
        """Return when a payout was first exported. Unlike `changed_ms`, no later correction moves this."""
        rows = self._by_wristband.get(payout.body.card) or ()
        releases = (row for row in rows if row.kind == Kind.PAYOUT_RELEASE and row.data == payout.id)
        return min((row.time_ms for row in releases), default=payout.changed_ms)

    def _trusts(self, row: _Row) -> bool:
        return self._is_trusted(EntryPosition(row.log, row.seq, row.entry_id))

    def _evaluate(self, rows: Sequence[_Row]) -> tuple[SignedPayout, ...]:
        rows = sorted(rows, key=_chronological)
        payouts = [row for row in rows if row.kind == Kind.BANK_PAYOUT]
        by_payout = {row.entry_id: _Progress(changed_ms=row.time_ms) for row in payouts}
        for row in rows:
            if row.kind == Kind.PAYOUT_RELEASE and row.data in by_payout:
                released = by_payout[row.data]
                released.has_release = True
                if self._trusts(row):
                    released.has_trusted_release = True
                    released.changed_ms = row.time_ms
            elif row.kind == Kind.PAYOUT_REVERSAL and self._trusts(row):
                reversal = decode_payout_reversal(row.data)
                if progress := by_payout.get(reversal.payout):
                    progress.reversals |= {reversal.reason}
                    progress.changed_ms = row.time_ms
        for correction, time_ms in self._corrections(rows):
            progress = by_payout.get(correction.payout)
            if progress is not None and progress.has_release:
                progress.reversals = frozenset() if correction.reason is None else frozenset({correction.reason})
                progress.correction = correction.number
                progress.changed_ms = time_ms
        return tuple(self._signed_payout(row, by_payout[row.entry_id]) for row in payouts)

    def _signed_payout(self, row: _Row, progress: _Progress) -> SignedPayout:
        return SignedPayout(
            body=decode_validated_payout(row.data),
            id=row.entry_id,
            log=row.log,
            seq=row.seq,
            time_ms=row.time_ms,
            state=_state(progress, is_trusted=self._trusts(row)),
            was_released=progress.has_release,
            changed_ms=progress.changed_ms,
            correction=progress.correction,
        )

    def _corrections(self, rows: Sequence[_Row]) -> list[tuple[PayoutCorrection, int]]:
        """Return the corrections that count, with their times. Each supersedes those before it."""
        rows = [row for row in rows if row.kind == Kind.PAYOUT_CORRECTION and rules_of(self._rules()).corrects_payouts]
        corrections = [(decode_payout_correction(row.data), row.time_ms) for row in rows if self._trusts(row)]
        return sorted(corrections, key=lambda timed: _precedence(timed[0]))


def _precedence(correction: PayoutCorrection) -> tuple[int, int]:
    """The highest number wins, and then the lowest reason. No reason, which means "paid", is the lowest."""
    return correction.number, -(correction.reason or 0)


def _insert(table: Table[list[_Row]], key: bytes, row: _Row) -> None:
    if row not in (table.get(key) or ()):
        table.edit(key, list).append(row)


def _chronological(row: _Row) -> tuple[int, int, bytes]:
    return row.time_ms, row.seq, row.entry_id


def _state(progress: _Progress, *, is_trusted: bool) -> PayoutState:
    """Apply the table in the module docstring."""
    if ReversalReason.RETURNED in progress.reversals:
        return PayoutState.RETURNED
    if ReversalReason.WITHDRAWN in progress.reversals:
        return PayoutState.CANCELLED
    if progress.has_trusted_release:
        return PayoutState.RELEASED
    if ReversalReason.CANCELLED in progress.reversals:
        # Even after an untrusted release, the bank may have paid it.
        return PayoutState.IN_DOUBT if progress.has_release else PayoutState.CANCELLED
    if not is_trusted:
        return PayoutState.IN_DOUBT
    return PayoutState.RELEASED if progress.has_release else PayoutState.PENDING


def paid_out_minor(payouts: Iterable[SignedPayout]) -> int:
    """Return the sum of the transfers and donations that debit an account."""
    return sum(payout.debit_minor for payout in payouts)


def in_doubt_minor(payouts: Iterable[SignedPayout]) -> int:
    return sum(payout.body.amount_minor for payout in payouts if payout.state is PayoutState.IN_DOUBT)


def rivals_of(payout: SignedPayout, payouts: Iterable[SignedPayout]) -> list[SignedPayout]:
    """Return the unreversed payouts of the same account that neither allow for this one, nor are allowed for by it."""
    return [
        other
        for other in payouts
        if not payout.is_reversed and not other.is_reversed and other.id != payout.id
        if other.id not in payout.body.earlier and payout.id not in other.body.earlier
    ]


def has_rivals(payouts: Sequence[SignedPayout]) -> bool:
    return len(payouts) > 1 and any(rivals_of(payout, payouts) for payout in payouts)
