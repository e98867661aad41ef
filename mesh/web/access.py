"""Access tokens for pages.

A page receives its token in the URL fragment, which browsers send neither to servers nor in referrers.
"""

import secrets
from hmac import compare_digest
from pathlib import Path
from typing import Final

from mesh.core.encoding import decode_text
from mesh.errors import LocalError
from mesh.shell.system.files import read_private_file, write_new_file

TOKEN_BYTES: Final = 16
_TOKEN_FILE_BYTES_MAX: Final = 256


def new_token() -> str:
    return secrets.token_urlsafe(TOKEN_BYTES)


def load_or_create_token(path: Path, meaning: str) -> str:
    """Return the token in a private file, so that an open page can reconnect after a restart."""
    if not path.exists():
        write_new_file(path, new_token().encode("ascii"), private=True)
    return _read_token(path, meaning)


def check_token(path: Path, meaning: str) -> None:
    """Raise what :func:`load_or_create_token` would raise for an existing file."""
    if path.exists():
        _read_token(path, meaning)


def _read_token(path: Path, meaning: str) -> str:
    data = read_private_file(path, bytes_max=_TOKEN_FILE_BYTES_MAX, meaning=meaning)
    token = decode_text(data, errors="replace").strip()
    if not token:
        raise LocalError(f"{path} ({meaning}) is empty. Delete the file, and the next start creates a new one")
    return token


def is_same_token(candidate: str, token: str) -> bool:
    """Compare in constant time."""
    return compare_digest(candidate.encode("utf-8", "replace"), token.encode("utf-8"))
