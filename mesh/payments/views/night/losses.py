"""The event's losses and suspense items, each with its reason, and the problems that summarise them."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from mesh.messages import _
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import (
    CorrectAmount,
    ListAdjustments,
    ListCases,
    SettleDoubts,
    ShowCase,
    advise,
    replace_at_till,
)
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.remedies import SETTLE_LATER, at_office
from mesh.payments.views.night.report import Case, Loss, Problem, Severity
from mesh.payments.views.night.stale_adjustments import has_stale_correction
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.night.wristbands import AttributedLoss, TapReader
from mesh.payments.views.register.voucher_number import group_digits
from mesh.payments.views.unfinished_top_ups import listed_top_ups, unfinished_top_ups
from mesh.payments.views.wristbands.losses import REASON_TEXTS, LossAccount, LossReason
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import assess_replaced, paid_again
from mesh.payments.views.wristbands.statement import wristband_statement
from mesh.payments.views.wristbands.use_after_block import find_use_after_block

ITEMS_PER_REASON_MAX: Final = 50
"""The smaller items beyond this number are listed as one, so that the sums stay exact."""

_DECIDE: Final = advise("A manager must resolve the case. To find it, ", at_office(ListCases()))
_REMEDIES: Final[Mapping[LossReason, str]] = {
    LossReason.DOUBLE_SPEND: _DECIDE,
    LossReason.REPLACED_WRISTBAND: "The bar is still paid. Readers decline the old wristband once they have synced.",
    LossReason.REISSUED_TWICE: _DECIDE,
    LossReason.PAID_OUT: "The bar is still paid. Readers decline the wristband once they have synced.",
    LossReason.PAID_OUT_TWICE: "Cancel one of the payouts at the office, unless the bank has made both.",
    LossReason.INVALID_CREDIT: "Compare the till's drawer with its top-ups in the settlement report.",
    LossReason.ADJUSTED: advise(
        "If the balance has expired, repeat the expiry. Otherwise cancel the adjustment if it was too large, or "
        "repeats a bank payout. To find it, ",
        at_office(ListAdjustments()),
    ),
    LossReason.UNEXPLAINED: "Look for an interrupted top-up of that wristband, and check that till's drawer.",
    LossReason.MISSING_ENTRIES: "Connect the tills that have not synced, or send a courier. This then clears.",
    LossReason.REVOKED_DEVICE: "No guest is charged. If these taps are genuine, move the device's cutoff.",
    LossReason.UNTRUSTED_LOG: "Stop any copy of the device, keep its directory, and run 'tapmesh log verify'.",
    LossReason.UNFINISHED_TAP: "Start that reader and tap the wristband again. Until then, nothing is posted.",
    LossReason.DUPLICATE_CREDIT: "The bar is still paid. Readers decline the duplicate once they have synced.",
    LossReason.CARRIED_OVER: "The bar is still paid. Readers decline that amount once they have synced.",
    LossReason.VOUCHER_USED_TWICE: "The venue pays the bars for all of these sales. See 'tapmesh settlement show'.",
}
_SETTLE_WHEN: Final[Mapping[LossReason, str]] = {
    LossReason.MISSING_ENTRIES: " Revoke a till that is missing, or write off one that is dead. Then ",
    LossReason.REVOKED_DEVICE: " Otherwise, ",
    LossReason.UNTRUSTED_LOG: " Then, ",
}
"""How the remedy of each reason for suspense continues in an event with adjustments."""
_HEADINGS: Final[Mapping[str, str]] = {
    LossAccount.LOSS: "is lost",
    LossAccount.SUSPENSE: "is in suspense",
    LossAccount.UNPOSTED: "may be lost",
}


def list_losses(holdings: Holdings, of_wristbands: Iterable[AttributedLoss]) -> list[Loss]:
    """Return every item of the event so far, largest first."""
    items = [
        _item(loss.account, loss.reason, loss.amount_minor, card, [device.name for device in devices])
        for card, loss, devices in of_wristbands
    ]
    items += [*_unfinished_taps(holdings), *_reused_vouchers(holdings)]
    return sorted(items, key=lambda loss: (-abs(loss.amount_minor), loss.text))


def _item(account: LossAccount, reason: LossReason, amount_minor: int, card: bytes, names: Iterable[str]) -> Loss:
    wristband = wristband_number(card) if card else None
    device = " and ".join(sorted(set(names))) or None
    place = " at ".join(filter(None, (wristband and f"Wristband {wristband}", device)))
    return Loss(account.value, reason.value, f"{place}: {REASON_TEXTS[reason]}.", amount_minor, wristband, device)


def _unfinished_taps(holdings: Holdings) -> Iterator[Loss]:
    top_ups = listed_top_ups(holdings.views)  # These are money paid in, and have problems of their own.
    for stopped in holdings.views.ends.ended(holdings.views.trust.counts):
        names = [stopped.device.name]
        for tap in stopped.unfinished:
            if tap.tap_id not in top_ups:
                yield _item(LossAccount.UNPOSTED, LossReason.UNFINISHED_TAP, tap.amount_minor, tap.card, names)


def _reused_vouchers(holdings: Holdings) -> Iterator[Loss]:
    """Yield each voucher's payments beyond the largest one."""
    reason = LossReason.VOUCHER_USED_TWICE
    for number, uses in holdings.views.vouchers.used_twice().items():
        device = " and ".join(sorted({holdings.geneses[use.log_id].certificate.name for use in uses}))
        amounts = [use.amount_minor for use in uses]
        text = f"Voucher {group_digits(number.decode())} at {device}: {REASON_TEXTS[reason]}."
        yield Loss(LossAccount.UNPOSTED.value, reason.value, text, sum(amounts) - max(amounts), None, device)


