"""Why a payout run holds back a claim, and what a guest may be owed beyond the payable balance."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from mesh.office.payouts.claim import Claim
from mesh.office.payouts.payee import find_fault
from mesh.office.payouts.selection import ClaimStatus, Decision, StoredClaim
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.missing_taps import ReadEntry
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.stale_adjustments import stale_adjustments
from mesh.payments.views.payable import HOLD_TEXTS, Hold, Payable, assess_payable
from mesh.payments.views.tickets.duplicates import all_duplicates, holders_of
from mesh.payments.views.unfinished_top_ups import unfinished_top_ups
from mesh.payments.views.wristbands.adjustments import expired_minor
from mesh.payments.views.wristbands.carry import inherited_accounts
from mesh.payments.views.wristbands.late_cash import charged_cash_minor
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import (
    current_replacements,
    paid_again,
    previous_wristbands,
    with_predecessors,
)


class ClaimHold(StrEnum):
    """A reason to hold back a claim, whatever the state of its account."""

    COMPETING = "competing_claims"
    UNKNOWN_WRISTBAND = "unknown_wristband"
    REPLACED_WRISTBAND = "replaced_wristband"
    LOST_WRISTBAND = "lost_wristband"
    RETURNED = "returned"
    UNDECIDED_CHARGE = "undecided_charge"
    OVERCHARGED = "overcharged"
    NETTED_PURCHASES = "netted_purchases"
    TICKET_OVERCHARGED = "ticket_overcharged"
    STALE_ADJUSTMENT = "stale_adjustment"
    REISSUED_AGAIN = "reissued_again"
    UNFINISHED_TOP_UP = "unfinished_top_up"
    CHARGED_CASH = "charged_cash"
    REJECTED_CREDIT = "rejected_credit"
    EXPIRED = "expired"
    NAME_NOT_LATIN = "name_not_latin"
    INVALID_ACCOUNT = "invalid_account"
    ABOVE_LIMIT = "above_limit"
    WITHDRAWN = "claim_ended"
    """Only for a signed payout."""


Reason: TypeAlias = Hold | ClaimHold
REASON_TEXTS: Final[dict[Reason, str]] = {
    **{hold: HOLD_TEXTS[hold] for hold in Hold},
    ClaimHold.COMPETING: "there are competing claims",
    ClaimHold.UNKNOWN_WRISTBAND: "the office has no taps of this wristband",
    ClaimHold.REPLACED_WRISTBAND: "the wristband was replaced, so a finder may have made the claim",
    ClaimHold.LOST_WRISTBAND: "the wristband was reported lost, so a finder may have made the claim",
    ClaimHold.RETURNED: "the bank returned or dropped the transfer",
    ClaimHold.UNDECIDED_CHARGE: "this part of the balance was already spent with a previous wristband",
    ClaimHold.OVERCHARGED: "a charge for a previous wristband has become too high, so the guest may be owed this too",
    ClaimHold.NETTED_PURCHASES: "a previous wristband's purchases may be a finder's, so the guest may be owed this too",
    ClaimHold.TICKET_OVERCHARGED: "ticket credit that was charged has become valid, so the guest is owed this too",
    ClaimHold.STALE_ADJUSTMENT: "later entries have put an adjustment of this balance in doubt",
    ClaimHold.REISSUED_AGAIN: "an older till moved money here that the first replacement had already used",
    ClaimHold.UNFINISHED_TOP_UP: "a top-up or refund was interrupted, and the guest may be owed this amount too",
    ClaimHold.CHARGED_CASH: "a previous wristband was paid this in cash, perhaps to a finder",
    ClaimHold.REJECTED_CREDIT: "a stolen key could have made this credit, so it was rejected",
    ClaimHold.EXPIRED: "this amount expired before it was claimed",
    ClaimHold.NAME_NOT_LATIN: "a SEPA transfer needs the holder's name in Latin letters",
    ClaimHold.INVALID_ACCOUNT: "the account number is not valid",
    ClaimHold.ABOVE_LIMIT: "the balance alone is above the limit for a run",
    ClaimHold.WITHDRAWN: "the claim was corrected or rejected, or an earlier transfer was returned",
}


@dataclass(frozen=True, slots=True)
class HeldBack:
    wristband: bytes
    amount_minor: int
    reasons: tuple[Reason, ...]


class Holds(NamedTuple):
    reasons: tuple[Reason, ...]
    """Each of these stops the whole payment."""
    further: list[HeldBack]
    """Amounts outside the payable balance that the guest may be owed too. They are listed, and stop no payment."""
    moved_minor: int
    """What is unclaimed or has expired on the wristband's replacements."""


