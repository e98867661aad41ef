"""The end of a guest's statement (:mod:`.views.wristbands.terms`): what a run pays, what it holds back, and why."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple

from mesh.messages import _
from mesh.office.approvals import find_open_approvals, may_be_paid_out
from mesh.office.lost_till_money import find_unpaid_credits
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.doubted_claims import find_possible_doubles, find_possible_thefts
from mesh.office.payouts.payee import find_fault
from mesh.office.payouts.selection import ClaimStatus, Decision, StoredClaim
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.missing_taps import ReadEntry
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.stale_adjustments import stale_adjustments
from mesh.payments.views.payable import HOLD_TEXTS, Hold, Payable, assess_payable
from mesh.payments.views.plain_balances import PlainBalances
from mesh.payments.views.tickets.duplicates import all_duplicates, duplicates_on, holders_of
from mesh.payments.views.unfinished_top_ups import unfinished_top_ups
from mesh.payments.views.wristbands.above_cap import charged_cash_minor
from mesh.payments.views.wristbands.adjustments import expired_minor
from mesh.payments.views.wristbands.carry import inherited_accounts
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import (
    current_replacements,
    paid_again,
    previous_wristbands,
    with_predecessors,
)
from mesh.payments.views.wristbands.terms import Term, Terms, deduct
from mesh.payments.views.wristbands.untrusted_reissues import accepted_reissues
from mesh.shell.system.clock import unix_ms


class ClaimHold(StrEnum):
    """A reason to hold back a claim, whatever the state of its account."""

    COMPETING = "competing_claims"
    UNKNOWN_WRISTBAND = "unknown_wristband"
    REPLACED_WRISTBAND = "replaced_wristband"
    LOST_WRISTBAND = "lost_wristband"
    MISSING_REGISTER = "missing_register"
    POSSIBLE_REPLACEMENT = "possible_replacement"
    UNCOUNTED_CREDIT = "uncounted_credit"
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


type Reason = Hold | ClaimHold
REASON_TEXTS: Final[dict[Reason, str]] = {
    **{hold: HOLD_TEXTS[hold] for hold in Hold},
    ClaimHold.COMPETING: _("there are competing claims"),
    ClaimHold.UNKNOWN_WRISTBAND: _("the office has no taps of this wristband"),
    ClaimHold.REPLACED_WRISTBAND: _("the wristband was replaced, so a claim may be a finder's"),
    ClaimHold.LOST_WRISTBAND: _("the wristband was reported lost, so a claim may be a finder's"),
    ClaimHold.MISSING_REGISTER: _("a register is missing, so a claim on the guest page may be a thief's"),
    ClaimHold.POSSIBLE_REPLACEMENT: _("a lost till may have replaced a wristband, so this balance may exist twice"),
    ClaimHold.UNCOUNTED_CREDIT: _("a lost till's credit may repeat money that the guest already had"),
    ClaimHold.RETURNED: _("the bank returned or dropped the transfer"),
    ClaimHold.UNDECIDED_CHARGE: _("this part of the balance was already spent with a previous wristband"),
    ClaimHold.OVERCHARGED: _(
        "a charge for a previous wristband has become too high, so the guest may be owed this too"
    ),
    ClaimHold.NETTED_PURCHASES: _(
        "a previous wristband's purchases may be a finder's, so the guest may be owed this too"
    ),
    ClaimHold.TICKET_OVERCHARGED: _("ticket credit that was charged has become valid, so the guest is owed this too"),
    ClaimHold.STALE_ADJUSTMENT: _("later entries have put an adjustment of this balance in doubt"),
    ClaimHold.REISSUED_AGAIN: _("an older till moved money here that the first replacement had already used"),
    ClaimHold.UNFINISHED_TOP_UP: _("a top-up or refund was interrupted, and the guest may be owed this amount too"),
    ClaimHold.CHARGED_CASH: _("a previous wristband was paid this in cash, perhaps to a finder"),
    ClaimHold.REJECTED_CREDIT: _("a stolen key could have made this credit, so it was rejected"),
    ClaimHold.EXPIRED: _("this amount expired before it was claimed"),
    ClaimHold.NAME_NOT_LATIN: _("a SEPA transfer needs the holder's name in Latin letters"),
    ClaimHold.INVALID_ACCOUNT: _("the account number is not valid"),
    ClaimHold.ABOVE_LIMIT: _("the balance alone is above the limit for a run"),
    ClaimHold.WITHDRAWN: _("the claim was corrected or rejected, or an earlier transfer was returned"),
}
BEYOND_BALANCE: Final = frozenset(
    {
        ClaimHold.OVERCHARGED,
        ClaimHold.NETTED_PURCHASES,
        ClaimHold.TICKET_OVERCHARGED,
        ClaimHold.UNFINISHED_TOP_UP,
        ClaimHold.CHARGED_CASH,
        ClaimHold.REJECTED_CREDIT,
        ClaimHold.EXPIRED,
    }
)
"""These concern a further amount, and do not stop the balance from being paid."""


@dataclass(frozen=True, slots=True)
class HeldBack:
    wristband: bytes
    amount_minor: int
    reasons: tuple[Reason, ...]
    may_be_paid_out: bool = False
    """True if a written-off till has reserved it, so that only the organiser's choice ends that hold."""


