"""Creating or updating a stall from the command line. Everything is checked and confirmed before the first write."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import trio

from mesh.commands.list_import import ImportDialogue, read_price_file
from mesh.core.device_name import plain_name
from mesh.errors import LocalError
from mesh.office.list_import import preview_first_prices, preview_prices
from mesh.office.location import STALL_OFFICE
from mesh.office.seller import seller_changes, vat_number_warning
from mesh.office.spreadsheets.prices import PriceRow
from mesh.office.state import load_office
from mesh.payments.formats.cash_rounding import NO_ROUNDING, default_increment, parse_increment
from mesh.payments.formats.currencies import known_currency
from mesh.payments.formats.currency import Currency
from mesh.shell.identity.keys import load_identity
from reader.program.stall import change_cash_rounding, change_prices, change_seller, check_new_stall, make_stall


@dataclass(frozen=True, slots=True)
class StallSetup:
    """The options as given on the command line; None where one was omitted."""

    name: str | None = None
    prices: Path | None = None
    currency: str | None = None
    rounding: str | None = None
    seller: Mapping[str, str] = field(default_factory=dict)
    """The seller's details that were given, by field of the venue configuration."""


def create_stall(directory: Path, setup: StallSetup, default_currency: str, dialogue: ImportDialogue) -> None:
    if setup.name is None:
        raise LocalError(
            f"there is no stall in {directory} yet. To create one, give its name: tapmesh stall open {directory} "
            "--name 'Crêpes Marie'. Nothing was created"
        )
    name, currency = plain_name(setup.name), known_currency(setup.currency or default_currency)
    increment = default_increment(currency) if setup.rounding is None else parse_increment(setup.rounding, currency)
    seller = seller_changes(setup.seller, currency, None)
    check_new_stall(directory, name)
    products: Sequence[PriceRow] = ()
    if setup.prices is not None:
        preview = preview_first_prices(currency, name, read_price_file(setup.prices), dialogue.note)
        dialogue.review_prices(preview)
        products = preview.rows
    if dialogue.dry_run:
        dialogue.print(f"{name} would be created in {directory}, with the currency {currency.code}.")
    else:
        trio.run(make_stall, directory, name, currency, products, increment)
        summary = f"products: {len(products)}" if products else "without a price list you enter amounts manually"
        dialogue.print(f"{name} is ready in {directory}; {summary}.")
        dialogue.print(
            f"Its currency is {currency.code} and cannot be changed later. For a different one, close the stall now,\n"
            f"delete {directory}, and open it again with --currency."
        )
    if increment != NO_ROUNDING:
        dialogue.print(_describe_rounding(increment, currency, dialogue))
    if seller:
        _change_seller(directory, seller, dialogue)


def update_stall(directory: Path, setup: StallSetup, dialogue: ImportDialogue) -> None:
    """Check the name and currency against an existing stall, and update the prices and rounding that were given."""
    name = load_identity(directory).certificate.name
    if setup.name is not None and plain_name(setup.name) != name:
        raise LocalError(
            f"the stall in {directory} is called {name!r} and cannot be renamed; nothing was changed. Use "
            "another directory for a new stall"
        )
    if (setup.prices, setup.currency, setup.rounding) == (None, None, None) and not setup.seller:
        return
    data = None if setup.prices is None else read_price_file(setup.prices)
    office = trio.run(partial(load_office, directory / STALL_OFFICE, read_only=dialogue.dry_run))
    currency = office.config.currency
    if setup.currency is not None and known_currency(setup.currency) != currency:
        raise LocalError(
            f"{name} sells in {currency.code}, which cannot be changed; nothing was changed. For another "
            "currency, create a new stall in another directory"
        )
    increment = None if setup.rounding is None else parse_increment(setup.rounding, currency)
    seller = seller_changes(setup.seller, currency, office.config)
    if data is not None:
        preview = preview_prices(office, data, dialogue.note)
        dialogue.review_prices(preview)
        if not dialogue.dry_run:
            trio.run(change_prices, directory, preview.rows)
            outcome = (
                "Nothing changed: the stall already uses this list"
                if preview.is_unchanged
                else f"The stall uses {setup.prices} from now on"
            )
            dialogue.print(f"{outcome}. Products: {len(preview.rows)}.")
    if increment is not None:
        if not dialogue.dry_run:
            trio.run(change_cash_rounding, directory, increment)
        dialogue.print(_describe_rounding(increment, currency, dialogue))
    if setup.seller:
        _change_seller(directory, seller, dialogue)


def _change_seller(directory: Path, details: Mapping[str, str], dialogue: ImportDialogue) -> None:
    if not dialogue.dry_run:
        trio.run(change_seller, directory, details)
    dialogue.print(f"The seller's details on receipts {'would be' if dialogue.dry_run else 'are'} saved.")
    if (warning := vat_number_warning(details.get("vat_number"))) is not None:
        dialogue.print(warning)


def _describe_rounding(increment: int, currency: Currency, dialogue: ImportDialogue) -> str:
    if increment == NO_ROUNDING:
        return f"Cash {'would not be' if dialogue.dry_run else 'is not'} rounded."
    return f"Cash {'would be' if dialogue.dry_run else 'is'} rounded to {currency.format(increment)}."
