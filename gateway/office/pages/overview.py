"""Overview: how much has been sold tonight, what needs action, and whether every zone reaches the ledger."""

from functools import partial
from typing import Final

from gateway.office.acknowledged import warning_keys
from gateway.office.backup_status import awaits_first_backup, is_backed_up
from gateway.office.buttons import with_buttons
from gateway.office.charts import chart_sales
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.hosting import Hosting
from gateway.office.office import Office
from gateway.office.payout_steps import Status, Step
from gateway.office.problem_rows import BACKUP, ProblemRows, count_unfolded
from gateway.office.progress import Progress
from gateway.office.replica import Replica
from gateway.office.roles import User
from gateway.office.setup_steps import setup_steps
from gateway.office.stock_levels import oversold_problems
from gateway.office.unheard import Unheard
from gateway.office.zone_rows import describe_reach, is_ledger_reached, zone_rows
from mesh.core.text import format_count
from mesh.dashboard import page as dashboard
from mesh.dashboard import sections
from mesh.dashboard.text import amount, partial_amounts, wording_of
from mesh.dashboard.zones import group_by_zone
from mesh.errors import LocalError
from mesh.messages import sentences
from mesh.office.hosted import REGISTER_NAME, HostedState
from mesh.office.join_server import unused_codes
from mesh.office.location import stall_of
from mesh.payments.remedies import BackUp
from mesh.payments.views.night.backend_problems import without_repeated_faults
from mesh.payments.views.night.report import NightReport, Problem, Severity
from mesh.payments.views.night.terms import DeviceState
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.identity.keys import read_device_certificates

PAYMENTS_SHOWN: Final = 5
_STATES_IN_VERDICT: Final = frozenset({DeviceState.ACTIVE, DeviceState.SILENT})

routes = Routes()


@routes.page("/")
@routes.page("/overview")
def overview(visit: Visit) -> Page:
    with visit.replica(with_stores=False) as replica:
        report = without_repeated_faults(replica.report)
    sales = _describe_sales(replica)
    steps = _find_setup_steps(visit)
    # The office's own register takes a moment to start, which is no cause for an alarm.
    has_registers = any(
        device.name != REGISTER_NAME or device.presence.heard_ms is not None for device in report.devices
    )
    has_sold = steps is not None and steps["sale"].status in {Status.DONE, Status.CHECK}
    # A wristband's number can move its balance. Problems and details have such numbers, so a viewer gets neither.
    sees_problems = visit.user.may("GET", "/wristbands")
    return Page(
        "overview.html",
        report=report,
        has_report=has_registers or not steps,
        is_stall=stall_of(visit.venue) is not None,
        wording=wording_of(report),
        plain=partial(amount, report),
        **sales,
        offline_limits=replica.config.limits if _has_outage(visit.office, report) else None,
        sees_problems=sees_problems,
        **(_describe_problems(visit, replica, report, has_sold=has_sold) if sees_problems else {}),
        payments=[payment for payment in replica.payments if payment.night >= report.night][:PAYMENTS_SHOWN],
        details=_find_details(report, visit.user) if sees_problems else [],
        has_only_copy=_has_only_copy(visit.office.hosting, report),
        steps=steps,
        is_preparing=steps is not None and not has_sold,
        offers_cash_sale=not has_sold and _lacks_reader(visit.office.hosting),
    )


def _has_outage(office: Office, report: NightReport) -> bool:
    """Return True if the ledger is unreachable and missed. Nobody misses it in a new event, or after the night."""
    is_needed = bool(report.devices or report.gateways) and not report.is_complete
    return is_needed and office.sync.has_lost_ledger and not is_ledger_reached(report)


def _describe_sales(replica: Replica) -> dict[str, object]:
    """The night's totals are always there. Its chart and the zones' sales wait for the index of sales."""
    report, sales, number = replica.report, replica.sales, str(replica.report.night)
    chart, by_serial = None, None
    if not isinstance(sales, Progress) and number in sales.periods:
        _, takings = sales.select(number)
        chart = chart_sales(sales, number, report)
        # A device's own figure in the report covers the whole event, and deducts its credits.
        by_serial = {str(device.serial): sold.turnover_minor for device, sold in takings.by_device()}
    zones = zone_rows(report, by_serial)
    return {
        "night": next((night for night in report.nights if night.night == report.night), None),
        "unsettled_minor": sum(zone.unsettled_minor for zone in zones),
        "unheard": Unheard.of(report),
        "is_reading_sales": by_serial is None,
        "chart": chart,
        "zones": zones,
        "reach": describe_reach(report, zones),
        "is_ledger_reached": is_ledger_reached(report),
    }


def _describe_problems(visit: Visit, replica: Replica, report: NightReport, *, has_sold: bool) -> dict[str, object]:
    keys = warning_keys(report)
    acknowledged = {problem: key for problem, key in keys.items() if key in visit.office.acknowledged.keys}
    pending = [problem for problem in dashboard.pending_problems(report) if problem not in acknowledged]
    pending += oversold_problems(replica)
    first_backup = "This event has no backup yet" if has_sold and awaits_first_backup(visit.venue) else None
    if reason := visit.office.overdue_backup or first_backup:
        remedy = BackUp().offer("You need a backup on another disk, and its recovery key on paper.")
        # It comes before the other warnings, and has no key, because only a backup may clear it.
        blocking = sum(problem.severity is Severity.BLOCKING for problem in pending)
        pending.insert(blocking, Problem(BACKUP, Severity.WARNING, "backup", reason, remedy))
    rows = ProblemRows(report, zone_rows(report), visit.user)
    problems = rows.arrange(pending)
    return {
        "problems": problems,
        "unfolded_rows": count_unfolded(problems),
        "counted": format_count,
        "acknowledged": [rows.describe(problem) for problem in acknowledged],
        "warning_keys": keys,
        "rows_max": sections.ROWS_MAX,
        "light": dashboard.choose_light(report, pending),
        "verdict": dashboard.headline(report),
        "facts": list(dashboard.summarise(report, _STATES_IN_VERDICT)),
    }


def _find_details(report: NightReport, user: User) -> list[sections.Section]:
    """Return the dashboard's sections that the page folds away, without the empty ones."""
    zones, amounts = group_by_zone(report), partial_amounts(report)
    details = (
        sections.stops(report),
        sections.cases(report) if report.cases else None,
        sections.devices(report, amounts, zones, partial(with_buttons, user=user)) if report.devices else None,
        sections.losses(report),
        sections.drawers(report, amounts),
        dashboard.money(report, amounts),
        sections.section("diagnostics", "Diagnostics", dashboard.diagnostics(report, zones)),
    )
    return [section for section in details if section is not None]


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
