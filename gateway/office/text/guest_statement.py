"""A guest's statement (:mod:`.views.wristbands.terms`) as JSON, and its wording for the terminal and the pages."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.office.text.cases_json import Fields
from gateway.office.text.payouts import remedy_for
from mesh.messages import _, capitalise, sentences, with_full_stop
from mesh.office.closing.outcome import OPEN
from mesh.office.closing.outcome import Outcome as ClosingRow
from mesh.office.payouts.holds import BEYOND_BALANCE, REASON_TEXTS, ClaimHold, HeldBack, Outcome, Reason
from mesh.office.payouts.planning import guest_statement
from mesh.office.payouts.selection import StoredClaim
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP
from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.formatting.table import format_table
from mesh.payments.remedies import advise
from mesh.payments.views.adjusting.search import find_decided
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings, has_ledger
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.answers import unreimbursed_clones
from mesh.payments.views.wristbands.movement_text import ACTIVITY_LABELS
from mesh.payments.views.wristbands.payouts import PayoutState
from mesh.payments.views.wristbands.replacements import current_replacements, with_predecessors
from mesh.payments.views.wristbands.terms import Term

type _Money = Callable[[int], str]

_POSTED_LABELS: Final = {
    **{activity.name.lower(): label for activity, label in ACTIVITY_LABELS.items()},
    "top_up": _("Top-ups"),
    "purchase": _("Purchases"),
    "refund": _("Refunds, credits and returned deposits"),
    "moved_in": _("Moved from the previous wristband"),
    "bank_payout": _("Bank payouts and donations so far"),
}
_TERM_LABELS: Final[Mapping[str, str]] = {
    Term.POSTED: _("Posted balance"),
    Term.MISSING_TAPS: _("Taps that have not synced"),
    Term.PAYOUT_IN_DOUBT: _("Payout that may already have been made"),
    Term.INVALID_REPLACEMENT: _("Spent with an invalid replacement"),
    Term.REJECTED_REPLACEMENT: _("Left on a rejected replacement"),
    Term.OVERDRAFT: _("Overdraft, counted as zero"),
    Term.UNKNOWN_WRISTBAND: _("Not payable until a tap of this wristband has synced"),
    Term.PAID_BEFORE: _("Already paid out for the previous wristband"),
    Term.CREW_ALLOWANCE: _("Unspent crew allowance, which is not paid out"),
    Term.UNDECIDED_CHARGE: _("Held back until the previous wristband's case is resolved"),
    Term.ABOVE_MAXIMUM: _("Above the maximum for one payout"),
    Term.EXCESS_RETURN: _("Deposits returned above a register's cap"),
    Term.ON_HOLD: _("On hold"),
}

_AT_CLOSING: Final = _("The organiser settles this when closing the event.")
_AFTER_CASE: Final = _("A manager must resolve the case, at the latest when the event is closed.")
_AFTER_SYNC: Final = _("This ends when that register syncs, or when the organiser closes the event without it.")
_AFTER_BANK_CHECK: Final = _("The organiser must check which payouts the bank has made.")
_AFTER_CHOICE: Final = _("The organiser must confirm the owner, and choose their claim.")
_AFTER_FIRST_CLAIM: Final = _("There is no claim yet. Once there is one, the organiser must confirm the owner.")
_AFTER_NEW_CLAIM: Final = _("The guest must check their bank details, and claim again.")
_IF_NOT_PAID_OUT: Final = _(
    "That till is written off. The organiser must choose, under Resolve open items, whether it paid this out in cash."
)
_IF_APPROVED: Final = _("It is paid only if the organiser approves it.")
_NEXT_STEPS: Final[Mapping[Reason, str]] = {
    Hold.BLOCKED: _AFTER_CASE,
    Hold.DOUBLE_REISSUE: _AFTER_CASE,
    Hold.MISSING_TAPS: _AFTER_SYNC,
    Hold.RESERVED: _AFTER_SYNC,
    Hold.EXCESS_RETURN: _IF_APPROVED,
    Hold.RIVAL_PAYOUT: _AFTER_BANK_CHECK,
    Hold.PAYOUT_IN_DOUBT: _AFTER_BANK_CHECK,
    ClaimHold.COMPETING: _AFTER_CHOICE,
    ClaimHold.UNKNOWN_WRISTBAND: _AFTER_SYNC,
    ClaimHold.REPLACED_WRISTBAND: _AFTER_CHOICE,
    ClaimHold.LOST_WRISTBAND: _AFTER_CHOICE,
    ClaimHold.MISSING_REGISTER: _AFTER_CHOICE,
    ClaimHold.POSSIBLE_REPLACEMENT: _IF_APPROVED,
    ClaimHold.UNCOUNTED_CREDIT: _IF_APPROVED,
    ClaimHold.RETURNED: _AFTER_NEW_CLAIM,
    ClaimHold.UNDECIDED_CHARGE: _AFTER_CASE,
    ClaimHold.CHARGED_CASH: _IF_APPROVED,
    ClaimHold.REJECTED_CREDIT: _IF_APPROVED,
    ClaimHold.EXPIRED: _IF_APPROVED,
    ClaimHold.NAME_NOT_LATIN: _AFTER_NEW_CLAIM,
    ClaimHold.INVALID_ACCOUNT: _AFTER_NEW_CLAIM,
}
"""What staff who cannot lift a hold tell the guest. The closing has a standard outcome for every other reason."""
_REASONS: Final = {reason.value: reason for reason in REASON_TEXTS}


class TermRow(NamedTuple):
    label: str
    amount_minor: int
    is_sum: bool = False


class ReasonText(NamedTuple):
    cause: str
    next_step: str
    remedy: str
    """The organiser's version of `next_step`, with commands or buttons."""
    items: Sequence[ClosingRow]
    """The closing's rows that give the facts."""


