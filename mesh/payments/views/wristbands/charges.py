"""Draft the adjustments that charge a replaced wristband's overdraft to its replacements (docs/spec/cases.md).

Money goes back along each reissue as a *transfer*: two OWN_PURCHASES adjustments whose subject is the old wristband's
id followed by the new one's. They state its total, so that a repeat, or a second office, changes nothing.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.account import SignedAdjustment, WristbandAccount
from mesh.payments.views.wristbands.adjustments import latest_adjustments
from mesh.payments.views.wristbands.cases import CaseSource, DoubleSpendCase, cases_of
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.preview import preview_balance
from mesh.payments.views.wristbands.questions import ask_about_block
from mesh.payments.views.wristbands.reissues import (
    REVIEW_SUBJECT,
    WAIVER_SUBJECT,
    ChargeReview,
    charge_adjustments,
    latest_review,
    transferred_minor,
)
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import assess_replaced, with_successors
from mesh.payments.views.wristbands.resolution import CannotResolve, DecisionDraft, require_decision_rules
from mesh.payments.views.wristbands.witnesses import Wristbands
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class ChargeDraft:
    replaced: ReplacedAccount
    currency: Currency
    amount_minor: int
    adjustments: tuple[ManagerAdjustment, ...]
    """To be committed together. Empty if the charge is already in effect."""
    balances: dict[bytes, tuple[int, int]]
    """Each wristband's balance before and after."""


class _Transfer(NamedTuple):
    old: bytes
    new: bytes
    total_minor: int
    """All that `new` pays back to `old`, including earlier charges and what is carried over."""


def draft_charge(source: CaseSource, card: bytes, config: VenueConfig, amount_minor: int | None = None) -> ChargeDraft:
    """Charge the suggested amount, or another, for the replaced wristband `card`. Raise `CannotResolve` otherwise."""
    require_decision_rules(config, RULES_ADJUSTMENTS)
    replaced = assess_replaced(source.wristband_source().cards, card)
    if replaced is None:
        raise CannotResolve(f"wristband {wristband_number(card)} was not replaced. Give the old wristband's number")
    if awaits_unblock(source, replaced):
        raise CannotResolve("this wristband was replaced twice. First unblock one of the replacements")
    if amount_minor is None and ask_about_block(source, card):
        raise CannotResolve(
            "a finder may have used this wristband after its loss was reported. Answer for those purchases "
            "on its case page, or leave them to the closing. If they were the guest's, state the amount to charge"
        )
    charge_minor = _choose_charge_minor(replaced, amount_minor, config.currency)
    return draft_transfers(
        source, replaced, config.currency, charge_minor=charge_minor, netted_minor=replaced.netted_minor
    )


def _choose_charge_minor(replaced: ReplacedAccount, stated_minor: int | None, currency: Currency) -> int:
    """Return the amount to transfer from the replacements, or raise `CannotResolve` (spec/money.md, "Charges").

    An amount that the manager states includes the *netted* purchases, for which a late credit has already paid. If a
    late credit covers 12.00 of purchases of 20.00, stating 20.00 transfers 8.00, and less than 12.00 is refused.
    """
    money = currency.format
    netted_minor = replaced.netted_minor
    if stated_minor is None:
        charge_minor = replaced.suggested_minor
        # Any charge accepts the netted purchases. If they may be a finder's, that must not happen by default.
        must_state_amount = _suspects_finder(replaced) and replaced.undecided_netted_minor > 0
    else:
        charge_minor = stated_minor - netted_minor
        must_state_amount = False
    if must_state_amount or charge_minor < 0:
        remedy = "Credit those that were a finder's, in the old wristband's history"
        if replaced.suggested_minor:
            remedy += f", or charge the guest's part by the clocks, {money(replaced.suggested_minor + netted_minor)}"
        raise CannotResolve(
            f"a late credit pays for purchases of {money(netted_minor)}. {remedy}. If all "
            f"were the guest's, charge an amount of {money(replaced.maximum_minor + netted_minor)}"
        )
    if charge_minor > replaced.maximum_minor:
        raise CannotResolve(
            f"at most {money(replaced.maximum_minor + netted_minor)} can be charged: the old wristband's overdraft, "
            "as far as the replacement covers it"
        )
    if charge_minor < replaced.minimum_minor:
        least = money(replaced.minimum_minor + netted_minor)
        raise CannotResolve(f"at least {least} must be charged: the office has paid that out")
    return charge_minor