def _by_reason(losses: Iterable[Loss]) -> dict[LossReason, list[Loss]]:
    groups: defaultdict[LossReason, list[Loss]] = defaultdict(list)
    for loss in losses:
        groups[LossReason(loss.reason)].append(loss)
    return groups


def shorten_losses(losses: Iterable[Loss]) -> Iterator[Loss]:
    """Yield the first items of each reason, and one item for the rest."""
    for reason, group in _by_reason(losses).items():
        yield from group[:ITEMS_PER_REASON_MAX]
        if rest := group[ITEMS_PER_REASON_MAX:]:
            text = f"{len(rest):,} more: {REASON_TEXTS[reason]}."
            yield Loss(rest[0].account, reason.value, text, _total(rest), None, _only_device(rest))


def loss_problems(
    losses: Iterable[Loss], cases: Sequence[Case], wording: Wording, rules: int, untrusted_top_ups_minor: int = 0
) -> Iterator[Problem]:
    """Yield one problem for each reason. Credits, and the losses of resolved cases, need no action."""
    with_open_case = {case.wristband for case in cases if case.resolution is None}
    resolved = {case.wristband for case in cases} - with_open_case
    undecided = (loss for loss in losses if loss.account != LossAccount.LOSS or loss.wristband not in resolved)
    for reason, group in _by_reason(undecided).items():
        account = group[0].account
        if account == LossAccount.BORNE_BY_VENUE:
            continue
        amount_minor = _total(group)
        subject, detail = _describe_group(reason, group)
        text = f"{wording.money(amount_minor)} {_HEADINGS[account]}. {detail}"
        if reason is LossReason.REVOKED_DEVICE and untrusted_top_ups_minor:
            # Top-ups are negative in suspense, so adding them back leaves the other taps.
            rest = wording.money(amount_minor + untrusted_top_ups_minor)
            top_ups = wording.money(untrusted_top_ups_minor)
            text = f"{rest} is in suspense, besides {top_ups} in top-ups after a revoked till's cutoff. {detail}"
        remedy = _REMEDIES[reason]
        if rules_of(rules).has_adjustments and reason in _SETTLE_WHEN:
            remedy = advise(remedy, _SETTLE_WHEN[reason], at_office(SettleDoubts()))
        yield Problem(f"{account}_{reason}", Severity.WARNING, subject, text, remedy, amount_minor)


def _describe_group(reason: LossReason, group: Sequence[Loss]) -> tuple[str, str]:
    """Return the subject and the detail of the problem for one reason."""
    device = _only_device(group)
    if len(group) == 1:
        return group[0].wristband or device or "", group[0].text
    if device:
        return device, f"{len(group):,} times at {device}: {REASON_TEXTS[reason]}."
    return f"{len(group):,} items", f"{len(group):,} times: {REASON_TEXTS[reason]}."


