"""SIGHTING: a record that a reader or till read from a wristband, and that none of its stored entries explains.

The body is ``[record]``, with the record's signature or MAC. The entry moves no money. It shows a missing tap although
no later tap reads the record, as after a cash payout at a till that was then destroyed.
"""

from collections.abc import Collection
from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import EntryDefinition
from mesh.payments.entries.packed_record import MAC_RECORD_BYTES
from mesh.payments.entries.tap import show_record
from mesh.payments.entries.wristband_record import RECORD_BYTES, SIGNED_RECORD_BYTES, decode_record
from mesh.payments.formats.rules_history import rules_of


def logs_sightings(roles: Collection[Role], rules: int) -> bool:
    """Return True if the sightings of a device with these roles count under this version of the accounting rules."""
    is_reader = Role.READER in roles and rules_of(rules).counts_all_sightings
    return is_reader or (Role.TILL in roles and rules_of(rules).counts_till_sightings)


def encode_sighting(sealed: bytes) -> bytes:
    return encode([sealed])


def decode_sighting(body: bytes) -> bytes:
    """Return the record with its unverified signature or MAC, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(sealed)] if (
            len(sealed) in {SIGNED_RECORD_BYTES, MAC_RECORD_BYTES} and decode_record(sealed[:RECORD_BYTES]).seq
        ):
            return sealed
        case _:
            raise PeerError("a SIGHTING body must be [record], with its signature or MAC")


SIGHTING: Final = EntryDefinition(Kind.SIGHTING, Lane.CONTROL, decode_sighting, show_record, SELLING)
