"""How far the closing has got. The Closing page and `tapmesh night finish` show these steps."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final

from gateway.office.backup_status import overdue_reason, read_versions
from gateway.office.bank_debits import debit_warnings
from gateway.office.payout_steps import Status, Step
from gateway.settlement.journal.accounts import DEBTS, Account, parent_of
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.text import FINISHED, journal_verdict
from mesh.messages import capitalise, join
from mesh.office.closing.open_items import Risk
from mesh.office.payouts.planning import event_config
from mesh.office.payouts.runs import Run
from mesh.payments.formatting.night import night_title
from mesh.payments.service.night_archive import archived_figures
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.completeness import awaited_devices, measure_nights
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.report import NightFigures, NightReport
from mesh.shell.identity.authority import MANAGER_DIRECTORY

TITLES: Final = {
    "bars": "Close the bars",
    "end": "End the event",
    "settle": "Settle open items",
    "totals": "Enter the totals",
    "archive": "Archive the nights",
    "backup": "Back up the event",
    "guests": "Pay the guests",
    "traders": "Pay the traders",
    "tickets": "Refund ticket credit",
    "expire": "Expire what is left",
    "summary": "Check the summary",
}


def closing_steps(
    venue: Path,
    holdings: Holdings,
    report: NightReport,
    read_journal: Callable[[], EventJournal],
    cached_runs: Callable[[], list[Run]] | None = None,
) -> dict[str, Step]:
    """Return the steps by name, in order. The journal is slow to build, so it is read only after the event."""
    views = holdings.views
    last_night = views.closes.last_night()
    nights = measure_nights(holdings, find_nights(views))
    awaited = [progress.night.number for progress in nights if awaited_devices([progress])]
    steps = dict.fromkeys(TITLES, Step(Status.WAITING, ""))
    # A night also waits for the ledger to confirm the office's last decision. No bar has to do anything about that.
    is_unconfirmed = any(progress.unsettled_decisions for progress in nights)
    are_bars_in = report.is_complete or (is_unconfirmed and all(bar.is_complete for bar in report.devices))
    incomplete = awaited if are_bars_in else [*awaited, report.night]
    steps["bars"] = _bars_step(incomplete)
    if incomplete and not awaited:  # Such as while wristbands show taps whose entries have not arrived.
        steps["bars"] = steps["bars"]._replace(text=f"Night {report.night} is not complete. {report.verdict}")
    steps["settle"] = Step(Status.WAITING, "Only the taps of lost devices can be settled so far.")
    if not incomplete and report.is_complete:
        steps["archive"] = _archive_step(_next_to_archive(venue, report))
    if last_night is not None:
        steps["end"] = Step(Status.DONE, f"The event ended with night {last_night}.")
        if not awaited:
            journal = read_journal()
            steps |= _money_steps(views, journal, closing_verdict(venue, report, journal))
    if is_unconfirmed and not incomplete and steps["settle"].status is not Status.AVAILABLE:
        steps["settle"] = Step(Status.AVAILABLE, "The ledger has yet to confirm the last decision. Sync the office.")
    if warnings := list(debit_warnings(venue, views, cached_runs)):
        guests = steps["guests"]
        if guests.status is Status.AVAILABLE:
            steps["guests"] = guests._replace(text=join(" ", [guests.text, *warnings]))
        else:
            steps["guests"] = Step(Status.CHECK, join(" ", warnings))
    if not views.tickets.is_used:
        del steps["tickets"]
    first = next((name for name, step in steps.items() if step.status is Status.AVAILABLE), None)
    steps["backup"] = _backup_step(venue, first)
    if event_config(views).is_sample:
        steps["backup"] = Step(Status.OPTIONAL, "A real event needs one after each archive and payout run.")
    # A backup goes before everything but an archive, which would make it overdue again.
    if steps["backup"].status is Status.AVAILABLE and first != "archive":
        first = "backup"
    if first:
        steps[first] = steps[first]._replace(status=Status.NEXT)
    if last_night is None:  # Another night may follow, so this one's archive comes first.
        advice = "Only after the last night. If another follows, leave this, and open the registers again."
        steps["end"] = Step(Status.AVAILABLE if first else Status.NEXT, advice)
    return steps


def closing_verdict(venue: Path, report: NightReport, journal: EventJournal) -> str:
    """Return the journal's verdict, unless only archives remain: the journal does not know about those."""
    verdict = journal_verdict(journal)
    if verdict.startswith(FINISHED) and (outdated := _next_to_archive(venue, report)):
        title = night_title(outdated.night, is_corrections=outdated.is_corrections)
        return f"Still to do: archive {title}. Any earlier archive is out of date."
    return verdict


def _next_to_archive(venue: Path, report: NightReport) -> NightFigures | None:
    archived = archived_figures(venue / MANAGER_DIRECTORY)
    return next((night for night in report.nights if archived.get(night.night) != night), None)


