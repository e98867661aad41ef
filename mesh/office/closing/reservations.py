"""The standard outcomes of reservations whose tap never arrived (spec/closing.md, "Held balances").

An online check reserves money until its tap arrives. If none ever does, the guest gets it back: no entry charged it.

The hardest case is a payout or a replacement at a till that then dies. The till reserves a guest's whole 80.00, and its
disk is lost. If the cash left the drawer, releasing the 80.00 pays it twice. If it did not, charging it robs the guest.
Only the treasurer's count can tell, so the row is left open until that is entered, and returns if it is corrected.
"""

import hashlib
from collections.abc import Iterator
from typing import Final, NamedTuple

from mesh.core.kinds import Kind
from mesh.messages import _, sentences
from mesh.office.approvals import (
    OpenApproval,
    awaits_payout,
    find_open_approvals,
    find_released_approvals,
    may_be_paid_out,
)
from mesh.office.closing.outcome import OPEN, Answers, Outcome, Scope, as_entries
from mesh.office.lost_till_money import Shortages, is_short_by, may_lack, possible_replacements, repayment_subject
from mesh.office.payouts.planning import event_config
from mesh.office.traders.lost_tills import LOST_PAYOUT_NOTE
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.adjustments import adjustment_id, superseding
from mesh.payments.views.wristbands.number import wristband_number
from mesh.values import replace

_TOPIC: Final = _("Reserved amounts")
_OTHER_SHORTAGE: Final = _("The count lacks another amount, so a manager must choose.")
_AT_LOST_TILL: Final = "at a lost till"
_FINAL: Final = 2
"""The number of a debit that no count overturns, because a manager chose it or has reviewed it."""


class _PossibleTap(NamedTuple):
    """The payout or replacement that a lost till may have made with a reservation."""

    option: str
    label: str
    debit: ManagerAdjustment
    shortage_minor: int | None
    """What its till's count lacks, or None if there is no count."""
    detail: str = ""

    @property
    def amount_minor(self) -> int:
        return -self.debit.top_ups_minor


def reservation_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    yield from _revisit_debits(holdings, answers, only)
    for reserved in find_open_approvals(holdings.views, only=only):
        row = _draft_release(holdings, reserved)
        if tap := _find_possible_tap(holdings, reserved):
            row = _with_debit(row, answers, tap, _judge(holdings, tap))
        elif awaits_payout(holdings, reserved):
            # Only a wristband's page gets here, because the closing waits for that till. It must promise no release.
            doubt = _("If that till is written off, the organiser must choose whether it paid this out in cash.")
            row = replace(row, detail=sentences(row.detail, doubt), chosen=OPEN, entries=())
        yield row
    for reserved in _find_revocable_releases(holdings, only):
        if (tap := _find_possible_tap(holdings, reserved)) and _judge(holdings, tap) == tap.option:
            yield _with_debit(replace(_draft_release(holdings, reserved), entries=()), answers, tap, tap.option)


def _draft_release(holdings: Holdings, reserved: OpenApproval) -> Outcome:
    approval = reserved.approval
    amount = event_config(holdings.views).currency.format(approval.amount_minor)
    return Outcome(
        id=reservation_id(approval),
        topic=_TOPIC,
        card=approval.card,
        detail=_("{device} reserved {amount}, but no entry uses it.").format(
            device=reserved.device_name, amount=amount
        ),
        options={"release": _("Release it to the guest")},
        chosen="release",
        entries=[(Kind.APPROVAL_RELEASE, approval.encode_release())],
        explains=[Hold.RESERVED],
    )


def _find_revocable_releases(holdings: Holdings, only: Scope) -> list[OpenApproval]:
    is_revocable = rules_of(holdings.views.money_rules()).attributes_lost_taps
    return find_released_approvals(holdings.views, only) if is_revocable else []


def _find_possible_tap(holdings: Holdings, reserved: OpenApproval) -> _PossibleTap | None:
    """Return None if no tap fits, or if its debit has been decided."""
    approval, till = reserved.approval, reserved.lost_till
    if till is None:
        return None
    if may_be_paid_out(holdings, reserved):
        debit = _draft_lost_payout(holdings, approval, till.serial)
        tap = _PossibleTap("paid", "The till paid it out in cash", debit, Shortages(holdings).beside(debit))
    elif credit := _find_replacement(holdings, approval, till.serial):
        text = _("It was approved to replace this wristband, and {number} shows that credit.")
        tap = _PossibleTap(
            option="replaced",
            label="Take it from the old wristband",
            debit=_draft_repayment(holdings, approval, credit),
            shortage_minor=Shortages(holdings).beside(credit),
            detail=text.format(number=wristband_number(credit.card)),
        )
    else:
        return None
    decided = {signed.body.subject for signed in holdings.views.cards.account(approval.card).adjustments}
    return None if tap.debit.subject in decided else tap


def _judge(holdings: Holdings, tap: _PossibleTap) -> str:
    """Choose by the count, which may lack several such taps. Equal amounts alone prove none."""
    if tap.shortage_minor is None:
        return OPEN
    if is_short_by(tap.shortage_minor, tap.amount_minor):
        return tap.option
    if not may_lack(tap.shortage_minor, tap.amount_minor):
        return "release"
    reservations = (*find_open_approvals(holdings.views), *_find_revocable_releases(holdings, None))
    taps = filter(None, (_find_possible_tap(holdings, reserved) for reserved in reservations))
    total_minor = sum(other.amount_minor for other in taps if other.shortage_minor == tap.shortage_minor)
    # The count must be too exact to match without this tap.
    if is_short_by(tap.shortage_minor - total_minor + tap.amount_minor, tap.amount_minor):
        return tap.option
    return OPEN  # Releasing it could pay it twice, and other mistakes or unseen top-ups may be in that shortage.


