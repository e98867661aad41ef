"""RULES: which rules of money a device, or a gateway's settlement service, knows."""

from __future__ import annotations

from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.entries.definition import EntryDefinition
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, MONEY_RULES_MAX

RULES_CORROBORATION: Final = 2
RULES_LATEST: Final = 2


def encode_rules(newest: int) -> bytes:
    """The body of a RULES entry."""
    return encode([newest])


RULES_INITIAL: Final = 1
"""What a device that says nothing knows, and an event goes by whose document says nothing."""
RULES_WRITERS: Final = SELLING | {Role.GATEWAY}
"""Roles of devices that say which rules they know."""


class BadRules(PeerError):
    """The body of a RULES entry does not have its shape; the entry counts for nothing."""


def decode_rules(body: bytes) -> int:
    """Parse the body of a RULES entry strictly, or raise :class:`BadRules` or a codec error (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [int(newest)] if newest is not True and RULES_INITIAL <= newest <= MONEY_RULES_MAX:
            return newest
        case _:
            raise BadRules("the rules that a device knows are [newest]")


RULES: Final = EntryDefinition(
    Kind.RULES, Lane.CONTROL, lambda body, root: decode_rules(body), lambda newest: {"newest": newest}, RULES_WRITERS
)
