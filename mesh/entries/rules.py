"""RULES: which rules of money a device, or a gateway's settlement service, knows."""

from __future__ import annotations

from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.entries.definition import Meaning
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, MONEY_RULES_MAX

LONE_WORDS: Final = 2
NEWEST: Final = 2


def encode_rules(newest: int) -> bytes:
    """The body of a RULES entry."""
    return encode([newest])


FIRST: Final = 1
"""What a device that says nothing knows, and an event goes by whose document says nothing."""
SPEAKERS: Final = SELLING | {Role.GATEWAY}
"""Roles of devices that say which rules they know."""


class BadRules(PeerError):
    """The body of a RULES entry does not have its shape; the entry counts for nothing."""


def decode_rules(body: bytes) -> int:
    """Parse the body of a RULES entry strictly, or raise :class:`BadRules` or a codec error (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [int(newest)] if newest is not True and FIRST <= newest <= MONEY_RULES_MAX:
            return newest
        case _:
            raise BadRules("the rules that a device knows are [newest]")


RULES: Final = Meaning(
    Kind.RULES, Lane.CONTROL, lambda body, root: decode_rules(body), lambda newest: {"newest": newest}, SPEAKERS
)
