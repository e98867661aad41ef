"""The options that state the seller's details for receipts."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final, TypeVar

import click

from mesh.office.seller import vat_number_warning
from mesh.views.config.document import VenueConfig
from mesh.views.config.seller import SELLER_OPTIONS, missing_seller_warning, seller_lines

_Command = TypeVar("_Command", bound=Callable[..., Any])
_HELP: Final = {
    "seller_name": "Seller's legal name, printed on receipts. An empty value removes a seller detail.",
    "seller_address": "Seller's postal address, printed on receipts.",
    "siret": "Seller's SIRET (France), printed on receipts.",
    "vat_number": "Seller's VAT number, of any country, printed on receipts.",
}


def seller_options(command: _Command) -> _Command:
    """Add an option for each seller detail, named after its field."""
    for field, option in reversed(SELLER_OPTIONS.items()):
        command = click.option(option, field, help=_HELP[field])(command)
    return command


def describe_seller(config: VenueConfig) -> Iterator[str]:
    """Show the details that receipts carry, and warn of missing ones."""
    if lines := list(seller_lines(config)):
        yield "Seller details on receipts:"
        yield from (f"  {line}" for line in lines)
    if (warning := vat_number_warning(config.vat_number)) is not None:
        yield warning
    if (warning := missing_seller_warning(config)) is not None:
        yield f"WARNING: {warning}."
