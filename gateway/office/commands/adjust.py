"""`tapmesh adjust`: post missing taps, record payments by hand, correct amounts and expire balances."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from gateway.office.commands.claims import page_options
from gateway.office.commands.publish import decide_and_publish, network_options
from gateway.office.expiry import expire_balances
from gateway.office.text.adjustments import manual_adjustments, plan_document, plan_lines, signed_text
from gateway.office.totals import CARD_HINT, CASH_HINT, TotalsPreview, record_totals, recorded_text
from mesh.commands.inspection import print_json
from mesh.commands.options import json_option, option_group, venue_option
from mesh.commands.output import echo, echo_lines, is_declined
from mesh.office.adjustments.expiry import plan_restoration
from mesh.office.adjustments.manual import parse_party, plan_cancellation, plan_correction, plan_payment
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.adjustments.plan import AdjustmentPlan, CannotAdjust, Draft, adjust, list_adjustments
from mesh.office.adjustments.refunds import plan_purchase_refund
from mesh.office.manager import manager_holdings
from mesh.office.revoke import resolve_devices
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.views.adjusting.unposted import Verdict
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.gap_split import CountAs
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority

_NOTE: Final = click.option("--note", default="", help="The reason. Every device stores it, so name no guest.")
_PARTIES: Final = "venue, wristband:NUMBER, bar:NAME, till:NAME or trader:NAME [default: venue]."
preview_options: Final = option_group(
    click.option("--dry-run", is_flag=True, help="Show the preview, and sign nothing."),
    click.option("--yes", is_flag=True, help="Do not ask for confirmation on a terminal."),
)
signing_options: Final = option_group(venue_option, preview_options, network_options, json_option)


def review_plan(plan: AdjustmentPlan, *, dry_run: bool, yes: bool, as_json: bool = False) -> None:
    """Print the preview, and return only if the command is to go on."""
    if not as_json:
        echo_lines(plan_lines(plan))
    if dry_run:
        _print_result(plan, is_signed=False, as_json=as_json)
        raise click.exceptions.Exit
    if not (plan.is_empty or yes or as_json) and is_declined("Sign this?"):
        raise CannotAdjust("nothing was signed")


def _print_result(plan: AdjustmentPlan, *, is_signed: bool, as_json: bool) -> None:
    if as_json:
        print_json({**plan_document(plan), "is_signed": is_signed})
    else:
        echo(signed_text(plan) if is_signed else "Preview: nothing was signed.")


def _run(
    action: Callable[..., AdjustmentPlan], venue: Path, *, dry_run: bool, yes: bool, as_json: bool, **network: Any
) -> None:
    def decide() -> bool:
        plan = action(venue, review=partial(review_plan, dry_run=dry_run, yes=yes, as_json=as_json))
        _print_result(plan, is_signed=True, as_json=as_json)
        return not plan.is_empty

    decide_and_publish(venue, network, decide)


def sign_plan(draft: Draft, **options: Any) -> None:
    _run(partial(adjust, draft=draft), **options)


@click.group("adjust")
def adjust_command() -> None:
    """Move amounts between wristbands, bars, traders and the venue.

    Each command shows a preview, signs adjustments and publishes them. Repeating it signs nothing more.
    """


@adjust_command.command("missing-taps")
@click.argument("names", metavar="[DEVICE]...", nargs=-1)
@click.option("--decide", type=click.Choice([one.value for one in Verdict]), help="What to do with taps in doubt.")
@click.option("--wristband", metavar="NUMBER", help="Only this wristband. --decide then also revises posted taps.")
@click.option("--bar", metavar="NAME", help="The device that made the taps in doubt [default: the last writer].")
@click.option("--night", type=click.IntRange(1), help="The night of taps that could belong to several.")
@click.option(
    "--count-as",
    type=click.Choice([one.value for one in CountAs]),
    help="Count ambiguous amounts as sales and voids, top-ups and cash payouts, ticket credit, or returned deposits.",
)
@_NOTE
@signing_options
def missing_taps(
    names: tuple[str, ...],
    decide: str | None,
    wristband: str | None,
    bar: str | None,
    night: int | None,
    count_as: str | None,
    note: str,
    **options: Any,
) -> None:
    """Post the taps that only wristbands show, and resolve untrusted or interrupted ones.

    Without DEVICE, this covers all written-off, retired and revoked devices. Taps in doubt need --decide: 'accept'
    believes them, 'sales-only' believes only purchases, and 'reject' neither charges nor credits the guest. An
    adjustment lapses when the real entry arrives.
    """
    venue, verdict = options["venue"], None if decide is None else Verdict(decide)
    choice = None if count_as is None else CountAs(count_as)

    def draft(holdings: Holdings) -> AdjustmentPlan:
        resolve = partial(resolve_devices, open_authority(venue / AUTHORITY_DIRECTORY), venue)
        return plan_missing_taps(
            holdings, resolve(names), verdict, wristband, resolve([bar])[-1] if bar else None, note, night, choice
        )

    sign_plan(draft, **options)


@adjust_command.command()
@click.argument("wristband")
@click.argument("amount")
@_NOTE
@signing_options
def paid(wristband: str, amount: str, note: str, **options: Any) -> None:
    """Record that you paid a guest by hand.

    Use this for a payment outside the tills and the payout runs, so that they do not repeat it.
    """
    sign_plan(partial(plan_payment, wristband=wristband, amount=amount, note=note), **options)


@adjust_command.command()
@click.argument("amount")
@click.option("--from", "source", metavar="PARTY", default="venue", help=f"Who pays: {_PARTIES}")
@click.option(
    "--to", "target", metavar="PARTY", default="venue", help=f"Who receives: deposits (from a trader), {_PARTIES}"
)
@click.option("--night", type=click.IntRange(1), help="The night that it belongs to [default: the current one].")
@click.option(
    "--replaces",
    metavar="TAP",
    default="",
    help="The id of the tap that this makes up for, the register of a tap that never synced, or 'none'.",
)
@_NOTE
@signing_options
def correct(amount: str, source: str, target: str, night: int | None, replaces: str, note: str, **options: Any) -> None:
    """Move an amount from one party to another.

    A bar's amount counts as wristband sales, with commission, and a till's as top-ups. A trader's changes only what
    the trader is due. If the wristband may lack a tap, this lists the choices for --replaces, and signs nothing
    without one.
    """
    payer, payee = parse_party(source), parse_party(target)
    sign_plan(lambda holdings: plan_correction(holdings, amount, payer, payee, note, night, replaces), **options)


@adjust_command.command()
@click.argument("wristband")
@click.argument("tap")
@click.argument("amount", required=False)
@_NOTE
@signing_options
def refund(wristband: str, tap: str, amount: str | None, note: str, **options: Any) -> None:
    """Refund a purchase, at its seller's expense.

    'tapmesh cases history WRISTBAND' lists the taps. AMOUNT defaults to all that is left of the price, without
    deposits and tips.
    """
    sign_plan(partial(plan_purchase_refund, wristband=wristband, tap=tap, amount=amount, note=note), **options)


@adjust_command.command()
@page_options
@signing_options
def expire(page: str | None, *, no_page: bool, **options: Any) -> None:
    """Move all unclaimed balances, and lost tills' unattributed money, to the venue.

    Do this only when your terms and your country's law allow it. Balances with a claim, an open case or missing taps
    stay owed.
    """
    _run(partial(expire_balances, page=page, use_page=not no_page), **options)


@adjust_command.command()
@click.argument("wristband", required=False)
@signing_options
def restore(wristband: str | None, **options: Any) -> None:
    """Restore a wristband's expired balance, or all of them."""
    sign_plan(partial(plan_restoration, wristband=wristband), **options)