class HoldText(NamedTuple):
    headline: str
    reasons: list[ReasonText]


class StatementText(NamedTuple):
    verdict: str
    remarks: str
    holds: list[HoldText]
    rows: list[TermRow]
    other_items: Sequence[ClosingRow] = ()
    """The closing's rows that are the reason for no hold of this wristband."""
    has_other_hold: bool = False
    """True if the payment is stopped for a reason that none of the closing's rows is about."""
    stays_on_hold: bool = False
    """True if the payment is stopped for a reason whose row the closing leaves open."""
    notes: Sequence[str] = ()
    """What the organiser has decided or postponed, if no term or hold shows it."""


def related_wristbands(holdings: Holdings, card: bytes) -> set[bytes]:
    """Return the wristbands whose claims :func:`payout_fields` needs."""
    return {card, *current_replacements(holdings.views.cards, card)}


def payout_fields(holdings: Holdings, card: bytes, claims: Iterable[StoredClaim] | None) -> Fields:
    """Describe what a run would do with a wristband now. `claims` is None if they are not known here."""
    statement = guest_statement(holdings, card, claims or ())
    guests_cards = list(with_predecessors(holdings.views.cards, card))
    return {
        "outcome": statement.outcome.value,
        "amount_minor": sum(statement.terms.values()),
        "terms": {term.value: amount_minor for term, amount_minor in statement.terms.items()},
        "hold": None if statement.hold is None else _hold_fields(statement.hold),
        "further_holds": [_hold_fields(held) for held in statement.further],
        "may_be_paid_out": statement.hold is not None and statement.hold.may_be_paid_out,
        "uncharged_minor": _uncharged_minor(holdings, guests_cards),
        "undecided_reimbursement_minor": sum(unreimbursed_clones(HeldCases(holdings), guests_cards).values()),
        "is_donation": statement.claim is not None and statement.claim.payee is None,
        "has_claim": statement.claim is not None,
        "knows_claims": claims is not None,
        "has_ledger": has_ledger(holdings.views),
        "has_event_ended": holdings.views.closes.last_night() is not None,
    }


def _uncharged_minor(holdings: Holdings, cards: Collection[bytes]) -> int:
    """Return what rejected taps took from the chip. They post nothing, so no row of the history has their amount."""
    decided = find_decided(holdings, only=cards)
    untrusted = (tap for card in cards for tap in holdings.views.cards.account(card).uncounted)
    reissues = {tap.written for tap in untrusted if tap.operation == MOVED_AWAY}  # These spend nothing.
    return sum(
        max(0, min(0, posted.wristband_minor) - taps.draft.wristband_minor)
        for taps, posted in decided
        if posted.gap != UNFINISHED_TOP_UP and posted.subject not in reissues
    )


