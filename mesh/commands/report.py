"""`tapmesh report`: what a register took, from any device that has its log."""

from __future__ import annotations

import csv
import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from io import StringIO
from pathlib import Path
from typing import Final

import click

from mesh.commands.inspection import resolve_device_directory
from mesh.commands.output import echo, exit_on_error
from mesh.core.currency import Currency
from mesh.entries.sale import PaymentMethod
from mesh.errors import LocalError, PeerError, StorageError
from mesh.shell.service.status_text import truncate
from mesh.shell.storage.register_logs import RegisterJournal, RegisterJournals, read_journals
from mesh.shell.system.files import require_absent, write_new_file
from mesh.views.register import z_report
from mesh.views.register.sales import (
    DaySales,
    SalesGroup,
    SalesTotal,
    format_plain_amount,
    group_sales,
    spreadsheet_rows,
)

_NAME_CHARS: Final = 28
_DAY_CHARS: Final = 24


class ZReportMismatch(PeerError):
    """What a register signed in a close is not what its entries come to; everything was shown."""


class NotWhole(StorageError):
    """Something in the store could not be read; the report tells of the rest."""


class NoSuchZReport(LocalError):
    """The register signed no report with this number."""


@click.command()
@click.argument("place", type=click.Path(path_type=Path), metavar="[DIR]", required=False)
@click.option("--dir", "directory", type=click.Path(path_type=Path), help="The device's directory; or say it alone.")
@click.option("--of", "name", help="Another register, by its name, whose log has come to this device.")
@click.option("--z", "number", type=click.IntRange(min=1), help="All of the report with this number.")
@click.option(
    "--csv",
    "to_csv",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Write it all to this new file: by day, hour, product, VAT and how it was paid.",
)
@click.option("--json", "as_json", is_flag=True, help="One JSON object a day, for programs.")
def report(
    place: Path | None, directory: Path | None, name: str | None, number: int | None, to_csv: Path | None, as_json: bool
) -> None:
    """Show what the register in DIR took: every day, and the last one by product, VAT and hour. Also while it sells.

    A day goes from one count of the drawer to the next. What is shown is reckoned from the signed sales, and compared
    with what the register signed when the drawer was counted.

    \b
      tapmesh report ./crepes
      tapmesh report ./crepes --z 12
      tapmesh report ./crepes --csv july.csv
      tapmesh report ./bar-b --of "Bar A"
    """
    with exit_on_error():
        where = resolve_device_directory(place, directory)
        if to_csv is not None:
            require_absent(to_csv)
        library = read_journals(where, name)
        for books in library.journals:
            if as_json:
                _print_json(books, library)
            else:
                for line in _register_lines(books, library, number):
                    echo(line)
        if to_csv is not None:
            days = ((books.register.name, one) for books in library.journals for one in books.days)
            write_new_file(
                to_csv, _encode_csv(spreadsheet_rows(days, library.product_name, _format_hour, library.currency))
            )
            if not as_json:
                echo(f"Written for a spreadsheet: {to_csv}")
        _raise_if_inconsistent(library)


def _raise_if_inconsistent(library: RegisterJournals) -> None:
    """Everything was shown; now what is wrong with it."""
    if library.problems:
        raise NotWhole(
            f"{'; '.join(library.problems)}. What was shown is of everything else. Nothing was changed: keep a copy of "
            f"these files"
        )
    wrong = [(books, one) for books in library.journals for one in books.days if not one.ties_out]
    if wrong:
        names = ", ".join(f"Z {one.day.z} of {books.register.name}" for books, one in wrong)
        why = (
            "Entries are missing here: let this device meet the others, and ask again"
            if any(books.missing for books, _ in wrong)
            else "Keep its directory, and compare its printed report with this one"
        )
        raise ZReportMismatch(f"{names}: the sales that are here are not what the register signed at its close. {why}")


# -- For people --------------------------------------------------------------------------------------------------------


def _register_lines(books: RegisterJournal, library: RegisterJournals, number: int | None) -> Iterator[str]:
    currency = library.currency
    yield f"{books.register.name}, amounts in {currency.code}"
    if books.missing:
        yield f"{books.missing} entries of it have not come to this device yet: what is shown may be too little."
    if books.invalid:
        yield f"{books.invalid} entries of it do not count: its log forked, it was revoked, or they break a rule."
    if not books.days:
        yield "nothing was sold yet"
        return
    if number is None:
        yield from _days_table(books.days, currency)
        shown = next((one for one in reversed(books.days) if one.sales), None)
    else:
        shown = next((one for one in books.days if one.signed is not None and one.day.z == number), None)
        if shown is None:
            raise NoSuchZReport(f"{books.register.name} signed no Z {number} that is known here")
        yield from z_report.z_report_lines(shown.day, _heading(books, library), currency)
    if shown is not None:
        yield ""
        yield from _breakdown_lines(shown, library)


