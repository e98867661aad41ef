"""How much of an account a bank payout may pay now, and why it is held back (spec/money.md, "What is payable")."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from mesh.core.kinds import Operation
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.messages import _
from mesh.payments.entries.bank_payout import BankPayout, PayoutMethod
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.missing_taps import ReadEntry, wristband_source
from mesh.payments.views.tickets.duplicates import held_duplicates
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.allowance import crew_allowance_minor
from mesh.payments.views.wristbands.caps import TillCap
from mesh.payments.views.wristbands.case_status import find_resolution
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout, has_rivals, in_doubt_minor, rivals_of
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import assess_replaced, with_predecessors
from mesh.payments.views.wristbands.statement import AccountStatement, wristband_statement
from mesh.payments.views.wristbands.terms import Term, Terms, balance_terms, deduct, deducted_minor
from mesh.values import replace


class Hold(StrEnum):
    """A reason not to pay an account now."""

    BLOCKED = "blocked"
    DOUBLE_REISSUE = "double_reissue"
    MISSING_TAPS = "missing_taps"
    """The only reason that a manager may override. The amount allows for what the wristband's records show."""
    RESERVED = "reserved"
    DUPLICATE_CREDIT = "duplicate_credit"
    EXCESS_RETURN = "excess_return"
    """A run holds back only those deposits."""
    RIVAL_PAYOUT = "rival_payout"
    PAYOUT_IN_DOUBT = "payout_in_doubt"
    OVERDRAWN = "overdrawn"
    """Only for a signed payout: its account no longer covers it."""


HOLD_TEXTS: Final[dict[Hold, str]] = {
    Hold.BLOCKED: _("the wristband is blocked by an open case"),
    Hold.DOUBLE_REISSUE: _("the balance comes from a wristband that was replaced twice"),
    Hold.MISSING_TAPS: _("some of the wristband's taps have not arrived"),
    Hold.RESERVED: _("money is reserved for an unfinished order, such as a cash payout"),
    Hold.DUPLICATE_CREDIT: _("the balance includes a ticket's credit that was loaded twice or cancelled"),
    Hold.EXCESS_RETURN: _("the balance includes a deposit from a reader that exceeded its cap on returns"),
    Hold.RIVAL_PAYOUT: _("another run pays the same balance"),
    Hold.PAYOUT_IN_DOUBT: _("a payout signed by a revoked or untrusted manager may already have paid the balance"),
    Hold.OVERDRAWN: _("the balance has fallen since the payout was signed"),
}


@dataclass(frozen=True, slots=True)
class Payable:
    card: bytes
    terms: Terms
    holds: tuple[Hold, ...]
    payouts: tuple[SignedPayout, ...]
    is_replaced: bool
    excess_return_minor: int = 0
    """The deposits that `Hold.EXCESS_RETURN` is about, as far as the balance has them."""

    @property
    def amount_minor(self) -> int:
        """What a payout would pay, if nothing holds it back. 0 for an unknown wristband."""
        return sum(self.terms.values())

    @property
    def held_back_minor(self) -> int:
        """A further amount, which waits for a decision about a previous wristband."""
        return deducted_minor(self.terms, Term.UNDECIDED_CHARGE)

    @property
    def crew_allowance_minor(self) -> int:
        """The rest of the balance, which is never paid out."""
        return deducted_minor(self.terms, Term.CREW_ALLOWANCE)

    def without_excess_return(self) -> Payable:
        """Turn that hold into a deduction, so that a run pays the rest."""
        if Hold.EXCESS_RETURN not in self.holds:
            return self
        holds = tuple(hold for hold in self.holds if hold is not Hold.EXCESS_RETURN)
        return replace(self, terms=deduct(self.terms, Term.EXCESS_RETURN, self.excess_return_minor), holds=holds)

    def draft(self, run: bytes, claim: bytes, method: PayoutMethod, payee: bytes) -> BankPayout:
        """Return the body that pays `amount_minor`, which must not be 0."""
        earlier = tuple(payout.id for payout in self.payouts if not payout.is_reversed)
        return BankPayout(
            run=run,
            claim=claim,
            card=self.card,
            amount_minor=self.amount_minor,
            method=method,
            payee=payee,
            earlier=earlier,
        )


def assess_payable(views: DeviceViews, card: bytes, read_entry: ReadEntry) -> Payable:
    """Return what a reissue would move, less any crew allowance and what was already paid out for the same money.

    `read_entry` is called only at gaps and reissues, which most wristbands do not have.
    """
    return _assess(views, card, wristband_statement(wristband_source(views, read_entry), card))


