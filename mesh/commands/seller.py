"""The options of `tapmesh venue edit` that state the seller's details for receipts."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, TypeVar

import click

from mesh.core.device_name import plain_name
from mesh.core.siret import SIREN_DIGITS, parse_siret, parse_vat_number
from mesh.errors import LocalError
from mesh.limits import SELLER_TEXT_CHARS_MAX
from mesh.views.config.automerge_document import is_seller_text
from mesh.views.config.document import VenueConfig
from mesh.views.config.seller import SELLER_OPTIONS, missing_seller_warning, seller_lines

_Command = TypeVar("_Command", bound=Callable[..., Any])
_HELP: Final = {
    "seller_name": "Seller's legal name, printed on receipts. An empty value removes a seller detail.",
    "seller_address": "Seller's postal address, printed on receipts.",
    "siret": "Seller's SIRET (France), printed on receipts.",
    "vat_number": "Seller's French VAT number, printed on receipts.",
}
_NUMBER_PARSERS: Final = {"siret": parse_siret, "vat_number": parse_vat_number}


class BadSellerDetails(LocalError):
    """A seller detail is invalid, or contradicts another."""


def seller_options(command: _Command) -> _Command:
    """Add an option for each seller detail, named after its field."""
    for field, option in reversed(SELLER_OPTIONS.items()):
        command = click.option(option, field, help=_HELP[field])(command)
    return command


def seller_changes(typed: Mapping[str, str | None], config: VenueConfig) -> dict[str, Any]:
    """Return the normalised fields that the options change, or raise `LocalError`."""
    current = {field: getattr(config, field) or "" for field in SELLER_OPTIONS}
    new = current | {field: _parse(field, text) for field, text in typed.items() if text is not None}
    siret, vat_number = new["siret"], new["vat_number"]
    if siret and vat_number and siret[:SIREN_DIGITS] != vat_number[-SIREN_DIGITS:]:
        raise BadSellerDetails(
            f"SIRET {siret} and VAT number {vat_number} belong to different companies: the first nine digits of one "
            "must be the last nine of the other. Nothing was changed"
        )
    return {field: value for field, value in new.items() if value != current[field]}


def _parse(field: str, typed: str) -> str:
    text = plain_name(" ".join(typed.split()))
    if not is_seller_text(text):
        raise BadSellerDetails(
            f"{SELLER_OPTIONS[field]} takes at most {SELLER_TEXT_CHARS_MAX} printable characters; nothing was changed"
        )
    return _NUMBER_PARSERS[field](text) if text and field in _NUMBER_PARSERS else text


def describe_seller(config: VenueConfig) -> Iterator[str]:
    """Show the details that receipts carry, and warn of missing ones."""
    if lines := list(seller_lines(config)):
        yield "Seller details on receipts:"
        yield from (f"  {line}" for line in lines)
    if (warning := missing_seller_warning(config)) is not None:
        yield f"WARNING: {warning}."
