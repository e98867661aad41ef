"""The list of the closing's steps, and those that concern nights: write-offs, archives and the end of the event."""

from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

from gateway.office.closing_state import ClosingState
from gateway.office.closing_steps import STEPS, closing_parts, closing_steps
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.pages.exports import download_address, export_directory, list_exports
from gateway.office.pages.summary import closing_state
from gateway.office.text.adjustments import plan_notes, plan_tables, summarise_adjustments
from gateway.office.unheard import Unheard
from mesh.core.certificate import DeviceCertificate
from mesh.dashboard.text import natural_order
from mesh.errors import LocalError
from mesh.limits import NIGHTS_MAX
from mesh.office.adjustments.missing_taps import sign_off_and_post
from mesh.office.adjustments.plan import AdjustmentPlan
from mesh.office.manager import as_manager
from mesh.office.sign_off import end_event, resume_event
from mesh.payments.archive.archive import missing_lines, read_stated_figures
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.formatting.night import STATE_LABELS, night_lines, night_title
from mesh.payments.remedies import BackUp, Caution
from mesh.payments.service.night import open_holdings
from mesh.payments.service.night_archive import archive_location, archive_night, unused_archive_path
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.backend_problems import BACKEND_CODES, without_repeated_faults
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.report import NightReport, SellingDevice, Severity
from mesh.payments.views.night.terms import DeviceState
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.system.clock import unix_ms

_ARCHIVES: Final = "archives"
_DECISIONS: Final = {
    "unused": (SignOffType.WRITTEN_OFF, "not used in night {}"),
    "closed": (SignOffType.CLOSED, "closed for night {}"),
    "lost": (SignOffType.LOST, "written off permanently"),
}

routes = Routes()


def parse_night(text: str) -> int:
    if not (text.isdecimal() and len(text) < 10 and 1 <= int(text) <= NIGHTS_MAX):
        raise LocalError(f"{text!r} is not a night: give a number from 1 to {NIGHTS_MAX:,}")
    return int(text)


def chosen_night(form: Submission) -> int | None:
    return parse_night(form.text("night")) if form.text("night") else None


@routes.page("/closing")
def closing(visit: Visit) -> Page:
    with visit.replica() as replica:
        views, current = replica.holdings.views, replica.report
        number = parse_night(visit.query.get("night") or str(current.night))
        report = replica.reporter.report(None if number == current.night else number, closing=True)
        report = without_repeated_faults(report)
        warnings = [problem for problem in report.problems if problem.severity is Severity.WARNING]
        # Backends are always spelled out, because their gateways are about to be switched off.
        on_overview = [problem for problem in current.problems if problem.code not in BACKEND_CODES]
        awaited = (bar for bar in report.devices if not bar.is_complete)
        query = visit.query.get("device", "")
        named = (one for one in views.devices.all() if query in {one.name, one.fingerprint})
        archives = list_exports(visit.venue, _ARCHIVES)
        problems = without_repeated_faults(current).problems
        warning_count = sum(problem.severity is Severity.WARNING for problem in problems)
        if visit.office.overdue_backup:
            warning_count += 1
        state = closing_state(visit, replica)
        steps, recorded = closing_steps(state), state.archived.figures
        return Page(
            "closing.html",
            verdict=state.verdict,
            is_finished=state.is_finished,
            parts=closing_parts(state, steps),
            steps=steps,
            rules=STEPS,
            is_night_chosen=bool(visit.query.get("night")),
            report=report,
            unheard=Unheard.of(report),
            unheard_by_night={one.night: Unheard.of(current, one.night) for one in report.nights},
            warning_count=warning_count,
            awaited=sorted(awaited, key=lambda bar: (bar.state is DeviceState.ACTIVE, natural_order(bar.name))),
            overview_warnings=[problem for problem in warnings if problem in on_overview],
            night_warnings=[problem for problem in warnings if problem not in on_overview],
            selected={str(device.serial) for device in named},
            decision=visit.query.get("decision", ""),
            ended={night.number for night in find_nights(views) if night.is_ended},
            last_night=state.last_night,
            archives=archives,
            outdated_archives=[path for path in archives if _is_outdated(path, state)],
            archived={night.night: state.is_archived(night) for night in current.nights if night.night in recorded},
            state_labels=STATE_LABELS,
        )


