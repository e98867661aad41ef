"""What a register really offers, for commands and pages."""

from typing import Final

from mesh.office.register_status import RegisterStatus
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.config.own_settings import OwnSettings, Terminal
from mesh.payments.views.config.settings import REGISTER_LANGUAGES

_TERMINALS: Final = {
    Terminal.NONE: "No cards",
    Terminal.BY_HAND: "Cards on a hand-operated terminal",
    Terminal.CONNECTED: "Cards on a connected terminal",
}
_OWN: Final = " (its own setting)"


def describe_offer(status: RegisterStatus, config: VenueConfig) -> str:
    """Describe a register's card payments and language, or say why they are unknown."""
    if status.own is None:
        return "Unknown: it has not reported yet."
    if not status.own.is_register:
        return "Nothing: its latest program was not the register."
    if not status.has_configuration:
        return "Unknown: it has not confirmed the latest settings."
    if status.bar != config.bars.group_of(status.device.name):
        return "Unknown: it has not completed its move."
    cards = _TERMINALS[Terminal.NONE]
    if PaymentMethod.CARD in config.bars.methods(status.device):
        cards = _TERMINALS[status.own.terminal_at(config.bars.of(status.device.name))]
        cards += _OWN if status.own.terminal else ""
    offer, bar = f"{cards}. {_describe_language(status.own, config)}.", config.bars.of(status.device.name)
    if bar and PaymentMethod.CASH in config.bars.methods(status.device) - bar.methods:
        return f"{offer} Also cash, which a top-up desk always takes."
    return offer


def _describe_language(own: OwnSettings, config: VenueConfig) -> str:
    name = REGISTER_LANGUAGES.get(own.language_in(config), "A translation file")
    return name + _OWN if own.language else name
