"""Webhook secrets and signatures, following Standard Webhooks 1.0.

Secrets are stored in a file, one per line. Requests are signed with each, which allows rotation without
rejected requests. Gateways can share a secret by sharing the file.
"""

import hmac
import os
import secrets
from base64 import b64decode, b64encode
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.errors import LocalError
from mesh.shell.system.files import AlreadyExists, read_secret_lines, write_new_file

SECRET_FILE: Final = "webhook-secret"
_PREFIX: Final = "whsec_"
_SECRET_BYTES: Final = 32
_BYTES_ALLOWED: Final = range(24, 65)


def read_secrets(directory: Path) -> list[bytes]:
    """Return the device's secrets, generating one if the file does not exist."""
    path = directory / SECRET_FILE
    if not os.path.lexists(path):
        with suppress(AlreadyExists):  # Another process created it first.
            write_new_file(path, f"{format_secret(secrets.token_bytes(_SECRET_BYTES))}\n".encode(), private=True)
    return read_signing_keys(path)


def read_signing_keys(path: Path) -> list[bytes]:
    """Return the secrets in an existing file."""
    lines = " ".join(read_secret_lines(path, meaning="the secret for backends")).split()
    if not lines:
        raise LocalError(f"{path} is empty: add a secret (whsec_...). Or delete {SECRET_FILE} to generate a new one")
    return [_parse_secret(line, path) for line in lines]


def format_secret(secret: bytes) -> str:
    return _PREFIX + b64encode(secret).decode()


def signature_header(keys: Sequence[bytes], message_id: str, timestamp: int, body: bytes) -> str:
    """Return the value of the `webhook-signature` header."""
    signed = f"{message_id}.{timestamp}.".encode() + body
    return " ".join(f"v1,{b64encode(hmac.digest(key, signed, 'sha256')).decode()}" for key in keys)


def _parse_secret(line: str, path: Path) -> bytes:
    try:
        secret = b64decode(line.removeprefix(_PREFIX), validate=True)
    except ValueError:
        secret = b""
    if not line.startswith(_PREFIX) or len(secret) not in _BYTES_ALLOWED:
        raise LocalError(
            f"{path} has an invalid secret: each line must be {_PREFIX} and 24 to 64 bytes in base64. Webhook "
            f"delivery is paused until this is fixed; taps stay queued"
        )
    return secret
