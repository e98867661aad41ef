"""Overview: the dashboard, with a button in place of each command that the office can carry out."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from gateway.office.acknowledged import warning_keys
from gateway.office.backup_status import awaits_first_backup, is_backed_up
from gateway.office.buttons import page_text, with_buttons
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.hosting import Hosting
from gateway.office.payout_steps import Status, Step
from gateway.office.progress import Progress
from gateway.office.setup_steps import setup_steps
from mesh.dashboard.page import render_page
from mesh.errors import LocalError
from mesh.messages import sentences
from mesh.office.hosted import REGISTER_NAME, HostedState
from mesh.office.join_server import unused_codes
from mesh.payments.remedies import BackUp
from mesh.payments.views.night.report import NightReport, Problem, Severity
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.identity.keys import read_device_certificates
from mesh.web.markup import Markup

routes = Routes()


@routes.page("/")
@routes.page("/overview")
def overview(visit: Visit) -> Page:
    with visit.replica(with_stores=False) as replica:
        report = replica.report
    problems = tuple(replace(problem, text=page_text(problem.text, visit.user)) for problem in report.problems)
    report = replace(report, problems=problems, observer=replace(report.observer, is_running=True))
    keys = warning_keys(report)
    acknowledged = {problem for problem, key in keys.items() if key in visit.office.acknowledged.keys}
    if reason := visit.office.overdue_backup:  # It has no key, because only a backup may clear it.
        remedy = BackUp().offer("Download one, and copy it to another disk.")
        overdue = Problem("backup_overdue", Severity.WARNING, "backup", reason, remedy)
        report = replace(report, problems=(*report.problems, overdue))

    def dashboard(form: Callable[[str, bool], str]) -> str:
        controls = {problem: Markup(form(key, problem in acknowledged)) for problem, key in keys.items()}
        return render_page(report, partial(with_buttons, user=visit.user), acknowledged, controls.get)

    steps = _find_setup_steps(visit)
    has_only_copy = _has_only_copy(visit.office.hosting, report)
    if not steps:
        return Page("overview.html", dashboard=dashboard, steps=None, has_only_copy=has_only_copy)
    # The office's own register takes a moment to start, which is no cause for an alarm.
    has_registers = any(
        device.name != REGISTER_NAME or device.presence.heard_ms is not None for device in report.devices
    )
    is_unsold = steps["sale"].status not in {Status.DONE, Status.CHECK}
    return Page(
        "overview.html",
        dashboard=dashboard if has_registers else None,
        steps=steps,
        has_only_copy=has_only_copy,
        is_checklist_open=is_unsold or awaits_first_backup(visit.venue),
        offers_cash_sale=is_unsold and _lacks_reader(visit.office.hosting),
        has_top_ups=report.money.top_ups_minor != 0,
    )


def _has_only_copy(hosting: Hosting, report: NightReport) -> bool:
    """Return True if this computer sells, and no other machine receives its sales. Its own ledger is no second disk."""
    if hosting.register.state is not HostedState.ENABLED:
        return False
    hosted = [program for program in (hosting.register, hosting.ledger) if program.state is HostedState.ENABLED]
    serials = {str(read_device_certificates(program.directory)[1].serial) for program in hosted}
    connected = {bar.serial for bar in report.devices if bar.presence.is_connected}
    connected |= {gateway.serial for gateway in report.gateways if gateway.presence.is_connected}
    if connected - serials:
        return False
    # A ledger elsewhere may be reached through the office alone.
    return hosting.ledger in hosted or any(bar.money.unsettled_minor for bar in report.devices if bar.serial in serials)


def _lacks_reader(hosting: Hosting) -> bool:
    return hosting.register.state is HostedState.ENABLED and not hosting.register.has_had_reader


def _find_setup_steps(visit: Visit) -> dict[str, Step] | None:
    """The organiser gets the checklist during the first night, and for as long as the first backup is missing."""
    replica = visit.shown
    if not visit.user.is_organiser or replica is None or isinstance(replica.sales, Progress):
        return None
    is_first_night = replica.report.night == 1 and not replica.report.is_complete
    if replica.config.is_sample or not (is_first_night or awaits_first_backup(visit.venue)):
        return None
    _, takings = replica.sales.select("")
    has_sold = any(hour.sales for hour in takings.hours.values())
    unjoined = [device.name for device in unused_codes(open_authority(visit.venue / AUTHORITY_DIRECTORY))]
    return setup_steps(
        replica.report,
        replica.prices,
        replica.staff,
        unjoined,
        has_backup=is_backed_up(visit.venue),
        has_sold=has_sold,
        lacks_reader=_lacks_reader(visit.office.hosting),
    )


@routes.action("/warnings/acknowledge", "Acknowledging the warning")
def acknowledge(form: Submission) -> Done:
    key, replica = form.text("warning"), form.office.loader.latest
    problems = {key: problem for problem, key in warning_keys(replica.report).items()} if replica else {}
    if key not in problems:
        raise LocalError("this warning has changed or cleared, so it was not acknowledged. Check the list again")
    form.office.acknowledged.record(key, is_acknowledged=True)
    return Done(sentences("Folded away for everyone:", problems[key].text))


@routes.action("/warnings/restore", "Restoring the warning")
def restore(form: Submission) -> Done:
    form.office.acknowledged.record(form.text("warning"), is_acknowledged=False)
    return Done("Everyone sees the warning among the problems again.")


@routes.page("/sync")
def sync_state(visit: Visit) -> Page:
    """Only the header, for the script of pages that do not refresh themselves."""
    return Page("base.html")
