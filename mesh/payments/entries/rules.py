"""RULES: the newest version of the accounting rules that a device supports. The body is ``[version]``.

A gateway reports the version of its settlement service. See :mod:`mesh.payments.views.membership.rules_version`.
"""

from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, MONEY_RULES_MAX
from mesh.payments.entries.definition import EntryDefinition
from mesh.payments.entries.fields import is_int_in
from mesh.payments.formats.rules_history import INITIAL_VERSION, INTRODUCED_IN, LATEST_VERSION

RULES_INITIAL: Final = INITIAL_VERSION
"""The default for a device without a RULES entry, and for a venue configuration without a version."""
RULES_LATEST: Final = LATEST_VERSION
RULES_WRITERS: Final = SELLING | {Role.GATEWAY}

# The versions that messages name. To find out whether a rule applies, use `rules_of`.
RULES_DECISIONS: Final = INTRODUCED_IN["has_decisions"]
RULES_ACCOUNTS: Final = INTRODUCED_IN["disputes_single_taps"]
RULES_BANK_PAYOUTS: Final = INTRODUCED_IN["has_bank_payouts"]
RULES_ADJUSTMENTS: Final = INTRODUCED_IN["has_adjustments"]
RULES_TICKETS: Final = INTRODUCED_IN["has_tickets"]
RULES_PAYOUT_CORRECTIONS: Final = INTRODUCED_IN["corrects_payouts"]
RULES_SELLING: Final = INTRODUCED_IN["may_sell"]
RULES_REFUNDS: Final = INTRODUCED_IN["has_manager_refunds"]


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
