"""The messages of the join protocol that every application shares (docs/spec/join.md).

::

    secret  = [1, secret(7)]    client -> server, once the TLS certificate matches the code's pin
    refusal = [0, reason]       server -> client, in place of any reply
"""

from collections.abc import Sequence
from typing import Final

from mesh import limits
from mesh.core.codec import decode_array, encode
from mesh.core.join_code import SECRET_BYTES
from mesh.core.text import printable
from mesh.errors import PeerError

JOIN_VERSION: Final = 1
_REFUSED: Final = 0
_REASON_CHARS_MAX: Final = 1000


class BadJoinMessage(PeerError):
    """A message of the join protocol is malformed."""


class JoinRefused(PeerError):
    """The server refused the device. The message includes the server's reason."""


def encode_secret(secret: bytes) -> bytes:
    return encode([JOIN_VERSION, secret])


def parse_secret(data: bytes) -> bytes:
    """Return the secret in a device's first message, or raise :class:`PeerError`."""
    match decode_array(data, bytes_max=limits.JOIN_ASK_BYTES_MAX):
        case [int(version), bytes(secret)] if version is not True and len(secret) == SECRET_BYTES:
            if version == JOIN_VERSION:
                return secret
        case _:
            pass
    raise BadJoinMessage("expected [1, secret]: the client is another version or another program")


def encode_refusal(sentence: str) -> bytes:
    return encode([_REFUSED, sentence[:_REASON_CHARS_MAX]])


def parse_refusal(fields: Sequence[object]) -> str | None:
    """Return the printable reason if these are the fields of a refusal."""
    match fields:
        case [int(refused), str(sentence)] if refused is not False and refused == _REFUSED:
            return printable(sentence[:_REASON_CHARS_MAX])
        case _:
            return None
