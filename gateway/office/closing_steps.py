"""The steps that the Closing page and `tapmesh night finish` show.

`STEPS` is the table: each step has one function, which lists its conditions in order. The first that holds decides.
"""

from collections.abc import Callable, Collection, Mapping
from typing import Final, NamedTuple

from gateway.office.backup_status import read_versions
from gateway.office.closing_state import ClosingState
from gateway.office.payout_steps import Status, Step
from gateway.settlement.journal.accounts import DEBTS, Account, parent_of
from gateway.settlement.journal.entries import EventJournal
from mesh.messages import capitalise, sentences
from mesh.office.closing.open_items import Risk
from mesh.payments.formatting.night import night_title
from mesh.payments.remedies import EraseClaims, advise

_NOT_YET: Final = Step(Status.WAITING, "")
_ERASE_CLAIMS: Final = advise(
    "When no transfer can come back, in about three months, erase the claims' personal data",
    EraseClaims().phrase(" with '{}'.", "."),
)


def _close_bars(state: ClosingState) -> Step:
    night = state.incomplete_night
    if night is None:
        return Step(Status.DONE, "Every register is accounted for.")
    if state.awaited_night is None:  # No register is listed, so give the reason here.
        return Step(Status.AVAILABLE, f"Night {night} is not complete. {state.report.verdict}", night)
    return Step(Status.AVAILABLE, f"Night {night} is not complete.", night)


def _archive(state: ClosingState) -> Step:
    if not state.is_complete:
        return _NOT_YET
    night = state.night_to_archive
    if night is None and state.final_archive is not None:
        return Step(Status.DONE, f"{state.final_archive.location} has every sale, payout and decision.")
    if night is None:
        return Step(Status.DONE, "Every night is archived.")
    title = night_title(night.night, is_corrections=night.is_corrections)
    missing = f"The office has no up-to-date archive of {title}."
    can_wait = night.is_corrections or night.night in state.archived.figures
    if can_wait and state.last_night is not None and not state.has_finished_books:
        # Each remaining step would outdate it again. The backup keeps those steps safe meanwhile.
        return Step(Status.WAITING, f"{missing} Make the last one after the steps above.", night.night)
    return Step(Status.AVAILABLE, missing, night.night)


def _back_up(state: ClosingState) -> Step:
    if state.is_rehearsal:
        return Step(Status.OPTIONAL, "A real event needs one after each archive and payout run.")
    if state.overdue_backup:
        return Step(Status.AVAILABLE, state.overdue_backup)
    if read_versions(state.venue):
        return Step(Status.DONE, "The last backup has every archive and payout run.")
    return Step(Status.WAITING, "After each archive and payout run.")


def _end_event(state: ClosingState) -> Step:
    if state.last_night is None:
        advice = "Only after the last night. If another follows, leave this, and open the registers again."
        return Step(Status.AVAILABLE, advice)
    return Step(Status.DONE, f"The event ended with night {state.last_night}.")


def _settle(state: ClosingState) -> Step:
    journal = state.journal
    if journal is not None and journal.has_unsigned_outcomes:
        return Step(Status.AVAILABLE, "Each has a standard outcome. One preview shows them, and what they cost.")
    if state.awaits_ledger and state.incomplete_night is None:
        return Step(Status.AVAILABLE, "The ledger has yet to confirm the last decision. Sync the office.")
    if journal is None:
        return Step(Status.WAITING, "Only the taps of lost devices can be resolved so far.")
    if clones_minor := journal.risks[Risk.CLONES]:
        amount = journal.summary.currency.format(clones_minor)
        return Step(Status.CHECK, f"Decide whether to reimburse {amount} for cloned or lost wristbands.")
    if state.views.approvals.all_open():
        return Step(Status.CHECK, "Say whether a lost till paid out the amounts that it had reserved.")
    if journal.summary.at_risk_minor or journal.summary.has_unattributed or journal.undecided:
        return Step(Status.CHECK, "Some items have no standard outcome. See the summary.")
    if left_minor := journal.risks[Risk.LEFT_BEHIND]:
        amount = journal.summary.currency.format(left_minor)
        return Step(Status.CHECK, f"{amount} was not carried over to guests' replacements. See the summary.")
    return Step(Status.DONE, "Nothing is left to sign.")


def _enter_totals(state: ClosingState) -> Step:
    if (journal := state.journal) is None:
        return _NOT_YET
    if journal.totals.is_outdated:
        return Step(Status.AVAILABLE, "The registers' takings have changed since you entered them. Correct them.")
    if journal.totals.is_needed:
        return Step(Status.AVAILABLE, "How much cash and how much by card really arrived?")
    if journal.totals.stated:
        return Step(Status.DONE, "Entered.")
    return Step(Status.DONE, "Not needed: nobody paid by card, and all the cash was counted in the drawers.")


def _pay_guests(state: ClosingState) -> Step:
    if unpaid := _unpaid_guests(state):
        return Step(Status.AVAILABLE, sentences(unpaid, *state.debit_warnings))
    if state.debit_warnings:
        return Step(Status.CHECK, sentences(*state.debit_warnings))
    if (journal := state.journal) is None:
        return _NOT_YET
    if _may_owe_guests(journal):
        return Step(Status.CHECK, "Later claims, and any that were held back, need another run.")
    paid = "Nothing is owed, once the bank has paid any exported files."
    return Step(Status.DONE, sentences(paid, _ERASE_CLAIMS if state.has_claims else ""))


