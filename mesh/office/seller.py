"""Validation of the seller's details for receipts."""

from collections.abc import Mapping
from typing import Any, Final

from mesh.errors import LocalError
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.siret import SIREN_DIGITS, BadBusinessNumber, parse_siret, parse_vat_number
from mesh.payments.remedies import Caution
from mesh.payments.views.config.automerge_document import NO_FISCAL
from mesh.payments.views.config.bars import TraderDetails
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.seller import SELLER_OPTIONS
from mesh.payments.views.config.settings import SETTINGS

ONE_COMPANY: Final = "fiscal mode reports every sale under the organiser's company"


def seller_changes(typed: Mapping[str, str | None], currency: Currency, config: VenueConfig | None) -> dict[str, Any]:
    """Return the normalised fields that change, or raise `LocalError`. A new event has no `config` yet."""
    current = {field: getattr(config, field, None) or "" for field in SELLER_OPTIONS}
    given = {field: text for field in current if (text := typed.get(field)) is not None}
    new = current | {field: _normalise(field, SETTINGS[field].parse(currency, text)) for field, text in given.items()}
    siret, vat_number = new["siret"], new["vat_number"]
    if siret and _is_french(vat_number) and siret[:SIREN_DIGITS] != vat_number[-SIREN_DIGITS:]:
        raise LocalError(
            f"SIRET {siret} and VAT number {vat_number} belong to different companies: the first nine digits of one "
            "must be the last nine of the other. Nothing was changed"
        )
    return {field: value for field, value in new.items() if value != current[field]}


def changed_details(
    old: TraderDetails, address: str | None, vat_number: str | None, config: VenueConfig
) -> TraderDetails:
    """Apply what was typed for a trader, or raise `LocalError`. None keeps a detail, and "-" removes it."""

    def parse(field: str, text: str | None, kept: str) -> str:
        if text is None:
            return kept
        return "" if text == "-" else _normalise(field, SETTINGS[field].parse(config.currency, text))

    new = TraderDetails(
        old.name, parse("seller_address", address, old.address), parse("vat_number", vat_number, old.vat_number)
    )
    if vat_number and new.vat_number and new.vat_number == config.vat_number:
        raise LocalError(f"{new.vat_number} is the organiser's VAT number: give the trader's own. Nothing was changed")
    return new


def require_fiscal_vat_number(config: VenueConfig, fiscal: str | None, seller: Mapping[str, str]) -> None:
    """Refuse a change that would leave fiscal mode on with a VAT number that is not French."""
    is_fiscal = config.fiscal is not None if fiscal is None else fiscal != NO_FISCAL
    vat_number = seller.get("vat_number", config.vat_number)
    if is_fiscal and vat_number and not _is_french(vat_number):
        raise LocalError(
            f"fiscal mode requires a French VAT number (FR, 2 characters and the 9-digit SIREN), not {vat_number}. "
            "Nothing was changed. Change the VAT number too, or leave fiscal mode off"
        )


def vat_number_warning(number: str | None) -> str | None:
    if not number or _is_french(number):
        return None
    from mesh.office.vat_number import looks_mistyped  # noqa: PLC0415 - stdnum is slow to import

    if looks_mistyped(number):
        return Caution(f"WARNING: the VAT number {number} fails its country's check, so it may be mistyped.")
    return None


def _is_french(vat_number: str) -> bool:
    try:
        parse_vat_number(vat_number)
    except BadBusinessNumber:
        return False
    return True


def _normalise(field: str, text: str) -> str:
    if text and field == "vat_number":
        from mesh.office.vat_number import normalise_vat_number  # noqa: PLC0415 - stdnum is slow to import

        return normalise_vat_number(text)
    return parse_siret(text) if text and field == "siret" else text