def _assess(views: DeviceViews, card: bytes, statement: AccountStatement) -> Payable:
    cards = views.cards
    account = cards.account(card)
    guest_accounts = [account, *cards.predecessors(card)]
    awaits_charge = statement.owed_minor > 0 and _has_undecided_charge(views, card)
    excess_minor = excess_return_minor(views, card)
    reasons = {
        Hold.BLOCKED: _has_open_case(account) or awaits_charge,
        Hold.DOUBLE_REISSUE: bool(cards.duplicate_reissues(card)),
        Hold.MISSING_TAPS: statement.has_gaps,
        Hold.RESERVED: bool(views.approvals.open(card)),
        Hold.DUPLICATE_CREDIT: bool(held_duplicates(views.tickets, card)),
        Hold.EXCESS_RETURN: excess_minor > 0,
        Hold.RIVAL_PAYOUT: has_rivals(account.payouts),
        Hold.PAYOUT_IN_DOUBT: any(in_doubt_minor(member.payouts) for member in guest_accounts),
    }
    terms = balance_terms(statement)
    total_minor = sum(terms.values())
    amount_minor = min(total_minor, AMOUNT_MINOR_MAX)  # An entry cannot state more.
    return Payable(
        card=card,
        terms=deduct(terms, Term.ABOVE_MAXIMUM, total_minor - amount_minor),
        holds=tuple(hold for hold, applies in reasons.items() if applies),
        payouts=account.payouts,
        is_replaced=bool(outgoing_reissues(account)),
        excess_return_minor=min(amount_minor, excess_minor),
    )


def release_holds(views: DeviceViews, payout: SignedPayout, read_entry: ReadEntry) -> tuple[Hold, ...]:
    """Return the reasons to cancel a pending payout instead of releasing it, given what has arrived since."""
    card = payout.body.card
    account = views.cards.account(card)
    statement = wristband_statement(wristband_source(views, read_entry), card)
    # Missing taps matter now only if they overdraw the account, and rivals only if they are this payout's.
    holds = set(_assess(views, card, statement).holds) - {Hold.MISSING_TAPS, Hold.RIVAL_PAYOUT}
    # The pending payout is debited already. What remains must cover previous wristbands' debts, and any allowance.
    available_minor = statement.available_minor - _passed_on_minor(account)
    deductions_minor = statement.paid_before_minor + statement.undecided_minor + crew_allowance_minor(views.cards, card)
    if available_minor - deductions_minor >= excess_return_minor(views, card):
        holds.discard(Hold.EXCESS_RETURN)
    if rivals_of(payout, account.payouts):
        holds.add(Hold.RIVAL_PAYOUT)
    elif available_minor < deductions_minor:
        holds.add(Hold.OVERDRAWN)
    return tuple(hold for hold in Hold if hold in holds)


def _passed_on_minor(account: WristbandAccount) -> int:
    """Return the overdraft that was carried over to a replacement, which may have spent that money."""
    return sum(max(0, carried.amount_minor) for carried in account.carried if carried.is_outgoing)


def released_rivals(views: DeviceViews, payout: SignedPayout) -> list[SignedPayout]:
    """Return the rivals of a payout that may have reached a bank. While there is one, its file must not be written."""
    rivals = rivals_of(payout, views.cards.payouts.others(payout))
    return [rival for rival in rivals if rival.state is not PayoutState.PENDING]


def _has_open_case(account: WristbandAccount) -> bool:
    """A resolved case may leave the wristband blocked, but it has settled how much the guest is owed."""
    return any(find_resolution(account, conflict).resolution is None for conflict in blocking_conflicts(account))


def _has_undecided_charge(views: DeviceViews, card: bytes) -> bool:
    replaced = assess_replaced(views.cards, card)
    return replaced is not None and replaced.needs_decision


def excess_return_minor(views: DeviceViews, card: bytes) -> int:
    """Sum the deposits that readers above their cap have returned to this wristband, and to those that it replaced.

    Such returns stay valid, because a lowered cap must not take money from guests. But they are not paid out, in cash
    or by bank, until a manager has raised the cap, or has revoked the reader and so chosen which of its taps count.
    """
    cards = views.cards
    taps = (txn for member in with_predecessors(cards, card) for txn in cards.account(member).counted)
    returns = [txn for txn in taps if txn.operation == Operation.DEPOSIT_RETURN]
    above_cap = {log_id for log_id in set(map(cards.log_id, returns)) if exceeds_return_cap(views, log_id)}
    return sum(txn.amount_minor for txn in returns if cards.log_id(txn) in above_cap)


def exceeds_return_cap(views: DeviceViews, log_id: bytes) -> bool:
    """Return True if this log's reader has returned more deposits than it may, and is not revoked."""
    config = views.venue.document()
    if config is None or views.trust.is_revoked(log_id):
        return False
    periods = views.cash.signed([log_id], config.limits.period).values()
    return any(TillCap.BAR_RETURNS in totals.over(config.caps) for totals in periods)