def top_up_problems(holdings: Holdings, wording: Wording) -> Iterator[Problem]:
    for unfinished in unfinished_top_ups(holdings.views):
        tap = unfinished.tap
        name = "refund" if unfinished.is_refund else "top-up"
        number = wristband_number(tap.card)
        text = (
            f"A {name} of {wording.money(tap.amount_minor)} for wristband {number} was interrupted at "
            f"{unfinished.till.name}, and is not credited yet."
        )
        remedy = advise("The closing decides it, unless the guest returns to a till. ", SETTLE_LATER)
        yield Problem("unfinished_top_up", Severity.WARNING, number, text, remedy, tap.amount_minor, tap.tap_id.hex())


def charge_problems(holdings: Holdings, wording: Wording) -> Iterator[Problem]:
    """Yield a problem for each replaced wristband whose charge a manager must make or revise, or that has money."""
    for card in holdings.views.cards.case_candidates():
        if has_stale_correction(holdings.views, card):
            continue  # The correction may be all that overdraws it, and is reported with its own remedy.
        for new, amount_minor in paid_again(holdings.views.cards, card).items():
            number = wristband_number(new)
            amount = wording.money(amount_minor)
            text = f"Wristband {wristband_number(card)} was replaced again, by {number}, which paid {amount} twice."
            remedy = advise("Update that till. ", SETTLE_LATER)
            yield Problem("reissued_again", Severity.WARNING, number, text, remedy, amount_minor)
        assessment = assess_replaced(holdings.views.cards, card)
        if assessment is None:
            continue
        if assessment.needs_decision:
            yield _undecided_charge(assessment, _spent_after_block_minor(holdings.views, assessment), wording)
        elif left_minor := _left_behind_minor(holdings, card):
            number = wristband_number(card)
            successors = " and ".join(map(wristband_number, assessment.kept))
            text = f"Wristband {number} was replaced by {successors}, but still has {wording.money(left_minor)}."
            remedy = advise("To move it, use ", replace_at_till(number), " at a till, or ", at_office(CorrectAmount()))
            yield Problem("left_on_replaced", Severity.WARNING, number, text, remedy, left_minor)


def _spent_after_block_minor(views: DeviceViews, replaced: ReplacedAccount) -> int:
    """Return the purchases that precede the replacement, and so seem to be the guest's, but follow a block."""
    uses = find_use_after_block(views.cards, replaced.card, views.blocks.blocked_ms(replaced.card, views.cards))
    after_block = {tap for use in uses for tap in use.undecided}
    own = (purchase for purchase in replaced.purchases if purchase.is_own)
    return sum(purchase.amount_minor for purchase in own if purchase.tap in after_block)


def _undecided_charge(assessment: ReplacedAccount, after_block_minor: int, wording: Wording) -> Problem:
    """Report the first reason that a manager must decide, with its amount (spec/money.md, "Charges")."""
    number = wristband_number(assessment.card)
    if assessment.overcharged_minor:
        amount_minor = assessment.overcharged_minor
        message = _("Wristband {number} was replaced, and the guest may have been charged {amount} too much.")
    elif assessment.undecided_netted_minor:
        amount_minor = assessment.undecided_netted_minor
        message = _("Wristband {number} was replaced, and a late credit pays for {amount} that may be a finder's.")
    elif after_block_minor:
        amount_minor = assessment.suggested_minor
        message = _("Wristband {number} was replaced, and a finder may have spent {spent} after it was blocked.")
    elif assessment.suggested_minor and not assessment.charged_minor:
        amount_minor = assessment.suggested_minor
        message = _("Wristband {number} was replaced, and the guest may have received {amount} twice.")
    else:
        amount_minor = assessment.suggested_minor
        message = _("The accounts of wristband {number} and its replacement have changed since the last decision.")
    text = message.format(number=number, amount=wording.money(amount_minor), spent=wording.money(after_block_minor))
    remedy = advise(ShowCase(number).phrase("For details, run '{}'. ", ""), SETTLE_LATER)
    return Problem("undecided_charge", Severity.WARNING, number, text, remedy, amount_minor)


def _left_behind_minor(holdings: Holdings, card: bytes) -> int:
    if holdings.views.cards.account(card).balance_minor <= 0:
        return 0
    statement = wristband_statement(TapReader(holdings).source, card)
    return statement.owed_minor - statement.held_back_minor


def _total(losses: Iterable[Loss]) -> int:
    return sum(loss.amount_minor for loss in losses)


def _only_device(losses: Sequence[Loss]) -> str | None:
    return losses[0].device if len({loss.device for loss in losses}) == 1 else None
