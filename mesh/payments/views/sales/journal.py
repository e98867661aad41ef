"""The sales journal: a register's signed entries as balanced postings, tagged with shift, cashier and time.

A wristband payment is signed twice, as a TAP and as a tender of a SALE. The receipt posts it. A tap that has no receipt
when its shift ends is posted then, and reversed if a later shift has the receipt or an abort.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Final, NamedTuple

from mesh.core.chain import Fields
from mesh.core.entry import ENTRY_VERSION, Entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.adjustment import Adjustment, decode_adjustment
from mesh.payments.entries.card_refund import CardRefund, decode_card_refund
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.supplement import SUPPLEMENT_KINDS, Supplement, decode_supplement
from mesh.payments.entries.tap_body import decode_abort, peek_tap
from mesh.payments.entries.till import TillAction, TillBody, decode_till
from mesh.payments.views.sales.postings import Postings, SalesAccount, rounding_postings, transfer
from mesh.payments.views.sales.sale_reader import read_sale

CASH_IN_OPERATIONS: Final = frozenset({Operation.ISSUE, Operation.TOP_UP})
_PAYMENT_OPERATIONS: Final[dict[int, tuple[SalesAccount, int, int]]] = {
    Operation.SALE: (SalesAccount.UNITEMISED, 1, 1),
    Operation.VOID: (SalesAccount.UNITEMISED, -1, 0),
    Operation.REFUND: (SalesAccount.CREDITS, -1, 1),
    Operation.DEPOSIT_RETURN: (SalesAccount.CREDITS, -1, 1),
}
"""The account, sign and quantity with which a tap is posted if it has no receipt."""
_CASH_MOVEMENT_SIGNS: Final = {TillAction.PUT_IN: 1, TillAction.TAKE_OUT: -1}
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
_Unmatched = tuple[SalesAccount, int, int, int, int, int, _Place]
"""A tap without a receipt: (account, amount, quantity, reason, cashier, time, place)."""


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
        self._night_of, self._bars = night_of, bars or {}
        self._place: _Place = 0, ""
        self.signed_in = signed_in
        self._supplement: tuple[bytes, int, Supplement] | None = None
        """The latest supplement, after the log id and seq of the entry that it describes."""
        self._adjustment: tuple[bytes, int, Adjustment] | None = None
        """The latest adjustment, likewise."""
        self._seen: set[bytes] = set()
        """The bodies of taps, the nonces of sales, and the steps of card refunds."""
        self._remember: Callable[[bytes], None] = self._seen.add if deduplicate else lambda key: None
        self._aborted: set[bytes] = set()
        self._unmatched: dict[bytes, _Unmatched] = {}
        """By tap id, until :meth:`flush` posts them."""
        self._flushed: dict[bytes, _Unmatched] = {}
        self._reversals: list[_Unmatched] = []
        self._unposted: dict[bytes, tuple[int, Shift, int, int, _Place]] = {}
        """By tap id: the amount by which tenders exceed the tap, and the last one's shift, cashier, time and place."""

    def post(self, entry: Fields) -> tuple[JournalRecord, ...]:
        """Return the records that the next entry adds. A count also flushes the journal, and is the last record."""
        _, log_id, seq, _, time_ms, kind, body = entry
        self._place = 0 if self._night_of is None else self._night_of(log_id, seq), self._bars.get(log_id, "")
        supplement = None
        if self._supplement is not None:
            supplement = self._supplement[2] if self._supplement[:2] == (log_id, seq) else None
            self._supplement = None
        if kind == _TAP:
            latest = self._adjustment
            adjustment = latest[2] if supplement and latest and latest[:2] == (log_id, seq) else None
            return self._post_tap(body, time_ms, supplement, adjustment)
        if kind == _SALE:
            return self._post_sale(body, time_ms, supplement)
        if kind == Kind.TILL:
            return self._post_till(decode_till(body), time_ms, supplement)
        if kind == Kind.CARD_REFUND:
            return self._post_card_refund(decode_card_refund(body), time_ms)
        if kind in SUPPLEMENT_KINDS:
            self._supplement = log_id, seq + 1, decode_supplement(body, kind)
        elif kind == Kind.ADJUSTMENT:
            self._adjustment = log_id, seq + 2, decode_adjustment(body)
        elif kind == Kind.ABORT:
            self._aborted.add(tap_id := decode_abort(body).tap_id)
            self._withdraw_tap(tap_id, time_ms)
        return ()

    def flush(self) -> tuple[JournalRecord, ...]:
        """Return the records of the taps that have no receipt so far."""
        method, taps = PaymentMethod.WRISTBAND, (*self._reversals, *self._unmatched.values())
        records = tuple(
            _record(self._shift, cashier, time_ms, transfer(method, amount, account, count, reason), place)
            for account, amount, count, reason, cashier, time_ms, place in taps
        )
        self._flushed |= self._unmatched
        self._unmatched.clear()
        self._reversals.clear()
        return records

    def unposted(self) -> list[JournalRecord]:
        """Return the records that cancel tenders without a tap. Call this last: a later refund may cancel them too."""
        method = PaymentMethod.WRISTBAND
        return [
            _record(shift, cashier, time_ms, transfer(method, -excess, SalesAccount.UNPOSTED), place)
            for tap_id, (excess, shift, cashier, time_ms, place) in self._unposted.items()
            if excess and tap_id not in self._aborted
        ]

    def _post_tap(
        self, body: bytes, time_ms: int, supplement: Supplement | None, adjustment: Adjustment | None
    ) -> tuple[JournalRecord, ...]:
        if body in self._seen:
            return ()
        self._remember(body)
        tap_id, operation, amount_minor = peek_tap(body)
        cashier = (self.signed_in or 0) if supplement is None else supplement.cashier
        if operation in _PAYMENT_OPERATIONS:
            account, sign, quantity = _PAYMENT_OPERATIONS[operation]
            earlier_minor = self._unmatched[tap_id][1] if tap_id in self._unmatched else 0  # The id was used twice.
            total_minor = earlier_minor + sign * amount_minor
            reason = 0 if adjustment is None else adjustment.credit_reason
            self._unmatched[tap_id] = account, total_minor, quantity, reason, cashier, time_ms, self._place
            return ()
        postings = tap_postings(operation, amount_minor, supplement, bool(adjustment and adjustment.top_up))
        return (_record(self._shift, cashier, time_ms, postings, self._place),) if postings else ()

    def _post_sale(self, body: bytes, time_ms: int, supplement: Supplement | None) -> tuple[JournalRecord, ...]:
        number, nonce, cashier, is_refund, taps, postings, total_minor = read_sale(body)
        if nonce in self._seen:
            return ()
        self._remember(nonce)
        if supplement is not None:
            cashier = supplement.cashier if is_refund else cashier
            postings += rounding_postings(supplement.rounding_minor)
        elif is_refund and self.signed_in is not None:
            cashier = self.signed_in  # Earlier releases copied the original sale's cashier.
        place = self._place
        if taps and (first_tap := self._unmatched.get(taps[0][0])) is not None:
            place = first_tap[-1]  # A restart may have come between the tap and its receipt.
        elif self._backdates_refunds and taps and taps[0][1] == total_minor and taps[0][0] in self._unposted:
            place = self._unposted[taps[0][0]][-1]  # This refund aborted the sale's tap, so that night lost the money.
        is_detached = place != self._place
        for tap_id, amount_minor in taps:
            is_detached |= tap_id not in self._unmatched
            if excess_minor := amount_minor - self._withdraw_tap(tap_id, time_ms):
                earlier_minor = self._unposted.get(tap_id, (0,))[0]
                self._unposted[tap_id] = earlier_minor + excess_minor, self._shift, cashier, time_ms, place
        receipt = postings, number, total_minor, is_refund
        return (JournalRecord(self._shift, cashier, time_ms, *receipt, None, *place, is_detached),)

    def _post_card_refund(self, refund: CardRefund, time_ms: int) -> tuple[JournalRecord, ...]:
        if (key := refund.void + bytes([refund.is_due])) in self._seen:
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

    def _withdraw_tap(self, tap_id: bytes, time_ms: int) -> int:
        """Stop treating a tap as one without a receipt, and return its signed amount; 0 if there is no such tap."""
        if (tap := self._unmatched.pop(tap_id, None)) is not None:
            return tap[1]
        if (tap := self._flushed.pop(tap_id, None)) is None:
            return 0
        account, amount_minor, quantity, reason, cashier, _, _ = tap
        self._reversals.append((account, -amount_minor, -quantity, reason, cashier, time_ms, self._place))
        return amount_minor