class Outcome(StrEnum):
    """What a run without limits does with a wristband."""

    DUE = "due"
    ON_HOLD = "on_hold"
    NEEDS_CLAIM = "needs_claim"
    NOTHING_DUE = "nothing_due"


class GuestStatement(NamedTuple):
    payable: Payable
    claim: Claim | None
    hold: HeldBack | None
    """What stops the whole payment. Its amount includes what is unclaimed or has expired on replacements."""
    further: list[HeldBack]
    """Amounts outside the payable balance that the guest may be owed too. They are listed, and stop no payment."""

    @property
    def outcome(self) -> Outcome:
        if self.hold is not None:
            return Outcome.ON_HOLD
        if not self.payable.amount_minor:
            return Outcome.NOTHING_DUE
        return Outcome.NEEDS_CLAIM if self.claim is None else Outcome.DUE

    @property
    def terms(self) -> Terms:
        """All terms, from the posted balance on. Their sum is what a run pays now."""
        match self.outcome:
            case Outcome.ON_HOLD:
                return deduct(self.payable.terms, Term.ON_HOLD, self.payable.amount_minor)
            case Outcome.NEEDS_CLAIM:
                return deduct(self.payable.terms, Term.NEEDS_CLAIM, self.payable.amount_minor)
            case _:
                return self.payable.terms


