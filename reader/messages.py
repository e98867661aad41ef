"""Message fragments that several reader packages share."""

from __future__ import annotations

from typing import Final

from mesh.messages import _, with_console_text

NOT_CHARGED: Final = _("Nothing was charged.")


def type_or_touch(typed: str, button: str) -> str:
    """Return an instruction that reads `typed` ("type 'cash'") on a console and names the `button` on a page."""
    return with_console_text(_("touch {button}").format(button=button), typed)


SIGN_IN: Final = type_or_touch("type 'sign in'", _("More, then Sign in"))
