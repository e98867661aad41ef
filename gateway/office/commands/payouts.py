"""`tapmesh payouts`: sign payout runs, export their bank files, and record what became of them."""

from collections.abc import Iterable, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import click

from gateway.office.bank_debits import save_debit, save_statement
from gateway.office.commands import claims as cli_claims
from gateway.office.commands.claims import page_options
from gateway.office.commands.printed_codes import codes
from gateway.office.commands.publish import (
    Publication,
    fetch_entries,
    network_options,
    report_publication,
    sync_with_devices,
)
from gateway.office.payout_connections import connect_office
from gateway.office.text import bank_outcomes
from gateway.office.text import payouts as reports
from gateway.office.text.claims import fetched_text
from mesh.commands.inspection import print_json
from mesh.commands.list_import import ImportDialogue, dry_run_option, read_list_file
from mesh.commands.options import FILE, decimal_comma_option, json_option, option_group, venue_option
from mesh.commands.output import echo, echo_lines, is_confirmed, is_declined
from mesh.commands.unpublished import office_command
from mesh.core.text import format_count
from mesh.errors import LocalError
from mesh.limits import STATEMENT_BYTES_MAX
from mesh.office.payouts.claims import update_payer
from mesh.office.payouts.debits import Debit, check_amount
from mesh.office.payouts.directory import DirectoryOffice, prepare_directory
from mesh.office.payouts.payer import PAYER_FIELDS, make_payer
from mesh.office.payouts.planning import Plan, event_config
from mesh.office.payouts.procedure import Reversal, cancel_run, confirm_run, record_paid, record_returns
from mesh.office.payouts.release import ExportOptions
from mesh.office.payouts.return_list import read_returns
from mesh.office.payouts.returns import Outcome, Return
from mesh.office.payouts.run_limits import RunLimits
from mesh.office.payouts.runs import FILE_METHODS, Run, find_runs, select_run, short_id
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.table import format_table
from mesh.payments.service.night import open_holdings
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority

_BANK_FILE: Final = click.Choice(list(FILE_METHODS), case_sensitive=False)


@click.group()
def payouts() -> None:
    """Pay guests' remaining balances to their bank accounts.

    Guests claim on the guest page, or you 'import' their claims. After the event, 'run' signs a payout for each claim,
    and 'export' writes the files for your bank.
    """


for _command in (
    cli_claims.fetch,
    cli_claims.import_command,
    cli_claims.claims_command,
    cli_claims.choose,
    cli_claims.retry,
    cli_claims.reject,
    cli_claims.contacts,
    cli_claims.erase,
    codes,
):
    payouts.add_command(_command)


@payouts.command()
@venue_option
@option_group(*(click.option(f"--{key}", help=f"{one.label}. {one.hint}".strip()) for key, one in PAYER_FIELDS.items()))
def payer(venue: Path, **typed: str | None) -> None:
    """Store the account to pay from, or show it.

    Options that you leave out keep their values, and an empty value removes one.
    """
    if (stored := update_payer(venue, {key: text for key, text in typed.items() if text is not None})) is None:
        echo("No account to pay from is stored. Give --name and --iban.")
    else:
        echo_lines(reports.payer_lines(stored))