class HoldFinder:
    """Finds the holds of claimed wristbands. What needs a search of the whole event is read once."""

    def __init__(self, holdings: Holdings, read_entry: ReadEntry, claimed: Container[bytes]) -> None:
        views = holdings.views
        self._cards = views.cards
        self._views = views
        self._assess = partial(assess_payable, views, read_entry=read_entry)
        self._claimed = claimed
        self._known = views.cards.known_cards()
        self._unfinished_minor = Counter[bytes]()
        for top_up in unfinished_top_ups(views):
            self._unfinished_minor[top_up.tap.card] += top_up.tap.amount_minor
        self._rejected_minor = Counter[bytes]()
        for taps, posted in find_decided(views, read_entry):
            if taps.suspects:
                self._rejected_minor[posted.card] += taps.draft.wristband_minor - posted.wristband_minor
        stale = stale_adjustments(views, holdings.batches, views.tickets)
        self._with_stale_adjustment = {adjustment.body.card for adjustment in stale}
        self._ticket_overcharged_minor = Counter[bytes]()
        for duplicate in all_duplicates(views.tickets):
            is_overcharged = duplicate.open_minor < 0
            if is_overcharged:
                current_wristband = holders_of(views.cards, duplicate.load.body.card)[-1]
                self._ticket_overcharged_minor[current_wristband] += duplicate.refundable_minor

    def find(self, stored: StoredClaim, status: ClaimStatus, payable: Payable, *, allow_missing_taps: bool) -> Holds:
        """Return the account's holds (spec/money.md, "What is payable"), followed by those of the claim."""
        wristband = stored.claim.wristband
        previous = previous_wristbands(self._cards, wristband)
        reasons: list[Reason] = list(payable.holds)
        if allow_missing_taps and Hold.MISSING_TAPS in reasons:
            reasons.remove(Hold.MISSING_TAPS)
        if status is ClaimStatus.COMPETING:
            reasons.append(ClaimHold.COMPETING)
        if wristband not in self._known:
            reasons.append(ClaimHold.UNKNOWN_WRISTBAND)
        unclaimed = (new for new in current_replacements(self._cards, wristband) if new not in self._claimed)
        moved_minor = sum(self._assess(new).amount_minor + expired_minor(self._cards.account(new)) for new in unclaimed)
        if status is ClaimStatus.RETURNED:
            if payable.amount_minor or moved_minor:
                reasons.append(ClaimHold.RETURNED)
        elif payable.is_replaced:
            # Whoever found a lost wristband has its code, and must not get the money that reaches its account later.
            is_vouched_for = stored.decision is Decision.CHOSEN
            if not is_vouched_for or (moved_minor and not payable.amount_minor):
                reasons.append(ClaimHold.REPLACED_WRISTBAND)
        elif payable.amount_minor and awaits_owner(self._views, stored):
            reasons.append(ClaimHold.LOST_WRISTBAND)
        if any(card in self._with_stale_adjustment for card in (wristband, *previous)):
            reasons.append(ClaimHold.STALE_ADJUSTMENT)
        if any(new in paid_again(self._cards, old) for old, (new, _) in previous.items()):
            reasons.append(ClaimHold.REISSUED_AGAIN)
        reasons += payee_holds(stored.claim)

        # What a previous wristband leaves open is listed only under the guest's current one.
        previous_accounts = [] if payable.is_replaced else [account for _, account in previous.values()]
        return Holds(tuple(reasons), self._further_amounts(payable, previous_accounts), moved_minor)

    def _further_amounts(self, payable: Payable, previous: Sequence[ReplacedAccount]) -> list[HeldBack]:
        """List what waits for a manager. The first three amounts come from replacements (spec/money.md, "Charges")."""
        wristband = payable.card
        overcharged_minor = sum(account.overcharged_minor for account in previous)
        # A credit that arrives after a charge makes the same money both overcharged and netted. List it once.
        netted_minor = sum(max(0, account.undecided_netted_minor - account.overcharged_minor) for account in previous)
        amounts: dict[Reason, int] = {
            ClaimHold.UNDECIDED_CHARGE: payable.held_back_minor,
            ClaimHold.OVERCHARGED: overcharged_minor,
            ClaimHold.NETTED_PURCHASES: netted_minor,
            ClaimHold.TICKET_OVERCHARGED: self._ticket_overcharged_minor[wristband],
            ClaimHold.UNFINISHED_TOP_UP: self._unfinished_minor[wristband],
            ClaimHold.CHARGED_CASH: sum(charged_cash_minor(self._cards, account.card) for account in previous),
            ClaimHold.REJECTED_CREDIT: self._unspent_rejected_minor(wristband),
            ClaimHold.EXPIRED: self._unspent_expiry_minor(wristband),
            Hold.EXCESS_RETURN: payable.excess_return_minor,
        }
        return [HeldBack(wristband, amount_minor, (hold,)) for hold, amount_minor in amounts.items() if amount_minor]

    def _unspent_rejected_minor(self, wristband: bytes) -> int:
        """Return what the guest would gain if the rejected taps were real."""
        cards = with_predecessors(self._cards, wristband) if self._rejected_minor else ()
        gains = (self._rejected_minor[card] + min(0, self._cards.account(card).balance_minor) for card in cards)
        return max(0, sum(gains))

    def _unspent_expiry_minor(self, wristband: bytes) -> int:
        """Return what expired on the guest's wristbands, less the overdrafts that it would have to cover first."""
        accounts = inherited_accounts(self._cards, wristband)
        expiry_minor = sum(expired_minor(account) for account in accounts)
        overdraft_minor = sum(max(0, -account.balance_minor) for account in accounts)
        return max(0, expiry_minor - overdraft_minor)


def awaits_owner(views: DeviceViews, stored: StoredClaim) -> bool:
    """A finder keeps the code after handing a wristband in, so lifting its block confirms no claim."""
    return views.blocks.was_reported(stored.claim.wristband, views.cards) and stored.decision is not Decision.CHOSEN


def payee_holds(claim: Claim) -> tuple[ClaimHold, ...]:
    """Check the bank details. The form and the import do so too, but an earlier version may have stored these."""
    if claim.payee is None:
        return ()
    fault = find_fault(claim.payee)
    if fault is None:
        return ()
    return (ClaimHold.NAME_NOT_LATIN if fault.field == "name" else ClaimHold.INVALID_ACCOUNT,)