def _suspects_finder(replaced: ReplacedAccount) -> bool:
    """Return True unless the clocks attribute every purchase in doubt to the guest. A posted gap has no time."""
    in_doubt = (purchase for purchase in replaced.purchases if purchase.is_in_doubt)
    return any(purchase.time_ms is None or not purchase.is_own for purchase in in_doubt)


def awaits_unblock(source: CaseSource, replaced: ReplacedAccount) -> bool:
    """Return True if a double reissue still blocks all replacements, so that none is known to be the guest's."""
    return not replaced.rejected and any(case.is_double_reissue for case in cases_of(source, replaced.card))


def follow_decision(
    source: CaseSource, case: DoubleSpendCase, draft: DecisionDraft, config: VenueConfig
) -> ChargeDraft | None:
    """Return the transfers to commit with a decision, if it needs any.

    The unblocked one of two replacements pays for what the other has spent. A write-off withdraws a charge for
    purchases, and a credit lowers it (spec/money.md, "Charges").
    """
    replaced = assess_replaced(source.wristband_source().cards, case.card, draft.account)
    if replaced is None:
        return None
    action = draft.decision.action
    writes_off_purchases = action is CaseAction.WRITE_OFF and case.is_use_after_reissue
    if writes_off_purchases and replaced.undecided_netted_minor:
        raise CannotResolve(
            f"a write-off would leave the guest paying {config.currency.format(replaced.undecided_netted_minor)} out "
            "of a late credit. Credit those purchases if they were a finder's, or else charge them"
        )
    if action is CaseAction.UNBLOCK or writes_off_purchases:
        charge_minor = min(replaced.maximum_minor, replaced.due_minor(with_purchases=False))
    else:
        lowered_minor = min(replaced.charged_minor, replaced.suggested_minor)
        charge_minor = max(replaced.minimum_minor, lowered_minor)
    # A decision accepts no further netted purchases. It only keeps those that an earlier charge accepted.
    accepted_minor = None
    if latest_review(draft.account) is not None:
        accepted_minor = replaced.netted_minor - replaced.undecided_netted_minor
    charge = draft_transfers(source, replaced, config.currency, charge_minor=charge_minor, netted_minor=accepted_minor)
    return charge if charge.adjustments else None


