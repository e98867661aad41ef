"""Why a link closed. A `Bye` carries the cause as text, which the peer parses, so that text never changes."""

import re
from dataclasses import dataclass
from enum import Enum
from typing import Final

from mesh.core.text import printable


class Cause(Enum):
    """Each cause's text on the wire, with `{}` for each detail, and its explanation for people."""

    ENOUGH_LINKS = "it has links enough; others have room", "{closer} already has enough connections"
    TAKE_TURNS = (
        f"devices take turns at this gateway: {ENOUGH_LINKS[0]}",
        "{closer} is busy, so devices connect to it in turn",
    )
    ROTATED = "links are exchanged for others now and then", "routine change of peers"
    NEWER_LINK = "a newer link to the same device took its place", "replaced by a newer connection"
    OTHER_INSTANCE = (
        f"{NEWER_LINK[0]}, from another process",
        "replaced by a connection from a restarted or duplicate device",
    )
    SYNC_ENDED = "the sync has ended", "the sync has ended"
    TIMED_OUT = "nothing heard for too long", "the connection timed out"
    ZONE_CHANGED = "this device was carried to another zone", "{closer} switched to another zone"
    WRONG_ZONE = "a {} node takes zone {} only from couriers and gateways", "it is in zone {} and this device in {}"
    REVOKED = "{} was revoked by the venue's authority", "{reported}{} was revoked"
    WENT_AWAY = "the peer went away", "it closed the connection"
    CONNECTION_LOST = "the connection was lost ({})", "{reported}the connection was lost ({})"
    TOO_SLOW = (
        "the peer is too slow: it will compare again",
        "the connection is too slow; syncing resumes after reconnecting",
    )
    OTHER = "{}", "{reported}{}"  # Last, because it matches any text.

    def __init__(self, text: str, explanation: str) -> None:
        self.text, self.explanation = text, explanation


NO_ROOM: Final = frozenset({Cause.ENOUGH_LINKS, Cause.TAKE_TURNS})
REPLACED: Final = frozenset({Cause.NEWER_LINK, Cause.OTHER_INSTANCE})
FAILURES: Final = frozenset({Cause.TIMED_OUT, Cause.WENT_AWAY, Cause.CONNECTION_LOST})


@dataclass(frozen=True, slots=True)
class CloseReason:
    cause: Cause
    details: tuple[str, ...] = ()
    is_from_peer: bool = False

    @property
    def text(self) -> str:
        """The text of the `Bye`."""
        return self.cause.text.format(*self.details)

    def __str__(self) -> str:
        """Return the `reason` of notices and JSON events."""
        return f"the peer said: {self.text}" if self.is_from_peer else self.text

    def describe(self) -> str:
        """Explain why the link closed, in a sentence that has already named the peer."""
        closer, reported = ("it", "it reported: ") if self.is_from_peer else ("this device", "")
        if self.cause is not Cause.WRONG_ZONE:
            return self.cause.explanation.format(*self.details, closer=closer, reported=reported)
        zones = self.cause.explanation.format(*self.details if self.is_from_peer else reversed(self.details))
        return f"{zones}; {closer} has separate_zones set"


def parse_bye(text: str) -> CloseReason:
    """Return the reason that a peer's `Bye` states.

    >>> parse_bye("this device was carried to another zone").describe()
    'it switched to another zone'
    """
    for cause in Cause:
        if match := re.fullmatch(re.escape(cause.text).replace(r"\{\}", "(.*)"), printable(text)):
            return CloseReason(cause, match.groups(), is_from_peer=True)
    raise AssertionError("Cause.OTHER matches any text")
