"""RULES: the newest version of the accounting rules that a device supports. The body is ``[version]``.

A gateway reports the version of its settlement service. See :mod:`mesh.payments.views.membership.rules_version`.
"""

from __future__ import annotations

from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, MONEY_RULES_MAX
from mesh.payments.entries.definition import EntryDefinition
from mesh.payments.entries.fields import is_int_in

RULES_INITIAL: Final = 1
"""The default for a device without a RULES entry, and for a venue configuration without a version."""
RULES_CORROBORATION: Final = 2
"""Adds the rules of :mod:`mesh.payments.views.wristbands.uncorroborated`."""
RULES_DECISIONS: Final = 3
"""Adds the rules of :mod:`mesh.payments.views.wristbands.decisions`."""
RULES_ACCOUNTS: Final = 4
"""Finds double spends at unposted writes, ties credits to the disputed taps, and adds credits for missing top-ups."""
RULES_CHIP_KEYS: Final = 4
"""A reader or till that reports this version can serve keyed wristbands."""
RULES_BANK_PAYOUTS: Final = 4
"""Adds the rules of :mod:`mesh.payments.views.wristbands.payouts`."""
RULES_REISSUE_CODE: Final = 4
"""A till that reports this version can require an access code for a reissue."""
RULES_ADJUSTMENTS: Final = 5
"""Adds the rules of :mod:`mesh.payments.views.wristbands.adjustments`."""
RULES_TICKETS: Final = 5
"""Adds the rules of :mod:`mesh.payments.views.tickets`."""
RULES_GUEST_ACCOUNTS: Final = 6
"""Keeps one account per guest: across replacements, and with the ticket credit that the shop has cancelled."""
RULES_PAYOUT_CORRECTIONS: Final = 6
"""Adds the corrections of :mod:`mesh.payments.views.wristbands.payouts`."""
RULES_BARS: Final = 6
"""A device that reports this version follows :mod:`mesh.payments.views.config.bars`."""
RULES_DEPOSIT_RETURNS: Final = 6
"""Lets a reader credit returned deposits (`Operation.DEPOSIT_RETURN`)."""
RULES_NIGHTS: Final = 6
"""Adds the rules of :mod:`mesh.payments.views.night.reopenings`, and renews caps with each night."""
RULES_LATEST: Final = 6
RULES_WRITERS: Final = SELLING | {Role.GATEWAY}


class BadRules(PeerError):
    """Malformed RULES entry body."""


def encode_rules(newest: int) -> bytes:
    return encode([newest])


def decode_rules(body: bytes) -> int:
    """Decode and validate a RULES body, or raise :class:`BadRules` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [newest] if is_int_in(newest, RULES_INITIAL, MONEY_RULES_MAX):
            return newest
        case _:
            raise BadRules("a RULES body must be [version]")


RULES: Final = EntryDefinition(Kind.RULES, Lane.CONTROL, decode_rules, lambda newest: {"newest": newest}, RULES_WRITERS)
