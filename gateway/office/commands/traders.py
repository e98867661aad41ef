"""`tapmesh traders`: assign bars to traders, record payments, and issue and verify statements."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, Final

import click
import trio

from gateway.office.commands.publish import (
    Publication,
    fetch_if_reachable,
    network_options,
    report_publication,
    sync_with_devices,
)
from mesh.commands.default_venue import default_venue
from mesh.commands.inspection import print_json
from mesh.commands.options import (
    EXISTING_DIRECTORY,
    FILE,
    decimal_comma_option,
    json_option,
    option_group,
    venue_option,
)
from mesh.commands.output import echo_lines
from mesh.commands.report_source import NightType, ReportRequest, open_source
from mesh.core.certificate import parse_venue_root
from mesh.errors import LocalError
from mesh.limits import NIGHTS_MAX
from mesh.office.location import device_of
from mesh.office.traders import actions, drafts, text
from mesh.office.traders.book import TraderBook
from mesh.office.traders.evidence import check_documents, verify_evidence
from mesh.office.traders.office import Presentation, TraderOffice, at_office, today
from mesh.payments.service.night import open_holdings
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.scope import NightChoice
from mesh.shell.identity.keys import read_certificate
from mesh.translations import LANGUAGES, load_catalogue

_NIGHT: Final = click.IntRange(1, NIGHTS_MAX)
_night_options: Final = option_group(
    click.option("--from-night", type=_NIGHT, help="From this night on [default: all nights]."),
    click.option("--night", type=_NIGHT, help="Only for this night."),
)
_SOURCE: Final = click.option(
    "--from",
    "source",
    type=EXISTING_DIRECTORY,
    help="Also read the directory of the ledger or a gateway, if the office cannot sync with the devices.",
)
_office_options: Final = option_group(venue_option, _SOURCE, network_options)
"""The options that :func:`_at_office` takes."""


class _Percent(click.ParamType):  # type: ignore[type-arg]
    """Converts to hundredths of a percent."""

    name = "percent"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> int:
        try:
            return drafts.parse_rate(str(value))
        except drafts.Refused as error:
            self.fail(f"{error}.", param, ctx)


def _at_office(
    work: Callable[[TraderOffice], Awaitable[list[str]]], venue: Path, source: Path | None, **network: Any
) -> None:
    """Fetch the newest entries, do the work, print its lines, and publish what it signed."""
    is_reachable = fetch_if_reachable(venue, **network)
    with nullcontext() if source is None else open_holdings(source) as holdings:
        lines, has_signed = trio.run(at_office, venue, work, holdings)
    del holdings  # Publishing loads the office's views.
    echo_lines(lines)
    if not has_signed:
        return
    publication = sync_with_devices(venue, **network, quiet=True) if is_reachable else Publication(venue)
    problem = "No device was reached, so the new records are not published, and only this office has them"
    report_publication(venue, publication, problem)


def _select_nights(from_night: int | None, night: int | None) -> range | None:
    if from_night and night:
        raise click.UsageError("pass either --from-night or --night; nothing was changed")
    if night:
        return range(night, night + 1)
    return drafts.ALL_NIGHTS[from_night - 1 :] if from_night else None


@click.group()
def traders() -> None:
    """Assign bars to traders, record payments, and issue signed statements.

    The commands that sign first sync with the devices on this network. Add --no-mdns to skip that.
    """


@traders.command()
@click.argument("name", metavar="TRADER")
@click.argument("bars", metavar="[BAR]...", nargs=-1)
@click.option("--commission", "rate", type=_Percent(), help="The organiser's share of sales, for the whole event.")
@click.option("--commission-vat", "vat_rate", type=_Percent(), help="VAT that is added to the commission.")
@click.option("--on-net/--on-gross", default=None, help="Charge commission on sales without VAT [default: with VAT].")
@click.option("--address", help="The trader's postal address, printed on its receipts; '-' removes it.")
@click.option("--vat-number", help="The trader's VAT number, printed on its receipts; '-' removes it.")
@_night_options
@_office_options
def assign(
    name: str,
    bars: Sequence[str],
    rate: int | None,
    vat_rate: int | None,
    on_net: bool | None,
    from_night: int | None,
    night: int | None,
    **options: Any,
) -> None:
    """Assign bars to a trader, or change its commission or the details on its receipts.

    TRADER is a business name. Every device stores it for good, so do not use a private person's name. BAR is the name
    or fingerprint of a reader or till. A name includes replaced devices, and a replacement inherits its traders.
    """
    nights = _select_nights(from_night, night)
    work = partial(actions.assign, name=name, bars=bars, nights=nights, rate=rate, vat_rate=vat_rate, is_on_net=on_net)
    details = options.pop("address"), options.pop("vat_number")
    _at_office(partial(work, address_and_vat_number=details), **options)


@traders.command()
@click.argument("bars", metavar="BAR...", nargs=-1, required=True)
@_night_options
@_office_options
def unassign(bars: Sequence[str], from_night: int | None, night: int | None, **options: Any) -> None:
    """Make bars the organiser's own again."""
    nights = _select_nights(from_night, night)
    _at_office(lambda office: actions.unassign(office, bars, nights), **options)