@adjust_command.command()
@click.argument("wanted_id", metavar="ID")
@signing_options
def cancel(wanted_id: str, **options: Any) -> None:
    """Cancel a payment by hand, a correction, a refund or a posted gap."""
    sign_plan(partial(plan_cancellation, wanted_id=wanted_id), **options)


@adjust_command.command()
@click.option("--cash", metavar="AMOUNT", required=True, help=CASH_HINT)
@click.option("--card", metavar="AMOUNT", required=True, help=CARD_HINT)
@venue_option
@preview_options
@network_options
def totals(cash: str, card: str, venue: Path, *, dry_run: bool, yes: bool, **network: Any) -> None:
    """Record the cash and card totals that really arrived.

    They cover the whole event, and replace any earlier ones. Leave out traders' tills, and what traders have paid you.
    """

    def review(preview: TotalsPreview) -> None:
        currency = preview.journal.summary.currency
        rows = [(label, *map(currency.format_plain, amounts)) for label, *amounts in preview.rows()]
        echo_lines(format_table([(currency.code, "Expected", "Received", "Difference"), *rows], "<>>>"))
        echo_lines(preview.notes())
        if dry_run:
            echo("Preview: nothing was signed.")
            raise click.exceptions.Exit
        if not yes and is_declined("Sign this?"):
            raise CannotAdjust("nothing was signed")

    def decide() -> bool:
        is_new = record_totals(venue, cash, card, review)
        echo(recorded_text(is_new=is_new))
        return is_new

    decide_and_publish(venue, network, decide)


@adjust_command.command("list")
@venue_option
@json_option
def list_command(venue: Path, *, as_json: bool) -> None:
    """Show the adjustments in effect. --json lists every one."""
    open_authority(venue / AUTHORITY_DIRECTORY)
    with manager_holdings(venue) as holdings:
        listed = list_adjustments(holdings.views)
    if as_json:
        print_json(plan_document(listed))
        return
    rows = [(key, *cells) for key, cells in manual_adjustments(listed).items()]
    table = format_table([("Id", "From", "To", "Amount", "Note"), *rows], "<<<><") if rows else []
    lines = join_sections(plan_lines(listed, "In effect"), format_section("Payments by hand and corrections", table))
    echo_lines(list(lines) or ["There are no adjustments."])
