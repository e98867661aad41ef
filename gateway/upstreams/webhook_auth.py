"""Parses the authentication settings in a webhook's address: `USER:PASSWORD@`, and file names after `#`.

Neither part of a URL is sent as such, and neither belongs to the backend's identity.
"""

import os
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import SplitResult, unquote

from gateway.upstreams.address_parts import ENCODING_HINT
from gateway.upstreams.settlement import BadUpstream

_FILE_OPTIONS: Final = ("secret_file", "token_file", "password_file", "headers_file")


@dataclass(frozen=True, slots=True)
class WebhookAuth:
    """The credentials for one webhook. Unused file names are empty."""

    user: str | None = field(default=None, repr=False)
    """The user name for Basic authentication. Some services take an API key here."""
    password: str = field(default="", repr=False)
    password_file: str = ""
    token_file: str = ""
    """A token for Bearer authentication."""
    headers_file: str = ""
    secret_file: str = ""
    """Signing secrets that replace the device's."""

    @property
    def has_unset_variable(self) -> bool:
        """True if a file name contains a variable that is not set here, such as `$CREDENTIALS_DIRECTORY`."""
        return any("$" in getattr(self, option) for option in _FILE_OPTIONS)


def parse_webhook_auth(parts: SplitResult, shown: str) -> WebhookAuth:
    """Raise :class:`BadUpstream` for invalid settings. `shown` is the redacted address."""
    if _may_have_misplaced_password(parts):
        raise BadUpstream(f"{shown!r} is ambiguous: write json+https://USER:PASSWORD@HOST/PATH. {ENCODING_HINT}")
    files: dict[str, str] = {}
    for option in filter(None, parts.fragment.split("&")):
        name, _, path = option.partition("=")
        if name not in _FILE_OPTIONS or name in files or not path or not unquote(path).isprintable():
            raise BadUpstream(
                f"{shown!r} has an invalid option after '#': write NAME=PATH, joined by '&', with each of "
                f"{', '.join(_FILE_OPTIONS)} at most once. In a password, write # as %23"
            )
        files[name] = os.path.expandvars(unquote(path))
    user = None if parts.username is None else unquote(parts.username)
    auth = WebhookAuth(user, unquote(parts.password or ""), **files)
    if auth.password_file and (not user or auth.password):
        raise BadUpstream(f"{shown!r} has a password_file, so it needs a user name and no password: USER@HOST")
    if auth.token_file and user is not None:
        raise BadUpstream(f"{shown!r} has a user name and a token_file: choose Basic or Bearer authentication")
    return auth


def _may_have_misplaced_password(parts: SplitResult) -> bool:
    """True if a "/" or "?" in a password may have ended the host, so that the rest would be printed as the path."""
    host = parts.hostname or ""
    looks_like_user = ":" in parts.netloc and host != "localhost" and not set(host) & set(".:")
    return "@" in parts.path + parts.query and (parts.username is not None or looks_like_user)