@traders.command()
@click.argument("name", metavar="TRADER")
@click.argument("amount")
@click.option(
    "--date",
    "when",
    type=click.DateTime(["%Y-%m-%d", "%d.%m.%Y"]),
    metavar="YYYY-MM-DD",
    help="The day of the payment [default: today].",
)
@click.option("--received", is_flag=True, help="The trader paid the organiser.")
@click.option("--again", is_flag=True, help="Record a further payment of an amount that is already recorded.")
@_office_options
def pay(name: str, amount: str, when: datetime | None, *, received: bool, again: bool, **options: Any) -> None:
    """Record a payment to a trader. This moves no money.

    Repeating the command records nothing more. 'tapmesh traders cancel-payment' corrects a mistake.
    """
    day = None if when is None else when.date()
    try:
        drafts.check_payment_day(day, today())
    except drafts.Refused as error:
        raise click.UsageError(f"{error}.") from error
    _at_office(lambda office: actions.pay(office, name, amount, day, received=received, again=again), **options)


@traders.command()
@click.argument("till")
@click.argument("amount", required=False)
@click.option("--cash", metavar="AMOUNT", help="The cash in its drawer, with any that was taken out for safekeeping.")
@click.option("--float", "cash_float", metavar="AMOUNT", help="The change that it started with, and any added later.")
@click.option("--card", metavar="AMOUNT", help="Its card payments, from the terminal's report.")
@click.option("--night", type=_NIGHT, help="The night, if the till has withheld credits in several.")
@_office_options
def taken(
    till: str,
    amount: str | None,
    cash: str | None,
    cash_float: str | None,
    card: str | None,
    night: int | None,
    **options: Any,
) -> None:
    """Record what a trader's lost till took for top-ups that it never synced.

    Give --cash, --float and --card, from the night that the office's Lost till panel names. The result repeats that
    night. This subtracts what the statement already has, and charges the rest in place of the withheld credits. Repeat
    the command to correct it.

    If the money cannot be counted, give the AMOUNT that you have agreed for one night's credits instead.

    \b
    Example:
      tapmesh traders taken Booth --cash 280 --float 100 --card 50 --venue ./event
    """
    if amount is not None and (cash, cash_float, card) == (None, None, None):
        work = partial(actions.record_taken, name=till, amount=amount, night=night)
    elif amount is None and cash is not None and cash_float is not None and card is not None:
        work = partial(actions.record_count, name=till, night=night, cash=cash, cash_float=cash_float, card=card)
    else:
        raise click.UsageError("give all of --cash, --float and --card, or only AMOUNT; nothing was changed")
    _at_office(work, **options)


@traders.command("cancel-payment")
@click.argument("identifier", metavar="ID")
@_office_options
def cancel_payment(identifier: str, **options: Any) -> None:
    """Cancel a payment that was recorded by mistake. 'tapmesh traders list' shows its ID."""
    _at_office(lambda office: actions.cancel_payment(office, identifier), **options)