def _hold_fields(held: HeldBack) -> Fields:
    return {"amount_minor": held.amount_minor, "reasons": [reason.value for reason in held.reasons]}


def word_statement(history: Fields, money: _Money, items: Sequence[ClosingRow] = ()) -> StatementText:
    """Word the document of `tapmesh cases history`. A ledger's has no `payout`.

    Each of the closing's `items` is listed once, with the first reason that it explains.
    """
    payout = history.get("payout")
    if payout is None:
        amount_minor = sum(history["terms"].values())
        verdict = f"A payout run would pay at most {money(amount_minor)}."
        remarks = "The ledger knows no claims and few holds, so run this at the office for the exact amount."
        rows = [*_term_rows(history, history["terms"]), TermRow("Payable at most", amount_minor, is_sum=True)]
        holds = []
        if undecided_minor := -history["terms"].get(Term.UNDECIDED_CHARGE, 0):
            holds.append(_word_hold(undecided_minor, [ClaimHold.UNDECIDED_CHARGE], money, {}, {}))
        return StatementText(verdict, remarks, holds, rows)

    terms = dict(payout["terms"])
    # Before a claim, the useful figure is what claiming would bring.
    unclaimed_minor = -terms.pop(Term.NEEDS_CLAIM, 0)
    total = _("Payable with a valid claim") if unclaimed_minor else _("The next run pays")
    rows = [*_term_rows(history, terms), TermRow(total, sum(terms.values()), is_sum=True)]
    remarks = sentences(*_remarks(history, payout, money))
    all_holds = [hold for hold in (payout["hold"], *payout["further_holds"]) if hold]
    reasons = [reason for hold in all_holds for reason in hold["reasons"]]
    by_reason = defaultdict[str | None, list[ClosingRow]](list)
    for item in items:
        by_reason[next((reason for reason in reasons if reason in item.explains), None)].append(item)
    holds = [_word_hold(hold["amount_minor"], hold["reasons"], money, by_reason, payout) for hold in all_holds]
    explained = {reason for item in items for reason in item.explains}
    left_open = {reason for item in items if item.chosen == OPEN for reason in item.explains}
    stopping = payout["hold"]["reasons"] if payout["hold"] else ()
    return StatementText(
        _verdict(payout, money),
        remarks,
        holds,
        rows,
        other_items=by_reason[None],
        has_other_hold=not explained.issuperset(stopping),
        stays_on_hold=not left_open.isdisjoint(stopping),
        notes=list(_notes(payout, money)),
    )


def _verdict(payout: Fields, money: _Money) -> str:
    match Outcome(payout["outcome"]):
        case Outcome.DUE if payout["is_donation"]:
            return _("The next payout run donates {amount}.").format(amount=money(payout["amount_minor"]))
        case Outcome.DUE:
            return _("The next payout run pays {amount}.").format(amount=money(payout["amount_minor"]))
        case Outcome.NEEDS_CLAIM:
            amount = money(-payout["terms"][Term.NEEDS_CLAIM])
            return _("With a valid claim, a payout run would pay {amount}.").format(amount=amount)
        case Outcome.NOTHING_DUE if not (payout["further_holds"] or payout["undecided_reimbursement_minor"]):
            return _("There is nothing left to pay out.")
        case _:
            return _("A payout run would pay nothing now.")


def _remarks(history: Fields, payout: Fields, money: _Money) -> Iterator[str]:
    """Say where earlier payouts stand, and what else the verdict depends on."""
    for earlier in history["payouts"]:
        amount = money(earlier["amount_minor"])
        state = PayoutState(earlier["state"])
        if state not in {PayoutState.PENDING, PayoutState.RELEASED}:
            continue
        if earlier["method"] == "donation":
            yield _("The guest has donated {amount}.").format(amount=amount)
        elif state is PayoutState.PENDING:
            yield _("{amount} is in a payout run that has not gone to the bank yet.").format(amount=amount)
        else:
            yield _("{amount} has been released to the bank.").format(amount=amount)
    has_money = sum(history["terms"].values()) > 0
    if not has_money:
        if "moved_out" in history["posted_terms"]:
            yield _("The balance is paid through the replacement.")
    elif not payout["has_ledger"]:
        yield _("This event has no settlement service yet, which payout runs need.")
    elif not payout["has_event_ended"]:
        yield _("Payout runs begin after the event.")
    if not payout["knows_claims"]:
        yield _("Claims are not known here, and may change this.")


