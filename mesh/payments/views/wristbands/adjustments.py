"""Decide which adjustments are in effect, from accounting rules version 5 (spec/money.md, "Adjustments").

* Among those with one reason and subject, the highest number wins, then the smallest entry id. Two offices therefore
  post one gap once.
* One that fills a gap lapses when any tap within that gap arrives, trusted or not, or when its only write turns out to
  be aborted. What remains of the gap is open again. It also yields to one whose longer gap contains its own.
* One for an unfinished top-up lapses when the till commits or aborts that tap. It counts beside that till's gaps,
  because a second payment leaves the same record as the torn write. Only the till's count can tell.
* One that settles an untrusted tap lapses when that tap leaves suspense.
* The venue bears the debit of either if a till or a manager decides that the taps were not the guest's.
* A refund counts as far as its purchase allows (:mod:`.views.wristbands.refunds`).
"""

import hashlib
from collections.abc import Callable, Collection, Iterable

from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formats.tap_labels import VOIDED_DEPOSITS
from mesh.payments.views.wristbands.account import SignedAdjustment, WristbandAccount
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.payments.views.wristbands.history import ReadRecords
from mesh.payments.views.wristbands.refunds import limit_refunds
from mesh.values import replace


def latest_adjustments(adjustments: Iterable[SignedAdjustment]) -> list[SignedAdjustment]:
    """Return those of one wristband that nothing supersedes, including lapsed ones."""
    latest: dict[tuple[Reason, bytes], SignedAdjustment] = {}
    for signed in sorted(adjustments, key=_precedence):
        latest.setdefault((signed.body.reason, signed.body.subject), signed)
    return list(latest.values())


def _precedence(signed: SignedAdjustment) -> tuple[int, int, bytes]:
    """Of two offices' charges the smaller one wins, so that both of its wristbands agree."""
    body = signed.body
    charge_minor = abs(body.wristband_minor) if body.reason is Reason.OWN_PURCHASES else 0
    return -body.number, charge_minor, signed.entry_id


def apply_adjustments(
    account: WristbandAccount,
    adjustments: Iterable[SignedAdjustment],
    in_suspense: Collection[Transaction],
    read: ReadRecords,
    is_given_up: Callable[[bytes], bool],
    is_tap_aborted: Callable[[bytes], bool],
) -> WristbandAccount:
    """Return the account with the adjustments that are in effect. `is_given_up` tests a record for a trusted abort."""
    writes = [txn for txn in (*account.counted, *account.uncounted) if txn.operation != MOVED_AWAY]

    def has_lapsed(body: ManagerAdjustment) -> bool:
        if body.gap is None:
            return body.reason is Reason.UNTRUSTED_TAP and all(txn.written != body.subject for txn in in_suspense)
        if body.gap == UNFINISHED_TOP_UP:
            return is_tap_aborted(body.subject) or any(txn.tap_id == body.subject for txn in writes)
        if body.gap.first_seq == body.gap.last_seq:
            arrived = {txn.written for txn in writes}
            if rules_of(account.rules).pays_repeated_sales:
                arrived |= set(map(second_subject, arrived))
            return is_given_up(body.subject) or body.subject in arrived
        return any(body.covers(txn.written, read(txn).seq + 1) for txn in writes)

    current = [signed for signed in latest_adjustments(adjustments) if not has_lapsed(signed.body)]
    effective = tuple(one for one in current if not any(_contains(account, outer.body, one.body) for outer in current))
    effective = limit_refunds(account, _without_lapsed_deposits(effective))
    balance_minor = account.balance_minor + _net_minor(effective)
    return replace(account, balance_minor=balance_minor, adjustments=effective)


def second_subject(record: bytes) -> bytes:
    """Return the subject of a further adjustment for the gap that a record with this hash prefix ends."""
    return hashlib.sha256(record).digest()[:HASH_PREFIX_BYTES]


def hidden_sales_subject(record: bytes) -> bytes:
    """Likewise, for the sales that a clone may hide in that gap."""
    return second_subject(second_subject(record))


