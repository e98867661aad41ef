"""The secret that a backend checks signatures with, and the signatures, by Standard Webhooks 1.0.

It is in a private file of the device, one secret a line. Two lines make two signatures: so a secret is changed without
a request that is refused. The same file on two gateways gives the backend one secret for both.
"""

from __future__ import annotations

import binascii
import hmac
import secrets
from base64 import b64decode, b64encode
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.errors import LocalError
from mesh.shell.system.files import AlreadyExists, read_private_file, write_new_file

SECRET_FILE: Final = "webhook-secret"
_PREFIX: Final = "whsec_"
_SECRET_BYTES: Final = 32
_BYTES_ALLOWED: Final = range(24, 65)
_FILE_BYTES_MAX: Final = 4096


class BadSecret(LocalError):
    """A line of the file is no secret; nothing is sent before that is put right."""


def read_secrets(directory: Path) -> list[bytes]:
    """The secrets of the device in `directory`; the first one is made here where there is none."""
    path = directory / SECRET_FILE
    if not path.exists():
        with suppress(AlreadyExists):  # made by another program at this moment
            write_new_file(path, f"{format_secret(secrets.token_bytes(_SECRET_BYTES))}\n".encode(), private=True)
    data = read_private_file(path, bytes_max=_FILE_BYTES_MAX, meaning="the secret for backends")
    lines = data.decode("utf-8", "replace").split()
    if not lines:
        raise BadSecret(f"{path} is empty: write a secret into it, whsec_..., or delete it, and a new one is made")
    return [_parse_secret(line, path) for line in lines]


def format_secret(secret: bytes) -> str:
    """A secret as it is written: `whsec_` and its bytes in base64."""
    return _PREFIX + b64encode(secret).decode()


def signature_header(secrets_: Sequence[bytes], identifier: str, timestamp: int, body: bytes) -> str:
    """The value of the header `webhook-signature`."""
    signed = f"{identifier}.{timestamp}.".encode() + body
    return " ".join(f"v1,{b64encode(hmac.digest(secret, signed, 'sha256')).decode()}" for secret in secrets_)


def _parse_secret(line: str, path: Path) -> bytes:
    try:
        secret = b64decode(line.removeprefix(_PREFIX), validate=True)
    except binascii.Error:
        secret = b""
    if not line.startswith(_PREFIX) or len(secret) not in _BYTES_ALLOWED:
        raise BadSecret(
            f"a line of {path} is no secret: it is {_PREFIX} and 24 to 64 bytes in base64. Nothing is sent to backends "
            f"until that is put right; every tap stays here"
        )
    return secret
