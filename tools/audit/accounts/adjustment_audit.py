"""Managers' adjustments, as docs/spec/money.md defines them. Part of the independent audit (`run.py`)."""

import unicodedata
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from hashlib import sha256
from typing import Any, NamedTuple

from history_audit import Decision, History, Reimbursement, name, seq
from signed_logs import ISSUE, TOP_UP, Entry, Log, Tap, matches, parse, require

MANAGER_ADJUSTMENT = 54
MANAGER_REFUND = 77
KEPT_TOP_UP = 79
COMPLETED_TOP_UP = 83
MISSING_TAPS, UNTRUSTED_TAP, PAID_BY_HAND, EXPIRY, CORRECTION, OWN_PURCHASES, DUPLICATE_CREDIT, REFUND = range(8)
SIGNED, COUNTER = range(1 - 2**31, 2**31), range(2**32)
CARD_OR_CASH = range(1, 3)
BODIES = [
    (range(7), 16, range(1, 2**32), {0, 8}, (SIGNED,) * 4, {bytes, type(None)}, str, range(1, 1001), gap, str)
    for gap in ((), (COUNTER, COUNTER, [16]))
]
PURCHASE = ([16], range(2**31), [({range(10_001), type(None)}, range(1, 2**31))])
REFUND_BODY = (range(REFUND, REFUND + 1), *BODIES[0][1:], PURCHASE)


class Adjustment(NamedTuple):
    reason: int
    subject: bytes
    number: int
    wristband: bytes
    balance: int
    sales: int
    top_ups: int
    due: int
    """The change to what `trader` is due."""
    serial: int | None
    trader: str
    night: int
    gap: list[Any]
    purchase: Any = ((), 0, ())
    """A refund's taps, excluded amount and goods."""

    def covers(self, record: bytes, counter: int) -> bool:
        if not self.gap:
            return False
        first, last, others = self.gap
        return record == self.subject or (counter in range(first, last) and record not in others)


def parse_adjustment(entry: Entry, log: Log) -> Adjustment:
    require("manager" in log.device.roles)
    bodies = [REFUND_BODY] if entry.kind == MANAGER_REFUND else BODIES
    reason, subject, number, wristband, amounts, serial, trader, night, gap, note, *rest = parse(entry.body, *bodies)
    balance, sales, top_ups, due = amounts
    require(serial is None or (0 < int.from_bytes(serial) < 2**159 and serial[0] != 0))
    require(trader == unicodedata.normalize("NFC", trader.strip()) and len(trader.encode()) <= 64)
    require((trader + note).isprintable() and len(note) <= 200)
    require(bool(gap) == (reason == MISSING_TAPS) and gap[:2] == sorted(gap[:2]))
    require(bool(wristband) or (reason == CORRECTION and balance == 0))
    require(sales == top_ups == 0 or reason in (MISSING_TAPS, CORRECTION, DUPLICATE_CREDIT, REFUND))
    require(reason != REFUND or (balance == -sales >= top_ups == 0 and bool(rest[0][2])))
    require(reason != DUPLICATE_CREDIT or (sales == 0 and serial is None and top_ups <= balance <= 0))
    require(due == 0 or (reason == CORRECTION and bool(trader)))
    serial = None if serial is None else int.from_bytes(serial)
    return Adjustment(
        reason, subject, number, wristband, balance, sales, top_ups, due, serial, trader, night, gap, *rest
    )


def parse_leading(body: bytes, schema: tuple[Any, ...]) -> Any:
    """Return the fields of a body that may have further ones."""
    fields = parse(body, list)[: len(schema)]
    require(matches(fields, schema))
    return fields


def parse_kept(entry: Entry, log: Log) -> tuple[bytes, bytes, int, int]:
    """Return the tap id, the wristband, the amount and the till's serial."""
    require("till" in log.device.roles)
    tap = (16, range(ISSUE, TOP_UP + 1), range(1, 2**31), 8)
    (tap_id, _, amount, wristband), *_ = parse_leading(entry.body, (tap, CARD_OR_CASH, SIGNED, COUNTER))
    return tap_id, wristband, amount, log.device.serial


def parse_completion(entry: Entry, log: Log) -> Adjustment:
    require("till" in log.device.roles)
    schema = (16, 8, range(1, 2**31), slice(1, 20), range(1, 1001), str)
    tap_id, wristband, amount, serial, night, bar = parse_leading(entry.body, schema)
    require(serial[0] != 0 and bar.isprintable())
    require(bar == unicodedata.normalize("NFC", bar.strip()) and len(bar.encode()) <= 64)
    return Adjustment(
        MISSING_TAPS, tap_id, 0, wristband, amount, 0, amount, 0, int.from_bytes(serial), bar, night, [0, 0, []]
    )