def hidden_sales_cost_minor(account: WristbandAccount) -> int:
    """Return what the venue bears for such sales. That counts towards the cap on copies."""
    bodies = [signed.body for signed in account.adjustments if signed.body.gap is not None]
    subjects = {hidden_sales_subject(body.subject) for body in bodies}
    return sum(body.venue_cost_minor for body in bodies if body.subject in subjects)


def disputed_gaps_cost_minor(account: WristbandAccount) -> int:
    """Return what the venue bears for posted gaps that were not the guest's. That counts towards the cap too."""
    bodies = (signed.body for signed in account.adjustments if signed.body.gap is not None)
    return sum(body.venue_cost_minor for body in bodies if body.subject in account.disputed)


def _without_lapsed_deposits(effective: Collection[SignedAdjustment]) -> list[SignedAdjustment]:
    """The second part of an unfinished void or refund counts only with the first, which names the tap."""
    unfinished = [signed.body for signed in effective if signed.body.gap == UNFINISHED_TOP_UP]
    named = {body.shared_subject for body in unfinished if not body.subject.startswith(VOIDED_DEPOSITS)}
    return [signed for signed in effective if signed.body not in unfinished or signed.body.shared_subject in named]


def _contains(account: WristbandAccount, outer: ManagerAdjustment, inner: ManagerAdjustment) -> bool:
    """Return True if `outer` already posts the taps of `inner`, which must then not count as well."""
    if inner.gap is None:
        return False
    if inner.gap == UNFINISHED_TOP_UP:
        is_deposit = inner.serial is None and inner.sales_minor != 0
        return not is_deposit and posts_credit_of(
            account, outer, inner.serial, inner.wristband_minor, is_refund=inner.sales_minor != 0
        )
    return outer.subject != inner.subject and outer.covers(inner.subject, inner.gap.last_seq)


def posts_credit_of(
    account: WristbandAccount, body: ManagerAdjustment, serial: int | None, amount_minor: int, *, is_refund: bool
) -> bool:
    """Return True if this fills a gap whose top-ups are taken for an unfinished tap at that till, or a ticket's."""
    if body.gap in {None, UNFINISHED_TOP_UP} or body.serial != serial or body.top_ups_minor <= 0:
        return False
    if not rules_of(account.rules).keeps_torn_top_ups:
        return True
    # A guest can pay twice, but a sale is voided once, and a ticket is loaded once.
    return (is_refund or serial is None) and body.top_ups_minor == amount_minor


def credited_top_ups(account: WristbandAccount) -> dict[bytes, int]:
    """Return the amounts of the unfinished top-ups that a manager has credited, by tap id."""
    unfinished = (signed.body for signed in account.adjustments if signed.body.gap == UNFINISHED_TOP_UP)
    return {body.subject: body.wristband_minor for body in unfinished if body.wristband_minor}


def forgive_disputed(account: WristbandAccount, *, disputes_all_gaps: bool) -> WristbandAccount:
    """Return the account with no debit for the disputed taps that adjustments post, and in full for the others."""
    as_signed = {signed.entry_id: signed for signed in signed_adjustments(account.claims)}

    def forgive(signed: SignedAdjustment) -> SignedAdjustment:
        body = signed.body
        is_disputed = body.posts_taps and body.subject in account.disputed
        is_disputed_as_gap = disputes_all_gaps and body.gap is not None
        if is_disputed or is_disputed_as_gap:
            return signed._replace(body=replace(body, wristband_minor=max(0, body.wristband_minor)))
        return signed

    effective = limit_refunds(account, (forgive(as_signed[signed.entry_id]) for signed in account.adjustments))
    change_minor = _net_minor(effective) - _net_minor(account.adjustments)
    return replace(account, balance_minor=account.balance_minor + change_minor, adjustments=effective)


def _net_minor(adjustments: Iterable[SignedAdjustment]) -> int:
    return sum(signed.body.wristband_minor for signed in adjustments)


