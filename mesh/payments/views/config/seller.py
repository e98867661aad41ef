"""The seller's details that receipts carry. French law requires all of them."""

from collections.abc import Iterator
from typing import Final

from mesh.messages import _
from mesh.payments.remedies import advise, option
from mesh.payments.views.config.bars import TraderDetails
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.settings import settings_in

SELLER_OPTIONS: Final = {setting.key: setting.option for setting in settings_in("seller")}
"""The fields of the venue configuration, and the options of `tapmesh venue edit` that set them."""


def seller_lines(config: VenueConfig) -> Iterator[str]:
    """Yield the details that are stated, as translatable lines."""
    yield from filter(None, (config.seller_name, config.seller_address))
    if config.siret:
        yield _("SIRET {number}").format(number=config.siret)
    if config.vat_number:
        yield _("VAT number {number}").format(number=config.vat_number)


def trader_lines(trader: TraderDetails) -> Iterator[str]:
    yield from filter(None, (trader.name, trader.address))
    if trader.vat_number:
        yield _("VAT number {number}").format(number=trader.vat_number)


def missing_seller_warning(config: VenueConfig | None) -> str | None:
    """Return a warning if the venue reports to a fiscal API and its receipts lack required details."""
    if config is None or config.fiscal is None:
        return None
    # Another office may have set a foreign VAT number concurrently, or run an older version.
    stated = {field: getattr(config, field) for field in SELLER_OPTIONS}
    stated["vat_number"] = (config.vat_number or "").startswith("FR")
    if not (missing := [setting for setting in settings_in("seller") if not stated[setting.key]]):
        return None
    flags, labels = ", ".join(one.option for one in missing), ", ".join(one.label for one in missing)
    step = option(f"At the office, run 'tapmesh venue edit' with {flags}, and publish the change", f"Fill in: {labels}")
    return advise("receipts lack seller details that French law requires. ", step)