class HoldFinder:
    """Completes guests' statements. What needs a search of the whole event is read once.

    `claimed` is the result of `current_claims`. A caller that wants a single statement names its wristband as `only`,
    which saves reading the entries of all others.
    """

    def __init__(
        self,
        holdings: Holdings,
        read_entry: ReadEntry,
        claimed: Mapping[bytes, tuple[StoredClaim, ClaimStatus]],
        only: bytes | None = None,
    ) -> None:
        views = holdings.views
        self._cards = views.cards
        self._holdings = holdings
        self._views = views
        self._read_entry = read_entry
        self._plain = PlainBalances(views) if only is None else None
        self._claimed = claimed
        claims = {wristband: stored for wristband, (stored, _status) in claimed.items()}
        unpaid = find_unpaid_credits(holdings, None if only is None else [only])
        self._doubted = {
            ClaimHold.UNCOUNTED_CREDIT: {posted.card for posted in (*unpaid.uncounted, *unpaid.lacking)},
            ClaimHold.MISSING_REGISTER: set(find_possible_thefts(holdings, claims, unix_ms())),
            ClaimHold.POSSIBLE_REPLACEMENT: set(find_possible_doubles(holdings, claims)),
        }
        wanted = None if only is None else set(with_predecessors(views.cards, only))
        self._unfinished_minor = Counter[bytes]()
        for top_up in unfinished_top_ups(views, only=wanted):
            self._unfinished_minor[top_up.tap.card] += top_up.tap.amount_minor
        self._rejected_minor = Counter[bytes]()
        for taps, posted in find_decided(holdings, only=wanted):
            if taps.suspects:
                self._rejected_minor[posted.card] += taps.draft.wristband_minor - posted.wristband_minor
        stale = stale_adjustments(views, holdings.batches, views.tickets, wanted)
        self._with_stale_adjustment = {adjustment.body.card for adjustment in stale}
        self._ticket_overcharged_minor = Counter[bytes]()
        for duplicate in all_duplicates(views.tickets) if wanted is None else duplicates_on(views.tickets, wanted):
            is_overcharged = duplicate.open_minor < 0
            if is_overcharged:
                current_wristband = holders_of(views.cards, duplicate.load.body.card)[-1]
                self._ticket_overcharged_minor[current_wristband] += duplicate.refundable_minor

    def statement(self, wristband: bytes, *, allow_missing_taps: bool = False) -> GuestStatement:
        """Decide one wristband's payment: its whole payable balance, or nothing."""
        plain = None if self._plain is None else self._plain.payable(wristband)
        payable = plain or self._assess(wristband).without_excess_return()
        previous = previous_wristbands(self._cards, wristband)
        # The account's holds (spec/money.md, "What is payable") come before those of the claim.
        reasons: list[Reason] = list(payable.holds)
        if allow_missing_taps and Hold.MISSING_TAPS in reasons:
            reasons.remove(Hold.MISSING_TAPS)
        stored, status = self._claimed.get(wristband, (None, None))
        moved_minor = 0 if stored is None or plain else self._moved_minor(wristband)
        if status is ClaimStatus.COMPETING:
            reasons.append(ClaimHold.COMPETING)
        if not self._cards.is_known(wristband):
            reasons.append(ClaimHold.UNKNOWN_WRISTBAND)
        if status is ClaimStatus.RETURNED:
            if payable.amount_minor or moved_minor:
                reasons.append(ClaimHold.RETURNED)
        elif stored is None:
            reasons += self._holds_of_future_claim(payable)
        elif self._is_replaced(payable):
            # Whoever found a lost wristband has its code, and must not get the money that reaches its account later.
            is_vouched_for = stored.decision is Decision.CHOSEN
            if not is_vouched_for or (moved_minor and not payable.amount_minor):
                reasons.append(ClaimHold.REPLACED_WRISTBAND)
        elif payable.amount_minor and awaits_owner(self._views, stored):
            reasons.append(ClaimHold.LOST_WRISTBAND)
        if any(card in self._with_stale_adjustment for card in (wristband, *previous)):
            reasons.append(ClaimHold.STALE_ADJUSTMENT)
        if any(new in paid_again(self._cards, old) for old, (new, _replaced) in previous.items()):
            reasons.append(ClaimHold.REISSUED_AGAIN)
        if stored is not None:
            reasons += payee_holds(stored.claim)
            if payable.amount_minor and stored.decision is not Decision.CHOSEN:
                reasons += (reason for reason, wristbands in self._doubted.items() if wristband in wristbands)

        hold = None
        if reasons and not _is_paid_in_full(payable):
            hold = HeldBack(wristband, payable.amount_minor + moved_minor, tuple(reasons), self._may_be_paid(wristband))
        # What a previous wristband leaves open is listed only under the guest's current one.
        previous_accounts = [] if payable.is_replaced else [old.replaced for old in previous.values()]
        claim = None if stored is None else stored.claim
        return GuestStatement(payable, claim, hold, self._further_amounts(payable, previous_accounts))

    def _assess(self, wristband: bytes) -> Payable:
        return assess_payable(self._views, wristband, self._read_entry)

    def _is_replaced(self, payable: Payable) -> bool:
        """An untrusted reissue counts here once a manager has accepted it."""
        cards, card = self._cards, payable.card
        return payable.is_replaced or (cards.may_be_adjusted(card) and bool(accepted_reissues(cards.account(card))))

    def _may_be_paid(self, wristband: bytes) -> bool:
        found = find_open_approvals(self._views, only=[wristband])
        return any(may_be_paid_out(self._holdings, reserved) for reserved in found)

    def _moved_minor(self, wristband: bytes) -> int:
        """Return what is unclaimed or has expired on the wristband's replacements."""
        unclaimed = (new for new in current_replacements(self._cards, wristband) if new not in self._claimed)
        return sum(self._assess(new).amount_minor + expired_minor(self._cards.account(new)) for new in unclaimed)

    def _holds_of_future_claim(self, payable: Payable) -> tuple[ClaimHold, ...]:
        """Return what would hold back any new claim, so that no statement promises that claiming is enough."""
        if not payable.amount_minor:
            return ()
        if self._is_replaced(payable):
            return (ClaimHold.REPLACED_WRISTBAND,)
        if self._views.blocks.was_reported(payable.card, self._cards):
            return (ClaimHold.LOST_WRISTBAND,)
        return ()

    def _further_amounts(self, payable: Payable, previous: Sequence[ReplacedAccount]) -> list[HeldBack]:
        """List what waits for a manager. The first three amounts come from replacements (spec/money.md, "Charges")."""
        wristband = payable.card
        overcharged_minor = sum(account.overcharged_minor for account in previous)
        # A credit that arrives after a charge makes the same money both overcharged and netted. List it once.
        netted_minor = sum(max(0, account.undecided_netted_minor - account.overcharged_minor) for account in previous)
        is_adjusted = any(map(self._cards.may_be_adjusted, with_predecessors(self._cards, wristband)))
        amounts: dict[Reason, int] = {
            ClaimHold.UNDECIDED_CHARGE: payable.held_back_minor,
            ClaimHold.OVERCHARGED: overcharged_minor,
            ClaimHold.NETTED_PURCHASES: netted_minor,
            ClaimHold.TICKET_OVERCHARGED: self._ticket_overcharged_minor[wristband],
            ClaimHold.UNFINISHED_TOP_UP: self._unfinished_minor[wristband],
            ClaimHold.CHARGED_CASH: sum(charged_cash_minor(self._cards, account.card) for account in previous),
            ClaimHold.REJECTED_CREDIT: self._unspent_rejected_minor(wristband) if is_adjusted else 0,
            ClaimHold.EXPIRED: self._unspent_expiry_minor(wristband) if is_adjusted else 0,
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


def _is_paid_in_full(payable: Payable) -> bool:
    return not payable.amount_minor and any(payout.debit_minor for payout in payable.payouts)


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
