"""Message fragments that several reader packages share."""

from enum import StrEnum, auto
from typing import Final

from mesh.messages import _, with_console_text


class Situation(StrEnum):
    """What the display knows but a message's author does not. The values are the keywords of `Message.vary`."""

    AT_TILL = auto()  # A bar would send the guest here.
    BY_CARD = auto()  # A bank card was charged before the tap.
    FOR_TICKET = auto()  # A ticket's credit involves no cash.
    FOR_VOID = auto()  # The void of a top-up is authorised as a payout.
    NO_CHARGE = auto()  # The guest pays nothing for a void, credit, payout or transfer.
    ON_PAGE = auto()  # Staff cannot type commands.


NOT_CHARGED: Final = _("Nothing was charged.").vary(no_charge="Nothing was changed.")


def type_or_touch(typed: str, button: str) -> str:
    """Return an instruction that reads `typed` ("type 'cash'") on a console and names the `button` on a page."""
    return with_console_text(_("touch {button}").format(button=button), typed)


SIGN_IN: Final = type_or_touch("type 'sign in'", _("More, then Sign in"))
