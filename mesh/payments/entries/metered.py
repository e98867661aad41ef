"""METERED: the process that writes this log has the setting `metered` (docs/spec/heartbeat.md).

The body is an array, whose items are ignored.
"""

from typing import Final

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import EntryDefinition

METERED_BODY: Final = encode([])


def decode_metered(body: bytes) -> bytes:
    """Return a valid METERED body as it is, or raise `PeerError`."""
    decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX)
    return body


METERED: Final = EntryDefinition(Kind.METERED, Lane.TELEMETRY, decode_metered, lambda body: {})
