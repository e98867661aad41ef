"""The sales journal: a register's signed entries as balanced postings, tagged with shift, cashier and time.

A wristband payment is signed twice, as a TAP and as a tender of a SALE. The receipt posts it. A tap that has no receipt
when its shift ends is posted then, and reversed if a later shift has the receipt or an abort
(spec/sales.md, "Postings").
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

from mesh.core.chain import Fields
from mesh.core.entry import ENTRY_VERSION, Entry
from mesh.core.kinds import Kind
from mesh.payments.entries.adjustment import Adjustment, decode_adjustment
from mesh.payments.entries.card_refund import CardRefund, decode_card_refund
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.supplement import SUPPLEMENT_KINDS, Supplement, decode_supplement
from mesh.payments.entries.tap_body import decode_abort, peek_tap
from mesh.payments.entries.till import TillAction, TillBody, decode_till
from mesh.payments.views.sales.postings import (
    PAYMENT_OPERATIONS,
    Postings,
    SalesAccount,
    rounding_postings,
    tap_postings,
    till_postings,
    transfer,
)
from mesh.payments.views.sales.sale_reader import read_sale
from mesh.values import replace

# Plain integers, because looking up an enum member is slow and the journal does so for every entry of an event.
_TAP, _SALE = int(Kind.TAP), int(Kind.SALE)


class Shift(NamedTuple):
    """The time between two counts of a drawer. `register` is a certificate's serial number, and `bar` its name."""

    bar: str
    register: int
    z: int


class JournalRecord(NamedTuple):
    """The postings of one entry, which sum to zero."""

    shift: Shift
    cashier: int
    time_ms: int
    postings: Postings
    receipt: int = 0
    """The receipt number; 0 if the entry is not a SALE."""
    total_minor: int = 0
    """The receipt's total."""
    is_refund: bool = False
    till: TillBody | None = None
    """The float, cash movement or count. Its amount includes the supplement's excess."""
    night: int = 0
    """The number of the entry's night, if the journal can look it up. A receipt has the night of its first tap."""
    bar: str = ""
    """Likewise the bar that the entry's log states; empty for a register on its own."""
    is_detached: bool = False
    """True for a receipt whose tap is missing, or in an earlier shift, night or bar."""


_Place = tuple[int, str]
"""A night and a bar."""


class _UnmatchedTap(Struct):
    """A wristband payment without a receipt. Its amount is negative for a void or refund."""

    account: SalesAccount
    amount_minor: int
    quantity: int
    reason: int
    cashier: int
    time_ms: int
    place: _Place


class _UnpostedTender(NamedTuple):
    """The amount by which the tenders that name a tap exceed it, with the tags of the last of them."""

    excess_minor: int
    shift: Shift
    cashier: int
    time_ms: int
    place: _Place