def _archive_step(outdated: NightFigures | None) -> Step:
    if outdated is None:
        return Step(Status.DONE, "Every night is archived.")
    title = night_title(outdated.night, is_corrections=outdated.is_corrections)
    return Step(Status.AVAILABLE, f"The office has no up-to-date archive of {title}.", outdated.night)


def _backup_step(venue: Path, next_step: str | None) -> Step:
    """No other step waits for it. While it is overdue, it names the one that follows."""
    if reason := overdue_reason(venue):
        if next_step and next_step != "archive":
            reason += f" After the backup, {TITLES[next_step].lower()}."
        return Step(Status.AVAILABLE, reason)
    if read_versions(venue):
        return Step(Status.DONE, "The last backup has every archive and payout run.")
    return Step(Status.WAITING, "After each archive and payout run.")


def _bars_step(incomplete: Collection[int]) -> Step:
    if not incomplete:
        return Step(Status.DONE, "Every register is accounted for.")
    return Step(Status.AVAILABLE, f"Night {min(incomplete)} is not complete.", min(incomplete))


def _money_steps(views: DeviceViews, journal: EventJournal, verdict: str) -> dict[str, Step]:
    debts = journal.open_accounts()
    # An outcome may still create a debt.
    no_debt = Step(Status.WAITING, "") if journal.has_unsigned_outcomes else Step(Status.DONE, "Nothing is owed.")
    steps = dict.fromkeys(("traders", "tickets", "expire"), no_debt)
    steps["settle"] = _settle_step(views, journal)
    steps["totals"] = Step(Status.DONE, "Entered." if journal.totals.stated else "The drawers' counts prove them.")
    if journal.totals.is_needed:
        steps["totals"] = Step(Status.AVAILABLE, "How much cash and how much by card really arrived?")
    steps["guests"] = _guests_step(views, journal)
    if Account.TRADERS in debts:
        steps["traders"] = Step(Status.AVAILABLE, f"Issue the final statements, and {DEBTS[Account.TRADERS]}.")
    elif no_debt.status is Status.DONE and Account.TRADERS in map(parent_of, journal.balances()):
        steps["traders"] = Step(Status.DONE, "Nothing is owed. Check that each trader has a final statement.")
    if Account.UNLOADED in debts:
        steps["tickets"] = Step(Status.AVAILABLE, f"{capitalise(DEBTS[Account.UNLOADED])}.")
    if journal.awaits_lost_tills:
        steps["traders"] = Step(Status.AVAILABLE, "First record what each trader's lost till took.")
    if Account.GUESTS in debts:
        owed = journal.summary.currency.format(journal.summary.owed_to_guests_minor)
        steps["expire"] = Step(Status.AVAILABLE, f"Guests are owed {owed}. Wait for the deadline for claims.")
    elif journal.spent_expired_minor and not journal.has_unsigned_outcomes:
        spent = journal.summary.currency.format(journal.spent_expired_minor)
        steps["expire"] = Step(Status.CHECK, f"{spent} counts as both expired and lost. Expire balances again.")
    if verdict.startswith(FINISHED):
        steps["summary"] = Step(Status.DONE, verdict)
    elif all(step.status is not Status.AVAILABLE for step in steps.values()):
        steps["summary"] = Step(Status.AVAILABLE, verdict)
    return steps


def _settle_step(views: DeviceViews, journal: EventJournal) -> Step:
    if journal.has_unsigned_outcomes:
        return Step(Status.AVAILABLE, "Each has a standard outcome. One preview shows them, and what they cost.")
    if clones_minor := journal.risks[Risk.CLONES]:
        amount = journal.summary.currency.format(clones_minor)
        return Step(Status.CHECK, f"Decide whether to reimburse {amount} for cloned wristbands.")
    if views.approvals.all_open():
        return Step(Status.CHECK, "Say whether a lost till paid out the amounts that it had reserved.")
    if journal.summary.at_risk_minor or journal.summary.has_unattributed or journal.undecided:
        return Step(Status.CHECK, "Some items have no standard outcome. See the summary.")
    return Step(Status.DONE, "Nothing is left to sign.")


def _guests_step(views: DeviceViews, journal: EventJournal) -> Step:
    summary = journal.summary
    if summary.pending_minor or summary.in_doubt_minor:
        return Step(Status.AVAILABLE, "A signed run is not exported, or is in doubt.")
    if journal.unanswered_claims:
        return Step(Status.AVAILABLE, f"Claims to pay or reject: {journal.unanswered_claims:,}.")
    if not (summary.owed_to_guests_minor or journal.has_unsigned_outcomes):
        return Step(Status.DONE, "Nothing is owed, once the bank has paid any exported files.")
    if summary.expired_minor or any(payout.debit_minor for payout in views.cards.payouts.all()):
        return Step(Status.CHECK, "Later claims, and any that were held back, need another run.")
    return Step(Status.AVAILABLE, "Collect their claims, sign a run, and submit its files to your bank.")
