"""Draft the adjustments that charge a replaced wristband's overdraft to its replacements (docs/spec/cases.md).

Money goes back along each reissue as a *transfer*: two OWN_PURCHASES adjustments whose subject is the old wristband's
id followed by the new one's. They state its total, so that a repeat, or a second office, changes nothing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace

from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.account import SignedAdjustment
from mesh.payments.views.wristbands.adjustments import latest_adjustments
from mesh.payments.views.wristbands.cases import CaseSource, DoubleSpendCase, cases_of
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.preview import preview_balance
from mesh.payments.views.wristbands.reissues import REVIEW_SUBJECT, charge_adjustments, latest_review, transferred_minor
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import assess_replaced, with_successors
from mesh.payments.views.wristbands.resolution import CannotResolve, DecisionDraft, require_decision_rules
from mesh.payments.views.wristbands.witnesses import Wristbands


@dataclass(frozen=True, slots=True)
class ChargeDraft:
    replaced: ReplacedAccount
    currency: Currency
    amount_minor: int
    adjustments: tuple[ManagerAdjustment, ...]
    """To be committed together. Empty if the charge is already in effect."""
    balances: dict[bytes, tuple[int, int]]
    """Each wristband's balance before and after."""


def draft_charge(source: CaseSource, card: bytes, config: VenueConfig, amount_minor: int | None = None) -> ChargeDraft:
    """Charge the suggested amount, or another, for the replaced wristband `card`. Raise `CannotResolve` otherwise."""
    require_decision_rules(config, RULES_ADJUSTMENTS)
    cards, money = source.wristband_source().cards, config.currency.format
    if (replaced := assess_replaced(cards, card)) is None:
        raise CannotResolve(f"wristband {wristband_number(card)} was not replaced. Give the old wristband's number")
    if awaits_unblock(source, replaced):
        raise CannotResolve("this account was reissued twice. First unblock one of the replacements")
    netted_minor = replaced.netted_minor
    suspects_finder = any(one.is_in_doubt and (one.time_ms is None or not one.is_own) for one in replaced.purchases)
    is_unstated = amount_minor is None and suspects_finder and replaced.undecided_netted_minor
    amount_minor = replaced.suggested_minor if amount_minor is None else amount_minor - netted_minor
    if is_unstated or amount_minor < 0:
        remedy = "Credit those that were a finder's, in the old wristband's history"
        if replaced.suggested_minor:
            remedy += f", or charge the guest's part by the clocks, {money(replaced.suggested_minor + netted_minor)}"
        raise CannotResolve(
            f"a late credit pays for purchases of {money(netted_minor)}. {remedy}. If all "
            f"were the guest's, charge an amount of {money(replaced.maximum_minor + netted_minor)}"
        )
    if amount_minor > replaced.maximum_minor:
        raise CannotResolve(
            f"at most {money(replaced.maximum_minor + netted_minor)} can be charged: the old wristband's overdraft, "
            "as far as the replacement covers it"
        )
    if amount_minor < replaced.minimum_minor:
        least = money(replaced.minimum_minor + netted_minor)
        raise CannotResolve(f"at least {least} must be charged: the office has paid that out")
    return _draft(source, replaced, config.currency, amount_minor, netted_minor)


def awaits_unblock(source: CaseSource, replaced: ReplacedAccount) -> bool:
    """Return True if a double reissue still blocks all replacements, so that none is known to be the guest's."""
    return not replaced.rejected and any(case.is_double_reissue for case in cases_of(source, replaced.card))


