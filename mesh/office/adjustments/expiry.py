"""Move the balances that nobody has claimed to the venue, or restore them."""

from collections.abc import Container, Iterable
from functools import partial
from typing import Final

from mesh.core.text import format_list
from mesh.messages import join
from mesh.office.adjustments.plan import AdjustmentPlan, CannotAdjust, make_plan
from mesh.office.payouts.planning import closing_obstacles, event_config
from mesh.office.payouts.selection import StoredClaim, current_claims
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.remedies import SettleDoubts, advise
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.payable import assess_payable
from mesh.payments.views.plain_balances import PlainBalances
from mesh.payments.views.unfinished_top_ups import unfinished_top_ups
from mesh.payments.views.wristbands.account import SignedAdjustment
from mesh.payments.views.wristbands.adjustments import expired_minor, spent_expired_minor
from mesh.payments.views.wristbands.answers import unreimbursed_clones
from mesh.payments.views.wristbands.carry import inherited_accounts
from mesh.payments.views.wristbands.number import find_wristband, wristband_number
from mesh.payments.views.wristbands.payouts import paid_out_minor
from mesh.payments.views.wristbands.replacements import previous_wristbands
from mesh.payments.views.wristbands.untrusted_reissues import find_left_behind
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.progress import track
from mesh.shell.system.clock import unix_ms
from mesh.values import replace

_SUBJECT: Final = bytes(HASH_PREFIX_BYTES)
"""A wristband has one expiry, whichever office signs it."""
_NUMBERS_SHOWN: Final = 5


def plan_expiry(holdings: Holdings, claims: Iterable[StoredClaim]) -> AdjustmentPlan:
    """A balance stays owed if it has a claim that was not rejected, or if a payout would be held back."""
    if obstacles := list(closing_obstacles(holdings)):
        raise CannotAdjust("nothing was signed, because ", join(". Also, ", obstacles))
    views = holdings.views
    read_entry = entry_reader(holdings)
    claimed = current_claims(claims, views.cards)
    expiry = partial(ManagerAdjustment, reason=Reason.EXPIRY, subject=_SUBJECT, night=views.closes.last_night() or 1)
    unfinished = {top_up.tap.card for top_up in unfinished_top_ups(views)}
    clones = unreimbursed_clones(HeldCases(holdings))
    # The guest may have claimed with the other one of two replacements.
    awaited = {*clones, *(old for card in claimed for old, _ in views.cards.duplicate_reissues(card))}
    # An unpaid claim with a replaced number may be the guest's.
    replaced_claims = claimed.keys() & views.cards.case_candidates()
    awaited |= {card for card in replaced_claims if not paid_out_minor(views.cards.payouts.of(card))}
    left_behind = _left_behind_by_claimants(views.cards, claimed)
    awaited.update(left_behind)
    plain = PlainBalances(views)
    drafts = []
    kept_minor = 0
    superseded_minor = 0
    for card in track(sorted(views.cards.known_cards()), "Checking balances"):
        payable = plain.payable(card) or assess_payable(views, card, read_entry)
        kept_minor += payable.held_back_minor
        earlier_minor = spent_late_minor = 0
        if views.cards.may_be_adjusted(card):
            account = views.cards.account(card)
            earlier_minor, spent_late_minor = expired_minor(account), spent_expired_minor(account)
        previous = previous_wristbands(views.cards, card)
        # A decision on a previous wristband may still credit this one (spec/money.md, "Charges").
        is_undecided = not awaited.isdisjoint((card, *previous)) or any(
            replaced.undecided_netted_minor or old in unfinished for old, (_, replaced) in previous.items()
        )
        if spent_late_minor:
            total_minor = earlier_minor - spent_late_minor
        elif card in claimed or card in unfinished or payable.holds or is_undecided:
            kept_minor += payable.amount_minor
            continue
        elif payable.amount_minor:
            total_minor = earlier_minor + payable.amount_minor
        else:
            continue
        # An expiry supersedes the wristband's earlier one, so it states the total.
        drafts.append(expiry(card=card, wristband_minor=-total_minor))
        superseded_minor += earlier_minor
    money = event_config(views).currency.format
    stays = f"{money(kept_minor)} stays owed, on wristbands that have a claim, an open case or missing taps."
    disputed = f"Cloned or lost wristbands do not expire while reimbursements of {money(sum(clones.values()))}"
    numbers = format_list([wristband_number(card) for card in left_behind], _NUMBERS_SHOWN)
    left = f"What was not carried over from {numbers} does not expire, because the replacement is claimed"
    notes = {
        stays: kept_minor,
        advise(disputed, " are undecided. To decide, ", SettleDoubts(), "."): clones,
        f"{left}. Summary's open items say how to move it.": left_behind,
        f"These amounts replace earlier expiries of {money(superseded_minor)}.": superseded_minor,
        advise("Wristbands with an interrupted top-up do not expire. First ", SettleDoubts(), "."): unfinished,
    }
    return make_plan(views, drafts, notes=[note for note, applies in notes.items() if applies])


def _left_behind_by_claimants(cards: WristbandsView, claimed: Container[bytes]) -> list[bytes]:
    """Return the old wristbands that still have money of a guest who has claimed with an untrusted replacement."""
    found = []
    for left in find_left_behind(cards):
        has_claimed = any(new in claimed or paid_out_minor(cards.payouts.of(new)) for new in left.holders)
        if left.is_accepted and has_claimed and cards.account(left.card).balance_minor > 0:
            found.append(left.card)
    return found


def plan_restoration(holdings: Holdings, wristband: str | None = None) -> AdjustmentPlan:
    """Cancel the expiry of one balance, also on the wristbands that it replaced, or of all."""
    cards = holdings.views.cards
    adjustments: Iterable[SignedAdjustment]
    if wristband:
        accounts = inherited_accounts(cards, find_wristband(wristband, cards.known_cards()))
        adjustments = [signed for account in accounts for signed in account.adjustments]
    else:
        adjustments = cards.adjustments()
    expiries = [signed.body for signed in adjustments if signed.body.reason is Reason.EXPIRY]
    money = event_config(holdings.views).currency.format
    total_minor = -sum(expiry.wristband_minor for expiry in expiries)
    spent_minor = sum(spent_expired_minor(cards.account(expiry.card)) for expiry in expiries)
    notes = [f"This restores {money(total_minor - spent_minor)} to guests."]
    if spent_minor:
        notes.append(f"Another {money(spent_minor)} pays for debits that were posted after the expiry.")
    cancellations = [expiry.cancelled() for expiry in expiries]
    unattributed = None if wristband else holdings.views.unattributed.draft(None, 0, unix_ms())
    if unattributed is not None:
        notes.append("It also restores the debt to unknown guests of lost tills.")
    return replace(make_plan(holdings.views, cancellations, notes=notes), unattributed=unattributed)