@payouts.command()
@venue_option
@click.option("--sign", is_flag=True, help="Sign the payouts. Without this, nothing is signed.")
@click.option("--max-transfers", type=click.IntRange(1), metavar="COUNT", help="Most transfers in a run.")
@click.option("--max-total", metavar="AMOUNT", help="Largest sum of a run's transfers.")
@click.option("--all", "all_runs", is_flag=True, help="With a limit, make as many runs as it takes, not only one.")
@click.option("--allow-missing-taps", is_flag=True, help="Also pay wristbands whose taps have not all arrived.")
@page_options
@network_options
@json_option
def run(  # noqa: PLR0913 - one parameter per option
    venue: Path,
    page: str | None,
    *,
    sign: bool,
    max_transfers: int | None,
    max_total: str | None,
    all_runs: bool,
    allow_missing_taps: bool,
    no_page: bool,
    as_json: bool,
    **network: Any,
) -> None:
    """Preview a payout run, or sign it.

    The office first fetches updates from the devices, and new claims from the guest page. Signing needs an event that
    has ended, with all nights complete. Readers decline a wristband once they know of its payout. If your bank limits
    a file, give its limits: the next run takes the rest.
    """

    def review(plan: Plan) -> bool:
        if not as_json:
            echo_lines([*reports.plan_lines(plan), ""] if plan.runs else reports.plan_lines(plan))
        return sign

    is_reached = _fetch_entries(venue, network)
    plan, run_ids = _connect(venue, **network).create_runs(
        review,
        RunLimits(max_transfers, max_total or "", all_runs),
        page,
        use_page=not no_page,
        allow_missing_taps=allow_missing_taps,
        on_fetched=lambda fetched: click.echo(fetched_text(fetched), err=True),
    )
    if as_json:
        print_json(reports.plan_document(plan, run_ids))
    elif run_ids:
        echo(f"{reports.signed_text(run_ids)} Next:")
        echo(f"  {office_command(venue, 'payouts', 'export', '--all' if run_ids[1:] else short_id(run_ids[0]))}")
    elif plan.runs or plan.obstacles:
        echo_lines(f"This cannot be signed yet: {obstacle}." for obstacle in plan.obstacles)
        echo("Preview: nothing was signed." + ("" if plan.obstacles else " To go ahead, add --sign."))
    if run_ids:
        _publish(venue, network, is_reached=is_reached)


@payouts.command()
@click.argument("name", metavar="[RUN]...", nargs=-1)
@venue_option
@click.option("--all", "all_runs", is_flag=True, help="Export every run that awaits its files.")
@click.option("--name", "holder", metavar="NAME", help="Holder of the account to pay from, if not the stored payer.")
@click.option("--iban", help="IBAN of that account.")
@click.option("--bic", default="", help="Its BIC, if your bank requires it.")
@click.option(
    "--date", "day", type=click.DateTime(["%Y-%m-%d"]), metavar="YYYY-MM-DD", help="Execution date [default: today]."
)
@click.option(
    "--out",
    type=click.Path(path_type=Path, file_okay=False),
    default=Path(),
    help="Directory for the files [default: the current one].",
)
@click.option("--earlier-runs", metavar="RUN,...", help="After a restore: all runs exported so far, or 'none'.")
@decimal_comma_option
@page_options
@network_options
@json_option
def export(  # noqa: PLR0913 - one parameter per option
    name: tuple[str, ...],
    venue: Path,
    *,
    all_runs: bool,
    holder: str | None,
    iban: str | None,
    bic: str,
    day: datetime | None,
    out: Path,
    earlier_runs: str | None,
    page: str | None,
    decimal_comma: bool,
    no_page: bool,
    as_json: bool,
    **network: Any,
) -> None:
    """Write a signed run's bank files: pain.001 for SEPA, and CSV for other transfers.

    The office must reach the ledger, to make sure that no other office pays the same money. mDNS can find it too.
    Exporting again gives the same files. RUN may be left out if only one run awaits its export.
    """
    if name and all_runs:
        raise click.UsageError("give either runs or --all; nothing was exported")
    payers = [make_payer({"name": holder or "", "iban": iban or "", "bic": bic})] if holder or iban or bic else []
    today = datetime.now().astimezone().date()
    options = ExportOptions(today, payers, day.date() if day else None, decimal_comma, earlier_runs)
    prepare_directory(out)
    _fetch_entries(venue, network)
    office = _connect(venue, **network)
    for warning in office.export_warnings(options):
        click.echo(f"WARNING: {warning}", err=True)
        if is_declined("Export anyway?", use_stderr=True):
            raise LocalError("not confirmed, so nothing was released")
    exported = office.export(None if all_runs else name, options, out, page, use_page=not no_page)
    if as_json:
        print_json(reports.export_document(exported, as_list=all_runs or len(name) > 1))
    else:
        echo_lines(reports.export_lines(exported))


