"""ALLOWANCE_NOTICE: a till knows that the event has crew allowances (spec/allowances.md). The body is ``[]``."""

from typing import Final

from mesh.core.codec import encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import PeerError
from mesh.payments.entries.definition import EntryDefinition

NOTICE_BODY: Final = encode([])


def decode_allowance_notice(body: bytes) -> bytes:
    if body != NOTICE_BODY:
        raise PeerError("an ALLOWANCE_NOTICE body must be []")
    return body


ALLOWANCE_NOTICE: Final = EntryDefinition(
    Kind.ALLOWANCE_NOTICE, Lane.CONTROL, decode_allowance_notice, lambda body: {}, frozenset({Role.TILL})
)