def superseding(account: WristbandAccount, draft: ManagerAdjustment) -> ManagerAdjustment:
    """Return the draft with a number that supersedes the account's adjustments of the same reason and subject."""
    earlier = (signed.body for signed in signed_adjustments(account.claims))
    numbers = (body.number for body in earlier if (body.reason, body.subject) == (draft.reason, draft.subject))
    return replace(draft, number=max(numbers, default=0) + 1)


def is_offset(account: WristbandAccount, correction: ManagerAdjustment) -> bool:
    """Return True if a manager has undone this correction with the opposite one, so that neither stands for a tap."""
    bodies = (signed.body for signed in account.adjustments if signed.body.reason is Reason.CORRECTION)
    in_effect = [body.amounts for body in bodies if body.serial == correction.serial]
    opposite = tuple(-amount_minor for amount_minor in correction.amounts)
    return 0 < in_effect.count(correction.amounts) <= sum(amounts == opposite for amounts in in_effect)


def expired_minor(account: WristbandAccount) -> int:
    return -sum(signed.body.wristband_minor for signed in account.adjustments if signed.body.reason is Reason.EXPIRY)


def spent_expired_minor(account: WristbandAccount) -> int:
    """Return the part of an overdraft that the expired balance covers. It is a loss only until the next expiry."""
    return min(expired_minor(account), max(0, -account.balance_minor))


def lapsed_gap_decision(account: WristbandAccount, untrusted: ManagerAdjustment) -> ManagerAdjustment | None:
    """Return what was decided before an untrusted tap arrived: about that tap, or else about others of its device."""
    if untrusted.reason is not Reason.UNTRUSTED_TAP:
        return None
    in_effect = {signed.entry_id for signed in account.adjustments}
    latest = latest_adjustments(signed_adjustments(account.claims))
    lapsed = (signed.body for signed in latest if signed.entry_id not in in_effect)
    gaps = [body for body in lapsed if body.gap not in {None, UNFINISHED_TOP_UP}]
    of_tap = [body for body in gaps if body.subject == untrusted.subject]
    of_device = [body for body in gaps if body.serial == untrusted.serial]
    return next(iter(of_tap or of_device), None)


def settled_records(account: WristbandAccount) -> set[bytes]:
    """Return the records written by the untrusted taps that a manager has taken out of suspense."""
    return {signed.body.subject for signed in account.adjustments if signed.body.reason is Reason.UNTRUSTED_TAP}


def accepted_records(account: WristbandAccount) -> set[bytes]:
    """Return those of them that were accepted. A signed amount of zero rejects a tap, but a forgiven debit does not."""
    in_effect = {signed.entry_id for signed in account.adjustments}
    bodies = (signed.body for signed in signed_adjustments(account.claims) if signed.entry_id in in_effect)
    return {body.subject for body in bodies if body.reason is Reason.UNTRUSTED_TAP and body.wristband_minor}


def posted_top_ups_minor(account: WristbandAccount) -> int:
    """Sum the lost and untrusted top-ups that adjustments have credited, and that a top-up credit may be for."""
    bodies = [signed.body for signed in account.adjustments]
    if rules_of(account.rules).attributes_lost_taps:
        stated = {signed.body.amount_minor for signed in account.top_up_credits}
        bodies = [body for body in bodies if _has_several_writes(body) or body.wristband_minor in stated]
    lost = (body.top_ups_minor for body in bodies if body.reason is Reason.MISSING_TAPS)
    untrusted = (body.wristband_minor for body in bodies if body.reason is Reason.UNTRUSTED_TAP)
    return sum(max(0, amount_minor) for amount_minor in (*lost, *untrusted))


def _has_several_writes(body: ManagerAdjustment) -> bool:
    return body.gap is not None and body.gap.first_seq < body.gap.last_seq


def adjustment_id(adjustment: ManagerAdjustment) -> str:
    """Return a short id, which an adjustment shares with those that supersede it."""
    return hashlib.sha256(bytes([adjustment.reason]) + adjustment.subject + adjustment.card).digest()[:6].hex()