def _with_debit(row: Outcome, answers: Answers, tap: _PossibleTap, standard: str) -> Outcome:
    """Add the option that a reservation's tap was made."""
    hint = _("The treasurer's count decides this.") if tap.shortage_minor is None else _OTHER_SHORTAGE
    options = {OPEN: _("Leave open"), tap.option: tap.label, **row.options}
    row = replace(
        row,
        detail=sentences(row.detail, tap.detail, hint if standard == OPEN else ""),
        options={standard: options[standard], **options},
        chosen=answers.changes.get(row.id, standard),
    )
    if row.chosen == OPEN:
        return replace(row, entries=())
    if row.chosen == "release" and standard != tap.option:
        return row
    debit = tap.debit if row.chosen == standard else replace(tap.debit, number=_FINAL)
    if row.chosen == "release":  # Without this entry, the same count would bring the row back.
        debit = debit.cancelled()
    return replace(row, entries=[*row.entries, *as_entries([debit])], guest_minor=debit.wristband_minor)


def _revisit_debits(holdings: Holdings, answers: Answers, only: Scope) -> Iterator[Outcome]:
    """Give back what only a count took from a guest, if the corrected count no longer lacks it."""
    cards, money = holdings.views.cards, event_config(holdings.views).currency.format
    released = {reserved.approval.card for reserved in _find_revocable_releases(holdings, only)}
    corrections = (signed.body for signed in cards.adjustments(Reason.CORRECTION, only=released))
    debits = (body for body in corrections if body.number < _FINAL and _is_reserved_tap(body))
    for debit in sorted(debits, key=lambda body: body.top_ups_minor):  # A large surplus explains the largest.
        amount_minor, shortage_minor = -debit.top_ups_minor, Shortages(holdings).beside(debit)
        if shortage_minor is None or may_lack(shortage_minor + amount_minor, amount_minor):
            continue
        row_id = f"{adjustment_id(debit)}-count"
        chosen = answers.changes.get(row_id, "cancel")
        revised = debit.cancelled() if chosen == "cancel" else debit
        detail = _("The count no longer lacks the {amount} that was taken for a lost till's reservation.")
        yield Outcome(
            id=row_id,
            topic=_TOPIC,
            card=debit.card,
            detail=detail.format(amount=money(amount_minor)),
            options={"cancel": _("Give it back"), "keep": _("Keep it")},
            chosen=chosen,
            entries=as_entries([superseding(cards.account(debit.card), revised)]),
            guest_minor=revised.wristband_minor - debit.wristband_minor,
        )


def _is_reserved_tap(body: ManagerAdjustment) -> bool:
    return body.top_ups_minor < 0 and (body.note == LOST_PAYOUT_NOTE or body.note.endswith(_AT_LOST_TILL))


def _find_replacement(holdings: Holdings, approval: Approval, serial: int) -> ManagerAdjustment | None:
    """Return the first credit that an approved reissue wrote. Without one, the till may have died before the tap."""
    corrections = holdings.views.cards.adjustments(Reason.CORRECTION, only=[approval.card])
    is_repaid = any(body.serial == serial and body.top_ups_minor < 0 for body, *_position in corrections)
    if not approval.is_reissue or is_repaid:
        return None
    fitting = []
    for credit in possible_replacements(holdings.views):
        further_minor = credit.top_ups_minor - approval.amount_minor
        may_include_top_up = credit.gap is not None and credit.gap.last_seq > 1
        if credit.serial in {serial, None} and (further_minor == 0 or (further_minor > 0 and may_include_top_up)):
            fitting.append(credit)
    return min(fitting, key=lambda credit: credit.top_ups_minor, default=None)


def _draft_repayment(holdings: Holdings, approval: Approval, credit: ManagerAdjustment) -> ManagerAdjustment:
    """Undo the top-up, for which the till took no money. The venue bears what the old wristband no longer has."""
    left_minor = max(0, holdings.views.cards.account(approval.card).balance_minor)
    return ManagerAdjustment(
        reason=Reason.CORRECTION,
        subject=repayment_subject(credit),
        card=approval.card,
        wristband_minor=-min(left_minor, approval.amount_minor),
        serial=credit.serial,
        top_ups_minor=-approval.amount_minor,
        trader=credit.trader,
        night=credit.night,
        note=f"Replaced by {wristband_number(credit.card)} {_AT_LOST_TILL}",
    )


def reservation_id(approval: Approval) -> str:
    return _digest(approval).hex()[:12]


def _digest(approval: Approval) -> bytes:
    return hashlib.sha256(approval.encode_release()).digest()[:HASH_PREFIX_BYTES]


def _draft_lost_payout(holdings: Holdings, approval: Approval, serial: int) -> ManagerAdjustment:
    """Return the payout that a till may have made just before it died."""
    return ManagerAdjustment(
        reason=Reason.CORRECTION,
        subject=_digest(approval),
        card=approval.card,
        wristband_minor=-approval.amount_minor,
        serial=serial,
        top_ups_minor=-approval.amount_minor,
        night=current_night(find_nights(holdings.views)).number,
        note=LOST_PAYOUT_NOTE,
    )
