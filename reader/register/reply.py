"""The result of a register command, in the forms that the console and the screens need."""

from dataclasses import dataclass, field
from typing import Final

from mesh.messages import _
from mesh.shell.system.output import Json
from reader.display.panel_parts import Light, Panel

SHEET_S: Final = 60.0
"""Display time of a report or a receipt."""
REPLY_S: Final = 5.0
TAKE_A_PHOTO: Final = _("Take a photo of your receipt.")


@dataclass(frozen=True, slots=True)
class RegisterReply:
    """A command's result as a JSON event (`event`, `fields`), as console `text` and as a panel."""

    event: str
    text: str
    panel: Panel
    seconds: float = REPLY_S
    fields: dict[str, Json] = field(default_factory=dict)
    followed_by: RegisterReply | None = None
    """A further event for the console. Screens keep this reply's panel."""
    secret: str = field(default="", repr=False)
    """Text that the console adds only on a terminal, because any other output may be a log."""


def notice_reply(event: str, title: str, text: str, **fields: Json) -> RegisterReply:
    """Return a reply that shows one short text to staff."""
    return RegisterReply(event, text, Panel(Light.PLAIN, title, staff=text), fields=fields)