def _is_outdated(path: Path, state: ClosingState) -> bool:
    """Judge the file itself, because the night's newest archive may have been saved elsewhere by a command."""
    stated = read_stated_figures(path)
    if stated is None:
        return False
    if state.last_night is not None and stated.night >= state.last_night:
        return state.final_archive is None or state.final_archive.location != archive_location(state.venue, path)
    return stated not in state.report.nights


@routes.action("/closing/sign-off", "Recording the decision")
def decide(form: Submission) -> Done:
    night, reason, answer = parse_night(form.text("night")), form.text("reason"), form.text("decision")
    bars = _selected_bars(form, night)
    if answer not in {*_DECISIONS, "stolen"}:
        raise LocalError("choose a decision under 'Was it stolen?'. Nothing was changed")
    if answer == "stolen":
        advice = "Nothing changed yet. Revoke each stolen device, with the time of the theft. Then return to Closing."
        return Done(Caution(advice), to=f"/devices/remove?{urlencode({'device': next(iter(bars)).fingerprint})}")
    sign_off_type, outcome = _DECISIONS[answer]
    outcome = outcome.format(night)

    def review(holdings: Holdings, plan: AdjustmentPlan) -> None:
        facts = {"bars": list(bars.values()), "outcome": outcome, "decision": answer, "reason": reason}
        form.confirm("sign_off_preview.html", button="Confirm", tables=list(plan_tables(plan)), **facts)

    results, plan = sign_off_and_post(form.venue, list(bars), sign_off_type, night, reason, review)
    names, posted = (
        ", ".join(result.device.name for result in results),
        [summarise_adjustments(plan)] if plan.adjustments else [],
    )
    return Done(f"{outcome.capitalize()}: {names}.", *posted, *plan_notes(plan))


def _selected_bars(form: Submission, night: int) -> dict[DeviceCertificate, SellingDevice]:
    with open_holdings(form.venue / MANAGER_DIRECTORY) as holdings:
        known = {str(device.serial): device for device in holdings.views.devices.all()}
        bars = night_report(holdings, unix_ms(), night=night).devices
    selected = {known[bar.serial]: bar for bar in bars if bar.serial in form.all("device")}
    if not selected:
        raise LocalError("select at least one register. Nothing was changed")
    return selected


@routes.action("/closing/archive", "Archiving the night")
def archive(form: Submission) -> Done:
    number, directory = parse_night(form.text("night")), form.venue / MANAGER_DIRECTORY

    def review(report: NightReport) -> None:
        awaited = [bar.label or bar.name for bar in report.devices if not bar.is_complete]
        facts = {"is_complete": report.is_complete, "night": report.nights[number - 1], "awaited": awaited}
        facts["has_ended"] = holdings.views.closes.last_night() is not None
        form.confirm("archive_preview.html", button="Archive" if report.is_complete else "Archive anyway", **facts)

    with open_holdings(directory) as holdings:
        archived = archive_night(
            directory,
            holdings,
            number,
            partial(unused_archive_path, export_directory(form.venue, _ARCHIVES)),
            night_lines,
            allow_incomplete=True,
            review=review,
        )
    untrusted = archived.checked.untrusted
    title = night_title(number, is_corrections=archived.checked.report.nights[number - 1].is_corrections)
    return Done(
        f"Archived {title}, with {archived.checked.entries:,} entries.",
        f"Wrote {archived.path}.",
        BackUp().offer("Now back up the event: an archive cannot restore it."),
        *(f"Missing: {line}" for line in missing_lines(archived.checked.report)),
        *(Caution(f"Warning: a log of {name} has a fork or an invalid signature.") for name in untrusted),
        links={f"Download {archived.path.name}": download_address(archived.path)},
    )


@routes.action("/closing/end", "Ending the event")
def end(form: Submission) -> Done:
    night = parse_night(form.text("night"))
    form.confirm("end_preview.html", button="End the event", night=night)
    as_manager(form.venue, partial(end_event, night=night))
    return Done(f"The event ends with night {night}.", "Later sales and payouts appear as corrections.", to="/closing")


@routes.action("/closing/resume", "Resuming the event")
def resume(form: Submission) -> Done:
    form.confirm("end_preview.html", button="Resume the event", night=None)
    as_manager(form.venue, resume_event)
    return Done("The event has resumed.", "Any corrections are ordinary nights again.", to="/closing")