def _notes(payout: Fields, money: _Money) -> Iterator[str]:
    if amount_minor := payout["uncharged_minor"]:
        text = _(
            "The guest is not charged {amount} that was taken from the wristband, because the organiser rejected those "
            "taps. That is the standard outcome if a stolen register could have made them."
        )
        yield text.format(amount=money(amount_minor))
    if amount_minor := payout["undecided_reimbursement_minor"]:
        text = _(
            "The organiser has yet to decide whether to reimburse {amount} that someone else may have spent. If so, it "
            "becomes payable too."
        )
        yield text.format(amount=money(amount_minor))


def _word_hold(
    amount_minor: int,
    reasons: Sequence[str],
    money: _Money,
    items: Mapping[str | None, Sequence[ClosingRow]],
    payout: Fields,
) -> HoldText:
    if not amount_minor:
        headline: str = _("On hold")
    elif list(reasons) == [ClaimHold.EXPIRED]:
        headline = _("{amount} has expired").format(amount=money(amount_minor))
    elif BEYOND_BALANCE.issuperset(reasons):
        headline = _("Up to {amount} more is held back").format(amount=money(amount_minor))
    else:
        headline = _("{amount} is held back").format(amount=money(amount_minor))
    return HoldText(headline, [_word_reason(name, items.get(name, ()), payout) for name in reasons])


def _word_reason(name: str, items: Sequence[ClosingRow], payout: Fields) -> ReasonText:
    reason = _REASONS[name]
    cause = with_full_stop(capitalise(REASON_TEXTS[reason]))
    if reason is Hold.RESERVED and payout["may_be_paid_out"]:
        return ReasonText(cause, _IF_NOT_PAID_OUT, remedy_for(reason, may_be_paid_out=True), items)
    awaits_owner = reason in {ClaimHold.LOST_WRISTBAND, ClaimHold.REPLACED_WRISTBAND}
    if awaits_owner and payout["knows_claims"] and not payout["has_claim"]:
        return ReasonText(cause, _AFTER_FIRST_CLAIM, _AFTER_FIRST_CLAIM, items)
    at_closing = "" if items else _AT_CLOSING  # The page goes on to say what the closing does with them.
    return ReasonText(cause, _NEXT_STEPS.get(reason, at_closing), remedy_for(reason), items)


def _term_rows(history: Fields, terms: Mapping[str, int]) -> Iterator[TermRow]:
    for name, amount_minor in history["posted_terms"].items():
        yield TermRow(_POSTED_LABELS[name], amount_minor)
    later = [TermRow(_TERM_LABELS[term], amount_minor) for term, amount_minor in terms.items() if term != Term.POSTED]
    if later:
        yield TermRow(_TERM_LABELS[Term.POSTED], history["posted_minor"], is_sum=True)
    yield from later


def term_notes(terms: Mapping[str, int], money: _Money) -> Iterator[str]:
    """Name the terms that make the payable amount differ from the posted balance, each in a sentence."""
    for term, amount_minor in terms.items():
        # A case states its overdraft as the amount at risk, and missing taps have a warning of their own.
        if term not in {Term.POSTED, Term.OVERDRAFT, Term.MISSING_TAPS}:
            yield _("{term}: {amount}.").format(term=_TERM_LABELS[term], amount=money(abs(amount_minor)))


def statement_lines(history: Fields, money: _Money) -> Iterator[str]:
    statement = word_statement(history, money)
    yield sentences(statement.verdict, statement.remarks)
    for hold in statement.holds:
        yield f"{hold.headline}:"
        yield from (advise("  ", reason.cause, " ", reason.remedy) for reason in hold.reasons)
    yield from statement.notes
    yield ""
    rows = [(row.label if row.is_sum else f"  {row.label}", money(row.amount_minor)) for row in statement.rows]
    yield from format_table(rows, "<>")
