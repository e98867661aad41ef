"""`tapmesh night finish`: the Closing page's preview and steps."""

import shlex
from pathlib import Path
from typing import Any, Final

import click

from gateway.office.closing_state import ClosingState
from gateway.office.closing_steps import STEPS, closing_parts, closing_steps
from gateway.office.commands.adjust import signing_options
from gateway.office.commands.publish import decide_and_publish
from gateway.office.payout_steps import Status, Step
from gateway.office.sales_reader import cached_journal
from gateway.office.text.closing import closing_document, preview_lines, settled_text
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.reading import add_claims, read_unpaid_claims
from mesh.commands.inspection import print_json
from mesh.commands.output import echo, echo_lines, is_declined
from mesh.office.adjustments.plan import CannotAdjust
from mesh.office.closing.outcome import CLONE_ANSWERS, Answers
from mesh.office.closing.plan import ClosingPlan, settle_doubts
from mesh.office.manager import manager_holdings
from mesh.office.revoke import resolve_devices
from mesh.payments.formatting.table import format_table
from mesh.payments.views.night.assemble import NightReporter
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.system.clock import unix_ms

_COMMANDS: Final = {
    "bars": "night show {venue}",
    "end": "night end-event --venue {venue}",
    "settle": "night finish --venue {venue}",
    "totals": "adjust totals --cash AMOUNT --card AMOUNT --venue {venue}",
    "archive": "night close {venue}",
    "backup": "venue backup FILE --venue {venue}",
    "guests": "payouts --help",
    "traders": "traders --help",
    "tickets": "tickets export refunds.csv --venue {venue}",
    "expire": "adjust expire --venue {venue}",
    "summary": "settlement journal {venue}",
}


@click.command()
@click.option("--not-stolen", metavar="NAME", multiple=True, help="A revoked device that was in honest hands.")
@click.option(
    "--clones", type=click.Choice(CLONE_ANSWERS), default="reimburse", show_default=True, help="What clones spent."
)
@click.option("--change", metavar="ID=OUTCOME", multiple=True, help="Another outcome for one row of the preview.")
@signing_options
def finish(
    not_stolen: tuple[str, ...],
    clones: str,
    change: tuple[str, ...],
    venue: Path,
    *,
    dry_run: bool,
    yes: bool,
    as_json: bool,
    **network: Any,
) -> None:
    """Resolve all open items, and list the steps that finish the event.

    Missing taps, interrupted top-ups, cases and duplicate ticket credit each have a standard outcome. This previews
    them with their cost, and signs them. Earlier decisions stand, so repeating it signs nothing more.

    \b
    Examples:
      tapmesh night finish --dry-run --venue ./event
      tapmesh night finish --not-stolen "Bar B" --clones refuse --venue ./event
    """
    if not all("=" in text for text in change):
        raise click.UsageError("--change takes ID=OUTCOME, as the preview shows it; nothing was signed")
    devices = resolve_devices(open_authority(venue / AUTHORITY_DIRECTORY), venue, not_stolen)
    answers = Answers(
        not_stolen={device.serial for device in devices},
        clones=CLONE_ANSWERS[clones],
        changes=dict(text.split("=", 1) for text in change),
    )

    def review(plan: ClosingPlan) -> None:
        if unknown := answers.changes.keys() - {row.id for row in plan.outcomes}:
            raise CannotAdjust(f"no open row has the id {min(unknown)!r}. Preview it again; nothing was signed")
        if not as_json:
            echo_lines(preview_lines(plan, answers))
        if dry_run:
            if not as_json:
                echo("Preview: nothing was signed.")
            _print_steps(venue, plan, is_signed=False, as_json=as_json)
            raise click.exceptions.Exit
        if plan.entries and not (yes or as_json) and is_declined("Sign this?"):
            raise CannotAdjust("nothing was signed")

    signed: list[ClosingPlan] = []

    def decide() -> bool:
        signed.append(plan := settle_doubts(venue, answers, review))
        if not as_json:
            echo(settled_text(plan))
        return bool(plan.entries)

    decide_and_publish(venue, network, decide)
    # Only now can the ledger have confirmed the decisions, for which the next steps wait.
    _print_steps(venue, signed[0], is_signed=True, as_json=as_json)


def _command(name: str, step: Step, venue: Path) -> str:
    command = "tapmesh " + _COMMANDS[name].format(venue=shlex.quote(str(venue)))
    return command if step.night is None else f"{command} --night {step.night}"


def _print_steps(venue: Path, plan: ClosingPlan, *, is_signed: bool, as_json: bool) -> None:
    with manager_holdings(venue) as holdings:
        reporter = NightReporter(holdings, unix_ms(), None, None)
        report = reporter.report()

        def read_journal() -> EventJournal:
            journal = cached_journal(venue, holdings, reporter)
            return add_claims(journal, holdings, read_unpaid_claims(venue, reporter.money.wristbands.payouts, {}))

        state = ClosingState(venue, holdings, report, read_journal)
        steps = closing_steps(state)
        verdict, is_finished = state.verdict, state.is_finished
    if as_json:
        listed = [{"step": name, "status": step.status.name.lower(), "text": step.text} for name, step in steps.items()]
        progress: dict[str, Any] = {
            "is_signed": is_signed,
            "steps": listed,
            "verdict": verdict,
            "finished": is_finished,
        }
        print_json({**closing_document(plan), **progress})
        return
    rows = []
    for part, names in closing_parts(state, steps).items():
        rows += [("", "", ""), (part, "Status", "Command")]
        rows += [(f"  {STEPS[name].title}", steps[name].status, _command(name, steps[name], venue)) for name in names]
    echo_lines([*format_table(rows, "<<<"), ""])
    for name, step in steps.items():
        if step.status in {Status.NEXT, Status.CHECK} and name != "summary":  # Its text is the verdict.
            echo_lines([f"{STEPS[name].title}. {step.text}"])
    echo_lines([verdict])
