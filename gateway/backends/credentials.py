"""The authentication headers of a webhook. Files are read for every request, so rotation needs no restart."""

import re
from base64 import b64encode
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from gateway.backends.secret import read_signing_keys
from gateway.upstreams.webhook_auth import WebhookAuth
from mesh.errors import LocalError
from mesh.shell.system.files import read_secret_lines

_HEADER: Final = re.compile(r"([A-Za-z0-9_-]+):\s*([ -~]+)")
_TOKEN: Final = re.compile(r"(?i:bearer\s+)?([!-~]+)")
_RESERVED: Final = re.compile(
    r"host|connection|expect|upgrade|idempotency-key|(accept|transfer)-encoding|(content|webhook)-.*"
)
"""Headers that frame or sign the request."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """The current signing keys and extra headers of one webhook."""

    signing_keys: list[bytes] = field(repr=False)
    """Empty if the webhook uses the device's secret."""
    headers: dict[str, str] = field(repr=False)
    secrets: list[str] = field(repr=False)
    """The texts to hide if the receiver quotes them."""


def read_credentials(auth: WebhookAuth, directory: Path) -> Credentials:
    """Read a webhook's files, or raise `LocalError`. Relative paths start in the device `directory`."""
    keys = read_signing_keys(directory / auth.secret_file) if auth.secret_file else []
    headers = _read_headers(directory / auth.headers_file) if auth.headers_file else {}
    password = _read_line(directory / auth.password_file, "password") if auth.password_file else auth.password
    if auth.user is not None:
        headers["authorization"] = f"Basic {b64encode(f'{auth.user}:{password}'.encode()).decode()}"
    if auth.token_file:
        headers["authorization"] = f"Bearer {_read_token(directory / auth.token_file)}"
    secrets = [password or auth.user or "", *(value.split()[-1] for value in headers.values())]
    return Credentials(keys, headers, secrets)


def _read_line(path: Path, what: str) -> str:
    lines = read_secret_lines(path, meaning=f"the webhook's {what}")
    if len(lines) != 1:
        raise LocalError(f"{path} must contain the webhook's {what} on one line, but has {len(lines)} lines")
    return lines[0]


def _read_token(path: Path) -> str:
    if not (match := _TOKEN.fullmatch(_read_line(path, "token"))):
        raise LocalError(f"{path} has an invalid token: it must be printable ASCII without spaces")
    return match[1]


def _read_headers(path: Path) -> dict[str, str]:
    headers = {}
    for number, line in enumerate(read_secret_lines(path, meaning="the webhook's headers"), 1):
        if not (match := _HEADER.fullmatch(line)):
            raise LocalError(f"header {number} in {path} is invalid: write 'Name: value' in printable ASCII")
        if _RESERVED.fullmatch(match[1].lower()):
            raise LocalError(f"{path} must not contain the header {match[1]}, which tapmesh sets itself")
        headers[match[1].lower()] = match[2]
    return headers