def _record(shift: Shift, cashier: int, time_ms: int, postings: Postings, place: _Place) -> JournalRecord:
    return JournalRecord(shift, cashier, time_ms, postings, night=place[0], bar=place[1])


@lru_cache(maxsize=1024)
def tap_postings(
    operation: int, amount_minor: int, supplement: Supplement | None, is_correction: bool = False
) -> Postings:
    """Return the postings of a tap without a receipt. A reissue has none. Cached, because a few amounts recur."""
    if operation in _PAYMENT_OPERATIONS:
        account, sign, quantity = _PAYMENT_OPERATIONS[operation]
        return transfer(PaymentMethod.WRISTBAND, sign * amount_minor, account, quantity)
    facts = supplement or Supplement(0)
    if operation in CASH_IN_OPERATIONS:
        postings = transfer(facts.method, amount_minor, SalesAccount.TOP_UPS, 1)
    elif operation == Operation.PAYOUT:
        account, quantity = (SalesAccount.TOP_UPS, -1) if is_correction else (SalesAccount.PAYOUTS, 1)
        postings = transfer(facts.method, -amount_minor, account, quantity)
    else:
        return ()
    return postings + rounding_postings(facts.rounding_minor)


def till_postings(action: TillAction, amount_minor: int) -> Postings:
    """Return the postings of a TILL entry. Only cash that is put in or taken out has any."""
    sign = _CASH_MOVEMENT_SIGNS.get(action)
    return () if sign is None else transfer(PaymentMethod.CASH, sign * amount_minor, SalesAccount.CASH_MOVEMENTS)


def post_shifts(entries: Iterable[Fields], journal: Journal | None = None) -> Iterator[list[JournalRecord]]:
    """Yield the records of each shift of a register. Each but the last ends with its count; the last may be empty."""
    journal, records = journal or Journal(), list[JournalRecord]()
    for entry in entries:
        if posted := journal.post(entry):
            records += posted
            if (till := posted[-1].till) is not None and till.closing is not None:
                yield records
                records = []
    yield [*records, *journal.flush()]


def fields_of(entry: Entry) -> Fields:
    return ENTRY_VERSION, entry.log_id, entry.seq, entry.prev, entry.time_ms, entry.kind, entry.body
