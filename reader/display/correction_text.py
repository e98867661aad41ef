"""Staff texts for the correction of a top-up."""

from mesh.messages import _, sentences
from mesh.payments.formats.cash_rounding import round_cash
from mesh.payments.formats.currency import Currency
from reader.orders.intent import Basket
from reader.orders.operations import TOP_UP_VOID
from reader.tap.events import Green


def correction_prompt(basket: Basket, currency: Currency) -> str:
    """Return the instruction for an armed correction."""
    assert basket.corrects is not None
    before, after = map(currency.format, (basket.corrects.amount_minor, basket.corrected_minor))
    change = _("The top-up changes from {before} to {after}.").format(before=before, after=after)
    return sentences(_("Tap the wristband that was topped up."), change if basket.corrected_minor else "")


def correction_result(screen: Green, currency: Currency, cash_increment: int) -> str:
    """Say what to do about the cash; empty for any other tap. A mistyped amount may never have been paid."""
    adjustment = screen.intent.adjustment
    if adjustment is None or not adjustment.top_up:
        return ""
    if screen.intent.credit is not None:
        return _("Return no cash. The ticket's credit can be loaded again.")
    if screen.intent.info is not TOP_UP_VOID:
        text = _("The guest pays {amount} in total.")
    elif screen.already_paid:
        text = _("Return any cash still owed.")
    elif adjustment.corrected_minor:
        text = _("Keep {amount} in total, and return the rest.")
    else:
        text = _("Return any cash paid for it.")
    return text.format(amount=currency.format(round_cash(adjustment.corrected_minor, cash_increment)))