@payouts.command("list")
@click.argument("name", metavar="[RUN]", required=False)
@venue_option
@json_option
def list_command(name: str | None, venue: Path, *, as_json: bool) -> None:
    """List the payout runs that the office knows, or the payouts of one run."""
    runs, currency = _read_runs(venue)
    runs = runs if name is None else [select_run(runs, name)]
    if as_json and name is None:
        print_json({"currency": currency.code, "runs": list(map(reports.run_fields, runs))})
    elif as_json:
        listed = list(map(reports.payout_fields, runs[0].payouts))
        print_json({"currency": currency.code, **reports.run_fields(runs[0]), "payouts": listed})
    else:
        echo_lines(
            reports.runs_lines(runs, currency) if name is None else reports.payouts_lines(runs[0].payouts, currency)
        )


@payouts.command()
@click.argument("name", metavar="RUN")
@click.argument("amount")
@venue_option
@click.option("--file", type=_BANK_FILE, default="xml", show_default=True, help="The file that the bank executed.")
def debited(name: str, amount: str, venue: Path, file: str) -> None:
    """Compare the bank's debit with a run. A difference stays as a warning.

    Banks can drop single transfers from a file. 'returned --from' makes the same check from a camt statement.
    """
    runs, currency = _read_runs(venue)
    check = check_amount(select_run(runs, name), file, amount, currency)
    save_debit(venue, check)
    echo_lines(bank_outcomes.debit_lines(check, currency))


@payouts.command()
@click.argument("payment_ids", metavar="[PAYMENT_ID]...", nargs=-1)
@venue_option
@click.option("--from", "file", type=FILE, help="A camt statement, also zipped, or a list of payment ids.")
@click.option(
    "--all-returned", is_flag=True, help="State that every row in the list came back, if it does not show that."
)
@dry_run_option
@network_options
def returned(
    payment_ids: tuple[str, ...], venue: Path, file: Path | None, *, all_returned: bool, dry_run: bool, **network: Any
) -> None:
    """Record transfers that the bank has returned or dropped.

    Import your bank statement as camt.052, camt.053 or camt.054, which also checks its debits against the runs. Or give
    the transfer's end-to-end reference as PAYMENT_ID. The balance is restored, and the guest must make a new claim.
    """
    if bool(payment_ids) == bool(file):
        raise click.UsageError("give either payment ids or --from; nothing was changed")
    reported: Sequence[str | Return | Debit] = payment_ids
    if file is not None:
        data = read_list_file(file, csv_bytes_max=STATEMENT_BYTES_MAX, meaning="the statement or list of returns")
        question = "Unclear: {}.\nDoes your bank statement show that every row came back?"
        reported = read_returns(
            data, ImportDialogue().note, lambda doubts: all_returned or is_confirmed(question.format(doubts))
        )
    is_reached = _fetch_entries(venue, network)
    office = _connect(venue, **network)
    returns = record_returns(office, reported, lambda one: _review(bank_outcomes.returns_preview(one), dry_run))
    if not dry_run:
        save_statement(venue, returns)
    outcomes = {
        Outcome.NEW: "is recorded as returned. The guest can claim again, or use 'payouts retry' or 'payouts reject'",
        Outcome.KNOWN: "was already recorded as returned",
    }
    lines = (
        f"Payment {payout.id.hex()} for wristband {wristband_number(payout.body.card)} {text}."
        for outcome, text in outcomes.items()
        for payout in returns.payouts(outcome)
    )
    _finish(venue, network, lines, dry_run=dry_run, is_reached=is_reached)


