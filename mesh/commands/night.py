"""`tapmesh night show`: report whether a night is complete."""

from typing import Final

import click

from mesh.commands.inspection import print_json, raise_if_damaged
from mesh.commands.output import echo_lines
from mesh.commands.report_source import ReportRequest, open_verified_archive, source_options
from mesh.payments.formatting.night import night_lines
from mesh.payments.service.night_wait import wait_for_night
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.night.report_json import report_fields
from mesh.progress import show_step
from mesh.shell.storage.damage import DAMAGE_CODE
from mesh.shell.system.garbage_collector import freeze_loaded_objects

EXIT_INCOMPLETE: Final = 6


@click.command()
@source_options
@click.option("--wait", type=click.IntRange(0), default=0, help="Seconds to wait for the night to become complete.")
@click.option(
    "--closing", is_flag=True, help="List the steps that close the night, even during service. --wait does too."
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@click.pass_context
def show(context: click.Context, request: ReportRequest, wait: int, closing: bool, as_json: bool) -> None:
    """Show which bars have closed, what is missing, and what to do.

    Read-only. SOURCE is the directory of any device, running or stopped, or the archive of a night. Without --night,
    this shows the state of the current or archived night, and the money of the whole event.

    Exit code: 0 if the night is complete, 6 if it is not, 2 to 4 on error.

    \b
    Examples:
      tapmesh night show /var/lib/tapmesh/gateway
      tapmesh night show --dir ./settlement --night 1 --json
      tapmesh night show night-2.zip --root venue.pem
    """
    freeze_loaded_objects()
    closing = closing or wait > 0 or request.path.is_file()
    if request.path.is_file():
        report = _read_archive(request)
    else:
        with show_step("Waiting until the night is complete" if wait else "Checking the night"):
            report = wait_for_night(request.path, request.night, wait, closing=closing)
    if as_json:
        print_json(report_fields(report))
    else:
        echo_lines(night_lines(report))
        if not (closing or report.is_complete):
            echo_lines(["", "For all steps that close the night, add --closing."])
    raise_if_damaged(_damage(report))
    context.exit(0 if report.is_complete else EXIT_INCOMPLETE)


def _damage(report: NightReport) -> list[str]:
    return [problem.text for problem in report.problems if problem.code == DAMAGE_CODE]


def _read_archive(request: ReportRequest) -> NightReport:
    with open_verified_archive(request) as archive:
        if request.night is None:
            return archive.checked.report
        live = archive.manifest.live_status(archive.checked.signer)
        return night_report(
            archive.holdings, archive.manifest.unix_ms, live, request.night, night_only=True, closing=True
        )