def draft_transfers(
    source: CaseSource, replaced: ReplacedAccount, currency: Currency, *, charge_minor: int, netted_minor: int | None
) -> ChargeDraft:
    """Draft the transfers that change, and a review of what the manager saw (spec/cases.md, "Charges").

    `netted_minor` is what the guest is to pay out of a late credit, or None to record no review.
    """
    wristbands = source.wristband_source()
    cards = wristbands.cards
    totals = _share_charge(replaced, charge_minor)
    accounts = {replaced.card: replaced.account}
    accounts |= {card: cards.account(card) for card in with_successors(cards, totals, replaced.card)}
    earlier = [body for account in accounts.values() for body in charge_adjustments(account)]
    earlier_minor = {(body.card, body.subject): body.wristband_minor for body in earlier}
    number = 1 + max((body.number for body in earlier), default=0)
    template = ManagerAdjustment(reason=Reason.OWN_PURCHASES, subject=b"", number=number)

    adjustments: list[ManagerAdjustment] = []
    changes_minor = Counter[bytes]()
    for old, new, total_minor in _transfers(cards, replaced, totals):
        if total_minor > AMOUNT_MINOR_MAX:
            raise CannotResolve("the amount is too large for an adjustment")
        credit = replace(template, subject=old + new, card=old, wristband_minor=total_minor)
        debit = replace(template, subject=old + new, card=new, wristband_minor=-total_minor)
        for body in (credit, debit):
            change_minor = body.wristband_minor - earlier_minor.get((body.card, body.subject), 0)
            if change_minor:
                changes_minor[body.card] += change_minor
                adjustments.append(body)

    if netted_minor is not None:
        later_or_disputed_minor = max(0, charge_minor - replaced.own_shortfall_minor)
        review = ChargeReview(
            accepted_minor=later_or_disputed_minor + netted_minor,
            shortfall_minor=replaced.shortfall_minor,
            waived_minor=max(0, replaced.suggested_minor - charge_minor),
        )
        if review != latest_review(replaced.account):
            subject = REVIEW_SUBJECT.pack(review.accepted_minor, review.shortfall_minor)
            adjustments.append(replace(template, subject=subject, card=replaced.card))
            if review.waived_minor:
                subject = WAIVER_SUBJECT.pack(review.waived_minor, replaced.card)
                adjustments.append(replace(template, subject=subject, card=replaced.card))

    charged = _as_if_signed(accounts, adjustments, changes_minor)
    balances = {card: preview_balance(wristbands, card, charged) for card in charged}
    return ChargeDraft(replaced, currency, charge_minor, tuple(adjustments), balances)


def _share_charge(replaced: ReplacedAccount, charge_minor: int) -> dict[bytes, int]:
    """Return what each direct replacement pays back. Rejected ones return all they have, on top of the charge."""
    totals = dict(replaced.rejected)
    left_minor = charge_minor
    for new, limit_minor in replaced.kept.items():
        totals[new] = min(left_minor, limit_minor)
        left_minor -= totals[new]
    return totals


def _transfers(cards: Wristbands, replaced: ReplacedAccount, totals: Mapping[bytes, int]) -> Iterator[_Transfer]:
    """Yield one transfer for each reissue, outwards from the old wristband. `totals` has those of its own reissues.

    A replacement that was replaced too passes on refunds, and what it cannot pay (spec/cases.md, "Charges").
    For example, A was replaced by B, and B by C. B has 2.00 left, and C has 30.00. For a charge of 7.00, B pays 7.00
    to A, and C pays 5.00 to B. If the charge is then lowered to 1.00, C gets back the 5.00 that it paid, and B 1.00.
    """
    rejected = with_successors(cards, replaced.rejected, replaced.card)
    passed_on_minor = Counter[bytes]()  # What each wristband needs from its replacements; negative for a refund.
    for new, old in with_successors(cards, totals, replaced.card).items():
        current_minor = transferred_minor(cards.account(old), new)
        balances = {card: cards.account(card).balance_minor for card in with_successors(cards, [new], old)}
        if old == replaced.card:
            total_minor = totals[new]
        elif new in rejected:
            total_minor = max(0, current_minor + sum(balances.values()))
        else:
            available_minor = sum(max(0, balance) for balance in balances.values())
            further_minor = min(passed_on_minor[old], available_minor)  # Negative for a refund.
            total_minor = max(0, current_minor + further_minor)
        change_minor = total_minor - current_minor
        from_own_balance_minor = max(0, min(change_minor, balances[new]))
        passed_on_minor[old] -= change_minor
        passed_on_minor[new] = change_minor - from_own_balance_minor
        yield _Transfer(old, new, total_minor)


def _as_if_signed(
    accounts: Mapping[bytes, WristbandAccount], drafts: Sequence[ManagerAdjustment], changes_minor: Counter[bytes]
) -> dict[bytes, WristbandAccount]:
    charged = {}
    for card, account in accounts.items():
        unsigned = (SignedAdjustment(body, entry_id=b"", log=0, seq=0) for body in drafts if body.card == card)
        charged[card] = replace(
            account,
            balance_minor=account.balance_minor + changes_minor[card],
            adjustments=tuple(latest_adjustments((*account.adjustments, *unsigned))),
        )
    return charged