@traders.command()
@click.argument("names", metavar="[TRADER]...", nargs=-1)
@click.option("--out", type=click.Path(path_type=Path, file_okay=False), required=True, help="Directory for the files.")
@click.option("--night", type=NightType(), help="Only this night, or the corrections [default: the whole event].")
@click.option("--texts", default="en", show_default=True, help="Language of the page: en, de, fr, or a .po file.")
@decimal_comma_option
@json_option
@_office_options
def statement(
    names: Sequence[str],
    out: Path,
    night: NightChoice | None,
    texts: str,
    *,
    decimal_comma: bool,
    as_json: bool,
    **options: Any,
) -> None:
    """Issue signed statements, by default to all traders.

    Each has a printable page, a CSV file and an evidence file. If nothing has changed, the same statement is written
    again. Otherwise a new one replaces it, and shows the difference.
    """

    async def work(office: TraderOffice) -> list[str]:
        presentation = Presentation(load_catalogue(texts), texts if texts in LANGUAGES else "", decimal_comma)
        issues = await actions.issue_statements(office, names, night, out, presentation)
        if as_json:
            rows = [
                {**text.statement_fields(one.statement), "is_new": one.is_new, "evidence": f"{out / one.stem}.zip"}
                for one in issues
            ]
            print_json({"statements": rows})
            return []
        advice = f"The files are in {out}. Give each trader only its own three, and the venue's certificate."
        return [*text.issue_lines(issues), advice]

    _at_office(work, **options)


@traders.command("list")
@click.argument("source", type=click.Path(path_type=Path), required=False)
@click.option("--venue", type=EXISTING_DIRECTORY, help="Event directory: include the office's unpublished records.")
@click.option("--root", "root_file", type=FILE, help="Verify an archive against the venue's certificate.")
@json_option
def list_traders(source: Path | None, venue: Path | None, root_file: Path | None, *, as_json: bool) -> None:
    """Show what is still due to each trader, with its bars, payments and statements.

    SOURCE is the directory of the ledger or of a device, or the archive of a night. The default is the office, with
    the sales that it had at its last sync.
    """
    with _open_logs(source or venue or default_venue(), root_file) as sales:
        with _open_logs(venue, None) if source and venue else nullcontext(sales) as office:
            if office.views.root != sales.views.root:
                raise LocalError(f"{source} and {venue} belong to different events")
            book = TraderBook.read(*{id(one): one for one in (sales, office)}.values())
        overview = text.Overview(sales, book)
        if as_json:
            print_json(overview.fields())
        else:
            echo_lines(overview.lines())


def _open_logs(path: Path, root_file: Path | None) -> AbstractContextManager[Holdings]:
    """Also accept an event directory."""
    if not path.exists():
        raise LocalError(f"{path} does not exist")
    return open_source(ReportRequest(device_of(path), root_file, None))


@traders.command()
@click.argument("evidence", type=FILE)
@click.argument("documents", metavar="[DOCUMENT]...", type=FILE, nargs=-1)
@click.option("--root", "root_file", type=FILE, required=True, help="The venue's certificate ('tapmesh venue root').")
@json_option
def verify(evidence: Path, documents: Sequence[Path], root_file: Path, *, as_json: bool) -> None:
    """Recompute a statement from its evidence file, without the organiser.

    EVIDENCE is the statement's ZIP file. Each DOCUMENT, an HTML or CSV file, must be the one that was signed. The
    default is those beside EVIDENCE that have its name. Exits with code 3 if anything was altered.
    """
    if evidence.suffix.lower() in {".html", ".csv"}:
        evidence, documents = evidence.with_suffix(".zip"), [evidence, *documents]
    root = parse_venue_root(read_certificate(root_file, "the venue's root certificate"))
    verified = verify_evidence(evidence, root)
    files = documents or [path for path in map(evidence.with_suffix, (".html", ".csv")) if path.exists()]
    check_documents(verified, files)
    if as_json:
        print_json(text.verification_fields(verified, list(map(str, files))))
    else:
        echo_lines(text.verification_lines(verified, list(map(str, files))))