def _unpaid_guests(state: ClosingState) -> str | None:
    """Return what the organiser can do for them now."""
    if (journal := state.journal) is None:
        return None
    summary = journal.summary
    if summary.pending_minor or summary.in_doubt_minor:
        return "A signed run is not exported, or is in doubt."
    if journal.unanswered_claims:
        return f"Claims to pay or reject: {journal.unanswered_claims:,}."
    if not _may_owe_guests(journal) or summary.expired_minor:
        return None
    if any(payout.debit_minor for payout in state.views.cards.payouts.all()):
        return None
    return "Collect their claims, sign a run, and submit its files to your bank."


def _may_owe_guests(journal: EventJournal) -> bool:
    return bool(journal.summary.owed_to_guests_minor) or journal.has_unsigned_outcomes


def _pay_traders(state: ClosingState) -> Step:
    if (journal := state.journal) is None:
        return _NOT_YET
    if journal.awaits_lost_tills:
        return Step(Status.AVAILABLE, "First record what each trader's lost till took.")
    if Account.TRADERS in journal.open_accounts():
        return Step(Status.AVAILABLE, f"Issue the final statements. Then {DEBTS[Account.TRADERS]}.")
    if not journal.has_unsigned_outcomes and Account.TRADERS in map(parent_of, journal.balances()):
        return Step(Status.DONE, "Nothing is owed. Check that each trader has a final statement.")
    return _without_debt(journal)


def _refund_tickets(state: ClosingState) -> Step:
    if (journal := state.journal) is None:
        return _NOT_YET
    if Account.UNLOADED in journal.open_accounts():
        return Step(Status.AVAILABLE, f"{capitalise(DEBTS[Account.UNLOADED])}.")
    return _without_debt(journal)


def _expire(state: ClosingState) -> Step:
    if (journal := state.journal) is None:
        return _NOT_YET
    if Account.GUESTS in journal.open_accounts():
        owed = journal.summary.currency.format(journal.summary.owed_to_guests_minor)
        return Step(Status.AVAILABLE, f"Guests are owed {owed}. Wait for the deadline for claims.")
    if unattributed_minor := -journal.balances()[Account.UNATTRIBUTED]:
        owed = journal.summary.currency.format(unattributed_minor)
        return Step(Status.AVAILABLE, f"Unknown guests are owed {owed}. Wait for the deadline for claims.")
    if journal.spent_expired_minor and not journal.has_unsigned_outcomes:
        spent = journal.summary.currency.format(journal.spent_expired_minor)
        return Step(Status.CHECK, f"{spent} counts as both expired and lost. Expire balances again.")
    return _without_debt(journal)


def _without_debt(journal: EventJournal) -> Step:
    """An outcome may still create a debt."""
    return _NOT_YET if journal.has_unsigned_outcomes else Step(Status.DONE, "Nothing is owed.")


def _check_summary(state: ClosingState) -> Step:
    if state.is_finished:
        return Step(Status.DONE, state.verdict)
    if state.journal is None or state.has_finished_books:
        return _NOT_YET
    if any(STEPS[name].assess(state).status is Status.AVAILABLE for name in _BOOKKEEPING):
        return _NOT_YET
    return Step(Status.AVAILABLE, state.verdict)  # It names what no step covers.


class StepRule(NamedTuple):
    title: str
    assess: Callable[[ClosingState], Step]


STEPS: Final = {
    "bars": StepRule("Close the bars", _close_bars),
    "end": StepRule("End the event", _end_event),
    "settle": StepRule("Resolve open items", _settle),
    "totals": StepRule("Enter the totals", _enter_totals),
    "archive": StepRule("Archive the nights", _archive),
    "backup": StepRule("Back up the event", _back_up),
    "guests": StepRule("Pay the guests", _pay_guests),
    "traders": StepRule("Pay the traders", _pay_traders),
    "tickets": StepRule("Refund ticket credit", _refund_tickets),
    "expire": StepRule("Expire what is left", _expire),
    "summary": StepRule("Check the summary", _check_summary),
}
"""The first that is available is the next. People see them in the order of their parts."""

_BOOKKEEPING: Final = ("settle", "totals", "guests", "traders", "tickets", "expire")
_PARTS: Final = {
    "Tonight": ("bars", "archive", "backup"),
    "After the last night": ("end", *_BOOKKEEPING, "summary"),
}
_PARTS_AFTER_THE_END: Final = {
    "The last night": ("bars",),
    "After the last night": ("end", *_BOOKKEEPING, "archive", "backup", "summary"),
}


def closing_steps(state: ClosingState) -> dict[str, Step]:
    """Return the steps by name, in the order of `STEPS`."""
    names = (name for name in STEPS if name != "tickets" or state.views.tickets.is_used)
    steps = {name: STEPS[name].assess(state) for name in names}
    return steps | _mark_next(steps)


def closing_parts(state: ClosingState, steps: Collection[str]) -> dict[str, list[str]]:
    """Return the names of the steps by the title of their part."""
    parts = _PARTS if state.last_night is None else _PARTS_AFTER_THE_END
    return {title: [name for name in names if name in steps] for title, names in parts.items()}


def _mark_next(steps: Mapping[str, Step]) -> dict[str, Step]:
    # Only the organiser knows whether another night follows. If the event ends too early, nothing waits for that night.
    available = (name for name, step in steps.items() if step.status is Status.AVAILABLE)
    first = next((name for name in available if name not in {"end", "backup"}), None)
    backup = steps["backup"]
    # A backup goes before everything but an archive, which would make it overdue again. No step waits for it.
    if backup.status is Status.AVAILABLE and first != "archive":
        following = "" if first is None else f"After the backup, {STEPS[first].title.lower()}."
        return {"backup": Step(Status.NEXT, sentences(backup.text, following))}
    if first is None:
        return {}
    return {first: steps[first]._replace(status=Status.NEXT)}