def follow_decision(
    source: CaseSource, case: DoubleSpendCase, draft: DecisionDraft, config: VenueConfig
) -> ChargeDraft | None:
    """Return the transfers to commit with a decision, if it needs any.

    The unblocked one of two replacements pays for what the other has spent. A write-off withdraws a charge for
    purchases, and a credit lowers it.
    """
    cards, action = source.wristband_source().cards, draft.decision.action
    if (replaced := assess_replaced(cards, case.card, draft.account)) is None:
        return None
    if action is CaseAction.WRITE_OFF and case.is_use_after_reissue and replaced.undecided_netted_minor:
        raise CannotResolve(
            f"a write-off would leave the guest paying {config.currency.format(replaced.undecided_netted_minor)} out "
            "of a late credit. Credit those purchases if they were a finder's, or else charge them"
        )
    amount_minor = max(replaced.minimum_minor, min(replaced.charged_minor, replaced.suggested_minor))
    if action is CaseAction.UNBLOCK or (action is CaseAction.WRITE_OFF and case.is_use_after_reissue):
        amount_minor = min(replaced.maximum_minor, replaced.due_minor(with_purchases=False))
    accepted_minor = replaced.netted_minor - replaced.undecided_netted_minor if latest_review(draft.account) else None
    charge = _draft(source, replaced, config.currency, amount_minor, accepted_minor)
    return charge if charge.adjustments else None


def _draft(
    source: CaseSource, replaced: ReplacedAccount, currency: Currency, amount_minor: int, netted_minor: int | None
) -> ChargeDraft:
    """`netted_minor` is what the guest is to pay out of a late credit, or None to record no review."""
    wristbands = source.wristband_source()
    cards, card, totals, left_minor = wristbands.cards, replaced.card, dict(replaced.rejected), amount_minor
    for new, limit_minor in replaced.kept.items():
        totals[new] = min(left_minor, limit_minor)
        left_minor -= totals[new]
    accounts = {card: replaced.account} | {one: cards.account(one) for one in with_successors(cards, totals, card)}
    earlier = {(one.card, one.subject): one for account in accounts.values() for one in charge_adjustments(account)}
    number = 1 + max((one.number for one in earlier.values()), default=0)
    seen = max(0, amount_minor - replaced.own_shortfall_minor) + (netted_minor or 0), replaced.shortfall_minor
    review = ManagerAdjustment(
        reason=Reason.OWN_PURCHASES, subject=REVIEW_SUBJECT.pack(*seen), number=number, card=card
    )
    adjustments, changes = list[ManagerAdjustment](), Counter[bytes]()
    for old, new, total_minor in _transfers(cards, replaced, totals):
        if total_minor > AMOUNT_MINOR_MAX:
            raise CannotResolve("the amount is too large for an adjustment")
        for one, signed_minor in ((old, total_minor), (new, -total_minor)):
            if change_minor := signed_minor - earlier.get((one, old + new), review).wristband_minor:
                changes[one] += change_minor
                adjustments.append(replace(review, subject=old + new, card=one, wristband_minor=signed_minor))
    if netted_minor is not None and latest_review(replaced.account) != seen:
        adjustments.append(review)
    for one, account in accounts.items():
        unsigned = (SignedAdjustment(body, b"", 0, 0) for body in adjustments if body.card == one)
        effective = tuple(latest_adjustments((*account.adjustments, *unsigned)))
        accounts[one] = replace(account, balance_minor=account.balance_minor + changes[one], adjustments=effective)
    balances = {one: preview_balance(wristbands, one, accounts) for one in accounts}
    return ChargeDraft(replaced, currency, amount_minor, tuple(adjustments), balances)


def _transfers(
    cards: Wristbands, replaced: ReplacedAccount, totals: dict[bytes, int]
) -> Iterator[tuple[bytes, bytes, int]]:
    """Yield (old, new, total). A replacement that was replaced too passes on refunds, and what it cannot pay."""
    passed_on, rejected = Counter[bytes](), with_successors(cards, replaced.rejected, replaced.card)
    for new, old in with_successors(cards, totals, replaced.card).items():
        current_minor = transferred_minor(cards.account(old), new)
        balances = [cards.account(one).balance_minor for one in with_successors(cards, [new], old)]
        if old == replaced.card:
            change_minor = totals[new] - current_minor
        elif new in rejected:
            change_minor = max(-current_minor, sum(balances))
        else:
            change_minor = max(-current_minor, min(passed_on[old], sum(max(0, balance) for balance in balances)))
        passed_on[old] -= change_minor
        passed_on[new] = change_minor - max(0, min(change_minor, balances[0]))
        yield old, new, current_minor + change_minor