def in_effect(
    signed: list[Adjustment],
    taps: list[Tap],
    suspense: Collection[tuple[bytes, bytes]],
    aborted: Collection[bytes],
    rules: int,
) -> list[Adjustment]:
    """Select among one wristband's trusted adjustments, which must be sorted by entry id.

    `taps` are all its stored taps, `suspense` has (wristband, written record) pairs, and `aborted` has records and
    tap ids.
    """
    latest: dict[tuple[int, bytes], Adjustment] = {}
    for one in sorted(signed, key=lambda one: (-one.number, abs(one.balance) if one.reason == OWN_PURCHASES else 0)):
        latest.setdefault((one.reason, one.subject), one)
    standing = []
    for one in latest.values():
        written = [tap.written for tap in taps if tap.written.wristband == one.wristband]
        has_arrived = any(one.covers(name(record), seq(record)) for record in written)
        has_arrived |= is_unfinished(one) and any(tap.id == one.subject for tap in taps)
        if rules >= 8 and one.gap and one.gap[0] == one.gap[1]:
            has_arrived |= any(sha256(name(record)).digest()[:16] == one.subject for record in written)
        is_aborted = one.gap and one.gap[0] == one.gap[1] and one.subject in aborted
        has_left_suspense = one.reason == UNTRUSTED_TAP and (one.wristband, one.subject) not in suspense
        if not (has_arrived or is_aborted or has_left_suspense):
            standing.append(one)
    gaps = [one for one in standing if one.gap and not is_unfinished(one) and one.top_ups > 0]
    standing = [
        one
        for one in standing
        if not (one.gap and any(other is not one and other.covers(one.subject, one.gap[1]) for other in standing))
        and not (is_unfinished(one) and any(displaces(gap, one, rules) for gap in gaps))
    ]
    # The second part of a torn void or refund counts only with the first, which names the tap.
    second = [one for one in standing if is_unfinished(one) and one.subject.startswith(b"\xffcups")]
    named = {one.subject[5:] for one in standing if is_unfinished(one) and one not in second}
    return [one for one in standing if one not in second or one.subject[5:] in named]


def displaces(gap: Adjustment, torn: Adjustment, rules: int) -> bool:
    if gap.serial != torn.serial or (torn.serial is None and torn.sales < 0):
        return False
    is_paid_at_till = torn.serial is not None and not torn.sales
    return rules < 8 or (gap.top_ups == torn.balance and not is_paid_at_till)


def is_unfinished(one: Adjustment) -> bool:
    return bool(one.gap) and one.gap[1] == 0 and not one.gap[2]


def forgive(
    adjustments: list[Adjustment], history: History, claims: list[Reimbursement], decisions: list[Decision]
) -> list[Adjustment]:
    """Remove the debits of the taps that a till or a manager has decided were not the guest's."""
    by_case: dict[bytes, set[Any]] = {
        one.consumed: set(one.seen) - {one.consumed, *one.own} if one.kept else set() for one in decisions
    }
    all_gaps = any(sha256(case).digest()[:16] in records for case, records in by_case.items())
    for claim in claims:
        if steps := history.disputed_by_till(claim):
            by_case.setdefault(claim.consumed, {step.written for step in steps})
    disputed = {record for records in by_case.values() for record in records}
    return [
        one._replace(balance=max(0, one.balance))
        if (one.gap and all_gaps) or (one.reason in (MISSING_TAPS, UNTRUSTED_TAP) and one.subject in disputed)
        else one
        for one in adjustments
    ]


def limit_refunds(
    effective: list[Adjustment], signed: list[Adjustment], history: History, rules: int
) -> list[Adjustment]:
    """Lower each refund to what its purchase still costs the guest. `signed` must be sorted by entry id."""
    result = [other for other in effective if other.reason != REFUND]
    changes = Counter({other.subject: other.balance for other in result if other.reason == UNTRUSTED_TAP})
    changes.update(valid_changes(history))
    stored = history.stored.values()
    labelled = (tap for tap in stored if tap.id[10:13] == b"\xffgd")
    beyond_goods = Counter({name(tap.written): max(0, tap.amount - int.from_bytes(tap.id[13:])) for tap in labelled})
    lost = [other for other in result if other.gap and not (rules >= 8 and other.subject.startswith(b"\xffrest"))]
    for refund in sorted((other for other in effective if other.reason == REFUND), key=signed.index):
        taps, excluded, _ = refund.purchase
        sales = {(tap.log.device.key, tap.id) for tap in stored if name(tap.written) in taps}
        voids = {name(tap.written) for tap in stored if (tap.log.device.key, tap.voids) in sales}
        excluded -= sum(beyond_goods[record] for record in voids.intersection(valid_changes(history)))
        left = -sum(changes[record] for record in voids.union(taps)) - max(0, excluded)
        left += sum(min(0, other.sales) for other in lost if other.serial == refund.serial)
        left -= sum(other.balance for other in result if set(other.purchase[0]).intersection(taps))
        amount = max(0, min(refund.balance, left))
        result.append(refund._replace(balance=amount, sales=-amount))
    return result


def valid_changes(history: History) -> dict[bytes, int]:
    taps = (history.taps[step] for step in history.steps if not step.is_link)
    return {name(tap.written): tap.sides[history.wristband][0] for tap in taps}


def refunded_taps(adjustments: list[Adjustment], history: History) -> Counter[bytes]:
    """Set each refund against its valid taps, first to last."""
    refunded = Counter[bytes]()
    for refund in adjustments:
        goal = refunded.total() + refund.balance
        for record in refund.purchase[0]:
            debit = -valid_changes(history).get(record, 0)
            refunded[record] = min(debit, refunded[record] + goal - refunded.total())
    return refunded


def post(accounts: Counter[str], one: Adjustment, suspense: Mapping[tuple[bytes, bytes], int]) -> None:
    """Post every side but the wristband's. `suspense` has the change of balance of each tap in suspense."""
    released = suspense[one.wristband, one.subject] if one.reason == UNTRUSTED_TAP else 0
    venue = {PAID_BY_HAND: "paid_by_hand", EXPIRY: "expired"}.get(one.reason, "borne_by_venue")
    accounts.update(suspense=released, top_up_cash=one.top_ups, venue_sales=-one.sales, trader_corrections=-one.due)
    accounts[venue] += one.balance + one.sales + one.due - one.top_ups - released


def posted_top_ups(adjustments: Iterable[Adjustment]) -> int:
    """Return the amount by which these adjustments reduce their wristband's top-up credits."""
    amounts = ({MISSING_TAPS: one.top_ups, UNTRUSTED_TAP: one.balance}.get(one.reason, 0) for one in adjustments)
    return sum(amount for amount in amounts if amount > 0)