@payouts.command()
@click.argument("name", metavar="RUN")
@venue_option
@click.option("--not-submitted", is_flag=True, help="Also cancel exported payouts: the bank will never pay the files.")
@click.option("--file", type=_BANK_FILE, help="Cancel only this file.")
@dry_run_option
@network_options
def cancel(name: str, venue: Path, file: str | None, *, not_submitted: bool, dry_run: bool, **network: Any) -> None:
    """Cancel a run, so that a later run can pay its claims.

    Use --not-submitted only if the bank has rejected the run's files or never received them, and you have destroyed
    every copy. Otherwise guests are paid twice. If it has paid one of two files, name the other with --file.
    """

    def review(reversal: Reversal) -> bool:
        return _review(bank_outcomes.cancel_preview(reversal, name, file), dry_run)

    is_reached = _fetch_entries(venue, network)
    cancelled = cancel_run(_connect(venue, **network), name, review, not_submitted=not_submitted, file=file)
    line = f"Cancelled {format_count(len(cancelled.payouts), 'payout')}. The next run includes their claims."
    _finish(venue, network, [line], dry_run=dry_run, is_reached=is_reached)


@payouts.command()
@click.argument("names", metavar="PAYMENT_ID|RUN...", nargs=-1, required=True)
@venue_option
@click.option("--file", type=_BANK_FILE, help="Of a run, correct only this file.")
@dry_run_option
@network_options
def paid(names: tuple[str, ...], venue: Path, file: str | None, *, dry_run: bool, **network: Any) -> None:
    """Correct a wrong return or cancellation: the bank has paid.

    Give the ids of the transfers that did not come back, or of a run whose exported files you cancelled by mistake.
    The balances are debited again. A run's returned transfers stay returned.
    """
    is_reached = _fetch_entries(venue, network)
    office = _connect(venue, **network)
    corrected = record_paid(office, names, lambda one: _review(bank_outcomes.paid_preview(one), dry_run), file)
    line = f"Recorded {format_count(len(corrected.payouts), 'payout')} as paid."
    _finish(venue, network, [line], dry_run=dry_run, is_reached=is_reached)


@payouts.command()
@click.argument("name", metavar="RUN")
@venue_option
@network_options
def confirm(name: str, venue: Path, **network: Any) -> None:
    """Confirm that a run exported by a revoked manager is genuine, so that it counts as paid."""
    is_reached = _fetch_entries(venue, network)
    run = confirm_run(_connect(venue, **network), name)
    echo(f"Confirmed run {run.name}." if run.needs_confirmation else f"Run {run.name} needs no confirmation.")
    _publish(venue, network, is_reached=is_reached)


def _read_runs(venue: Path) -> tuple[list[Run], Currency]:
    open_authority(venue / AUTHORITY_DIRECTORY)
    with open_holdings(venue / MANAGER_DIRECTORY) as holdings:
        return find_runs(holdings.views), event_config(holdings.views).currency


def _review(preview: bank_outcomes.Preview, dry_run: bool) -> bool:
    echo_lines([*(format_table(preview.table) if preview.table else ()), *preview.lines])
    if preview.changes_anything and not dry_run and is_declined(preview.title):
        raise LocalError("not confirmed, so nothing was changed")
    return not dry_run


def _finish(venue: Path, network: dict[str, Any], lines: Iterable[str], *, dry_run: bool, is_reached: bool) -> None:
    if dry_run:
        ImportDialogue().end_dry_run()
    else:
        echo_lines(lines)
        _publish(venue, network, is_reached=is_reached)


def _connect(venue: Path, ledger: str | None, **network: Any) -> DirectoryOffice:
    def sync(address: str | None) -> None:
        sync_with_devices(venue, **network, ledger=address, quiet=True).raise_if_interrupted()

    return connect_office(venue, sync, ledger, network["interface"], mdns=network["mdns"])


def _fetch_entries(venue: Path, network: dict[str, Any]) -> bool:
    is_reached = bool(fetch_entries(venue, **network).reached)
    if not is_reached:
        click.echo("WARNING: no device was reached, so the office may be out of date.", err=True)
    return is_reached


def _publish(venue: Path, network: dict[str, Any], *, is_reached: bool) -> None:
    publication = sync_with_devices(venue, **network, quiet=True) if is_reached else Publication(venue)
    report_publication(venue, publication)