class Journal:
    """Posts one register's money entries, which must be valid and in order. They may start anywhere.

    With `deduplicate`, a sale or tap that the register signed again, as it may after a restore, is posted once.
    `night_of` takes a log id and a seq. `signed_in` continues that attribute of the journal of the earlier entries.
    `bars` has the bar of each log, by id. With `backdates_refunds`, a refund that aborts its sale's tap counts in the
    sale's night, as in the takings. A register's own reports keep it where it was made.
    """

    def __init__(
        self,
        bar: str = "",
        register: int = 0,
        *,
        deduplicate: bool = False,
        night_of: Callable[[bytes, int], int] | None = None,
        signed_in: int | None = None,
        bars: Mapping[bytes, str] | None = None,
        backdates_refunds: bool = False,
    ) -> None:
        self._backdates_refunds = backdates_refunds
        self._shift = Shift(bar, register, 1)
        self._night_of = night_of
        self._bars = bars or {}
        self._place: _Place = 0, ""
        self.signed_in = signed_in
        self._supplement: dict[tuple[bytes, int], Supplement] = {}
        """Only the latest supplement, by the log id and seq of the entry that it describes."""
        self._adjustment: dict[tuple[bytes, int], Adjustment] = {}
        """The latest adjustment, likewise. It precedes the supplement of its tap."""
        self._seen: set[bytes] = set()
        """The bodies of taps, the nonces of sales, and the steps of card refunds."""
        self._remember: Callable[[bytes], None] = self._seen.add if deduplicate else lambda key: None
        self._aborted: set[bytes] = set()
        self._unmatched: dict[bytes, _UnmatchedTap] = {}
        """By tap id, until :meth:`flush` posts them."""
        self._flushed: dict[bytes, _UnmatchedTap] = {}
        self._reversals: list[_UnmatchedTap] = []
        self._unposted: dict[bytes, _UnpostedTender] = {}
        """By tap id."""

    def post(self, entry: Fields) -> tuple[JournalRecord, ...]:
        """Return the records that the next entry adds. A count also flushes the journal, and is the last record."""
        _, log_id, seq, _, time_ms, kind, body = entry
        night = 0 if self._night_of is None else self._night_of(log_id, seq)
        self._place = night, self._bars.get(log_id, "")
        supplement = None
        if self._supplement:
            supplement = self._supplement.get((log_id, seq))
            self._supplement = {}
        if kind == _TAP:
            adjustment = None if supplement is None else self._adjustment.get((log_id, seq))
            return self._post_tap(body, time_ms, supplement, adjustment)
        if kind == _SALE:
            return self._post_sale(body, time_ms, supplement)
        if kind == Kind.TILL:
            return self._post_till(decode_till(body), time_ms, supplement)
        if kind == Kind.CARD_REFUND:
            return self._post_card_refund(decode_card_refund(body), time_ms)
        if kind in SUPPLEMENT_KINDS:
            self._supplement = {(log_id, seq + 1): decode_supplement(body, kind)}
        elif kind == Kind.ADJUSTMENT:
            self._adjustment = {(log_id, seq + 2): decode_adjustment(body)}
        elif kind == Kind.ABORT:
            tap_id = decode_abort(body).tap_id
            self._aborted.add(tap_id)
            if tap_id in self._unmatched:
                del self._unmatched[tap_id]
            else:
                self._reverse_flushed_tap(tap_id, time_ms)
        return ()

    def flush(self) -> tuple[JournalRecord, ...]:
        """Return the records of the taps that have no receipt so far."""
        records = []
        for tap in (*self._reversals, *self._unmatched.values()):
            postings = transfer(PaymentMethod.WRISTBAND, tap.amount_minor, tap.account, tap.quantity, tap.reason)
            records.append(_record(self._shift, tap.cashier, tap.time_ms, postings, tap.place))
        self._flushed |= self._unmatched
        self._unmatched.clear()
        self._reversals.clear()
        return tuple(records)

    def unposted(self) -> list[JournalRecord]:
        """Return the records that cancel tenders without a tap. Call this last: a later refund may cancel them too."""
        records = []
        for tap_id, tender in self._unposted.items():
            if tender.excess_minor and tap_id not in self._aborted:
                postings = transfer(PaymentMethod.WRISTBAND, -tender.excess_minor, SalesAccount.UNPOSTED)
                records.append(_record(tender.shift, tender.cashier, tender.time_ms, postings, tender.place))
        return records

    def _post_tap(
        self, body: bytes, time_ms: int, supplement: Supplement | None, adjustment: Adjustment | None
    ) -> tuple[JournalRecord, ...]:
        if body in self._seen:
            return ()
        self._remember(body)
        tap_id, operation, amount_minor = peek_tap(body)
        cashier = self.signed_in or 0
        if supplement is not None:
            cashier = supplement.cashier
        if operation in PAYMENT_OPERATIONS:
            account, sign, quantity = PAYMENT_OPERATIONS[operation]
            total_minor = sign * amount_minor
            if tap_id in self._unmatched:  # The id was used twice.
                total_minor += self._unmatched[tap_id].amount_minor
            reason = 0 if adjustment is None else adjustment.credit_reason
            self._unmatched[tap_id] = _UnmatchedTap(
                account, total_minor, quantity, reason, cashier, time_ms, self._place
            )
            return ()  # Its receipt posts it, or else `flush`.
        voids_top_up = adjustment is not None and bool(adjustment.top_up)
        postings = tap_postings(operation, amount_minor, supplement, voids_top_up)
        if not postings:
            return ()
        return (_record(self._shift, cashier, time_ms, postings, self._place),)

    def _post_sale(self, body: bytes, time_ms: int, supplement: Supplement | None) -> tuple[JournalRecord, ...]:
        number, nonce, cashier, is_refund, taps, postings, total_minor = read_sale(body)
        if nonce in self._seen:
            return ()
        self._remember(nonce)
        if supplement is not None:
            postings += rounding_postings(supplement.rounding_minor)
        if is_refund:  # It belongs to the cashier who made it (spec/sales.md, "Tags").
            if supplement is not None:
                cashier = supplement.cashier
            elif self.signed_in is not None:
                cashier = self.signed_in  # Earlier releases copied the original sale's cashier.
        place = self._place_receipt(taps, total_minor)
        is_detached = place != self._place
        for tap_id, tendered_minor in taps:
            if tap_id in self._unmatched:
                tapped_minor = self._unmatched.pop(tap_id).amount_minor
            else:
                tapped_minor = self._reverse_flushed_tap(tap_id, time_ms)
                is_detached = True
            # The venue owes the bar only what was tapped, so `unposted` cancels any excess.
            excess_minor = tendered_minor - tapped_minor
            if excess_minor:
                if tap_id in self._unposted:
                    excess_minor += self._unposted[tap_id].excess_minor
                self._unposted[tap_id] = _UnpostedTender(excess_minor, self._shift, cashier, time_ms, place)
        night, bar = place
        # This runs for every sale, and keyword arguments are slower.
        record = JournalRecord(
            self._shift, cashier, time_ms, postings, number, total_minor, is_refund, None, night, bar, is_detached
        )
        return (record,)

    def _place_receipt(self, taps: Sequence[tuple[bytes, int]], total_minor: int) -> _Place:
        """Return where a receipt counts, given the tap id and amount of each of its wristband tenders."""
        if not taps:
            return self._place
        tap_id, tendered_minor = taps[0]
        if tap_id in self._unmatched:
            return self._unmatched[tap_id].place  # A restart may have come between the tap and its receipt.
        # A refund that aborted its sale's tap names that tap again. It is the sale's night that lost the money.
        is_aborting_refund = tap_id in self._unposted and tendered_minor == total_minor
        if is_aborting_refund and self._backdates_refunds:
            return self._unposted[tap_id].place
        return self._place

    def _post_card_refund(self, refund: CardRefund, time_ms: int) -> tuple[JournalRecord, ...]:
        key = refund.void + bytes([refund.is_due])
        if key in self._seen:
            return ()
        self._remember(key)
        sign = 1 if refund.is_due else -1
        postings = transfer(PaymentMethod.CARD, sign * refund.amount_minor, SalesAccount.CARD_REFUNDS_DUE, sign)
        return (_record(self._shift, refund.cashier, time_ms, postings, self._place),)

    def _post_till(self, till: TillBody, time_ms: int, supplement: Supplement | None) -> tuple[JournalRecord, ...]:
        self.signed_in = till.cashier
        if till.what is TillAction.SIGN_IN:
            return ()
        if supplement is not None:
            till = replace(till, amount_minor=till.amount_minor + supplement.excess_minor)
        postings = till_postings(till.what, till.amount_minor)
        record = _record(self._shift, till.cashier, time_ms, postings, self._place)._replace(till=till)
        if till.closing is None:
            return (record,)
        records = (*self.flush(), record)
        self._shift = self._shift._replace(z=till.closing.z + 1)
        return records

    def _reverse_flushed_tap(self, tap_id: bytes, time_ms: int) -> int:
        """Reverse a tap that was posted without a receipt, in the current shift and under its own cashier.

        Return its signed amount, or 0 if there is no such tap.
        """
        tap = self._flushed.pop(tap_id, None)
        if tap is None:
            return 0
        self._reversals.append(
            replace(tap, amount_minor=-tap.amount_minor, quantity=-tap.quantity, time_ms=time_ms, place=self._place)
        )
        return tap.amount_minor


def _record(shift: Shift, cashier: int, time_ms: int, postings: Postings, place: _Place) -> JournalRecord:
    return JournalRecord(shift, cashier, time_ms, postings, night=place[0], bar=place[1])


def post_shifts(entries: Iterable[Fields], journal: Journal | None = None) -> Iterator[list[JournalRecord]]:
    """Yield the records of each shift of a register. Each but the last ends with its count; the last may be empty."""
    journal = journal or Journal()
    records: list[JournalRecord] = []
    for entry in entries:
        if posted := journal.post(entry):
            records += posted
            till = posted[-1].till
            if till is not None and till.closing is not None:
                yield records
                records = []
    yield [*records, *journal.flush()]


def fields_of(entry: Entry) -> Fields:
    return ENTRY_VERSION, entry.log_id, entry.seq, entry.prev, entry.time_ms, entry.kind, entry.body