def _days_table(days: Sequence[DaySales], currency: Currency) -> Iterator[str]:
    """A line for each day, then their sum."""
    used = sorted({kind for one in days for kind, paid in one.day.tenders.items() if paid.in_minor or paid.back_minor})
    heads = ("sold", "VAT", *(z_report.TENDERS[kind].lower() for kind in used), "difference")
    yield f"{'':<{_DAY_CHARS}}{'receipts':>9}" + "".join(f"{head:>11}" for head in heads)

    def row(name: str, some: Sequence[DaySales], difference: int | None) -> str:
        amounts = [sum(one.day.sold_minor for one in some), sum(map(_vat_minor, some))]
        amounts += [sum(_net_paid_minor(one, kind) for one in some) for kind in used]
        shown = [format_plain_amount(amount, currency) for amount in amounts]
        shown.append("" if difference is None else format_plain_amount(difference, currency))
        count = sum(one.day.receipts for one in some)
        return f"{name:<{_DAY_CHARS}}{count:>9}" + "".join(f"{text:>11}" for text in shown).rstrip()

    for one in days:
        name = (
            f"Z {one.day.z:<4} {_format_minute(one.day.closed_ms)}"
            if one.signed
            else f"open   {_format_minute(one.day.opened_ms)}"
        )
        yield row(name, [one], _drawer_difference(one)) + ("" if one.ties_out else "  NOT WHAT IT SIGNED")
    yield row("all", days, sum(_drawer_difference(one) or 0 for one in days))


def _vat_minor(one: DaySales) -> int:
    return sum(rate.gross_minor - rate.net_minor for rate in one.day.rates.values() if rate.net_minor is not None)


def _net_paid_minor(one: DaySales, kind: PaymentMethod) -> int:
    paid = one.day.tenders.get(kind)
    return 0 if paid is None else paid.in_minor - paid.back_minor


def _drawer_difference(one: DaySales) -> int | None:
    """What the drawer had too much; not before it was counted."""
    counted = one.day.drawer.counted_minor
    return None if counted is None else counted - one.day.expected_minor


def _breakdown_lines(one: DaySales, library: RegisterJournals) -> Iterator[str]:
    """One day by product, by VAT, and by the hour."""
    found, currency = group_sales(one.sales, library.product_name, _format_hour), library.currency
    yield f"Z {one.day.z}, by product" if one.signed else "The day that is open, by product"
    yield from _subtotal_lines(found, lambda place: place.product, currency, by_amount=True)
    yield "by VAT rate"
    yield from _subtotal_lines(found, _rate_label, currency, by_amount=True)
    yield "by hour"
    yield from _subtotal_lines(found, lambda place: place.hour, currency)


def _subtotal_lines(
    found: dict[SalesGroup, SalesTotal],
    key: Callable[[SalesGroup], str],
    currency: Currency,
    *,
    by_amount: bool = False,
) -> Iterator[str]:
    summed: defaultdict[str, SalesTotal] = defaultdict(SalesTotal)
    for place, one in sorted(found.items()):
        summed[key(place)].add(one.quantity, one.gross_minor, one.net_minor)
    order = sorted(summed.items(), key=lambda item: -item[1].gross_minor) if by_amount else summed.items()
    for name, one in order:
        vat = "" if one.net_minor is None else f"  VAT {format_plain_amount(one.gross_minor - one.net_minor, currency)}"
        amount = format_plain_amount(one.gross_minor, currency)
        yield f"  {truncate(name, _NAME_CHARS):<{_NAME_CHARS}}{one.quantity:>7}{amount:>12}{vat}"


def _rate_label(place: SalesGroup) -> str:
    if place.kind != "sale":
        return f"{place.kind}s"
    return "none stated" if place.rate < 0 else f"{place.rate / 100:g} %"


def _heading(books: RegisterJournal, library: RegisterJournals) -> z_report.ReportHeading:
    return z_report.ReportHeading(books.register.name, _format_minute, library.cashier_name)


def _format_minute(time_ms: int) -> str:
    """By this machine's zone."""
    return _time(time_ms, "%Y-%m-%d %H:%M")


def _format_hour(time_ms: int) -> str:
    return _time(time_ms, "%Y-%m-%d %H:00")


def _time(time_ms: int, form: str) -> str:
    """The register's claim; some claims lie beyond every calendar."""
    try:
        return datetime.fromtimestamp(time_ms / 1000).astimezone().strftime(form)
    except (ValueError, OverflowError, OSError):
        return f"{time_ms} ms"


# -- For programs ------------------------------------------------------------------------------------------------------


def _print_json(books: RegisterJournal, library: RegisterJournals) -> None:
    for one in books.days:
        fields = z_report.z_report_fields(one.day, _heading(books, library))
        standing = {"ties_out": one.ties_out, "missing_entries": books.missing, "not_counted": books.invalid}
        echo(json.dumps({**fields, "fingerprint": books.register.fingerprint, **standing}, ensure_ascii=False))


def _encode_csv(table: Iterable[Sequence[object]]) -> bytes:
    """As spreadsheets read it: with a byte order mark, or they take names for another encoding."""
    written = StringIO(newline="")
    csv.writer(written).writerows(table)
    return written.getvalue().encode("utf-8-sig")
