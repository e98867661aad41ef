"""Parser for the subset of PKCS #11 URIs (RFC 7512) that locates a device's key.

::

    pkcs11:token=LABEL;serial=SERIAL;object=LABEL;id=%01%02?module-path=/usr/lib/softhsm/libsofthsm2.so&pin-source=...

* `module-path` is required: the absolute path of the token's library. It is loaded into this process, so control of
  the URI means control of the device.
* `token` or `serial` is required. Each one given must match.
* `object` and `id` identify the key. The URI in a device directory always has an id.
* `pin-source` is an absolute path or a `file:` URI. `pin-value` is rejected: other users can see a command line, and a
  PIN stored with the URI protects nothing.
* Other attributes are rejected, because ignoring one could select the wrong key.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote_to_bytes

from msgspec import Struct

from mesh.errors import LocalError
from mesh.limits import TOKEN_URI_CHARS_MAX

SCHEME: Final = "pkcs11:"
_PATH_ATTRIBUTES: Final = frozenset({"token", "serial", "object", "id", "type"})
_QUERY_ATTRIBUTES: Final = frozenset({"module-path", "pin-source", "pin-value"})
_ALLOWED: Final = re.compile(r"[A-Za-z0-9\-._~:\[\]@!$'()*+,=/?|&%]*")
_BROKEN_PERCENT: Final = re.compile(r"%(?![0-9A-Fa-f]{2})")


class BadTokenUri(LocalError):
    """The text is not a supported PKCS #11 URI."""


class TokenUri(Struct, frozen=True):
    """The location of a token and, optionally, of a key in it."""

    module: Path
    token: str | None = None
    serial: str | None = None
    label: str | None = None
    """The `object` attribute: the key's display name."""
    id: bytes | None = None
    """CKA_ID, the same on the private and on the public key."""
    pin_source: Path | None = None

    @property
    def display_name(self) -> str:
        parts = [] if self.token is None else [f"{self.token!r}"]
        parts += [] if self.serial is None else [f"(serial {self.serial})"]
        return " ".join(["the token", *parts])

    def __str__(self) -> str:
        path = [("token", self.token), ("serial", self.serial), ("object", self.label)]
        fields = [f"{name}={quote(value, safe='')}" for name, value in path if value is not None]
        if self.id is not None:
            fields.append("id=" + "".join(f"%{byte:02X}" for byte in self.id))
        query = [f"module-path={quote(str(self.module))}"]
        if self.pin_source is not None:
            query.append(f"pin-source={quote(str(self.pin_source))}")
        return f"{SCHEME}{';'.join(fields)}?{'&'.join(query)}"


def parse_token_uri(text: str) -> TokenUri:
    """Parse a URI, or raise :class:`BadTokenUri`. Error messages never contain a PIN."""
    scheme, colon, rest = text.partition(":")
    if len(text) > TOKEN_URI_CHARS_MAX or f"{scheme.lower()}{colon}" != SCHEME:
        raise BadTokenUri(f"invalid token URI: expected the form {SCHEME}token=NAME?module-path=/usr/lib/softhsm/…")
    path_text, _, query_text = rest.partition("?")
    path = dict(_attributes(path_text, ";", _PATH_ATTRIBUTES))
    query = dict(_attributes(query_text, "&", _QUERY_ATTRIBUTES))
    if "pin-value" in query:
        raise BadTokenUri(
            "the URI must not contain a PIN (pin-value), because other users can see it in the process list. Change "
            "the PIN, then store it in a file with mode 0600 (pin-source=/path) or set TAPMESH_PKCS11_PIN"
        )
    if "token" not in path and "serial" not in path:
        raise BadTokenUri("the URI must specify a token: add token=LABEL or serial=SERIAL")
    if "module-path" not in query:
        raise BadTokenUri("the URI must specify a library: add ?module-path=/path/to/the/library.so")
    if _text(path, "type") not in (None, "private"):
        raise BadTokenUri("the log key is a private key: omit type, or use type=private")
    module = _file(query, "module-path")
    assert module is not None
    return TokenUri(
        module,
        token=_text(path, "token"),
        serial=_text(path, "serial"),
        label=_text(path, "object"),
        id=path.get("id"),
        pin_source=_file(query, "pin-source"),
    )


def _attributes(text: str, separator: str, known: frozenset[str]) -> Iterator[tuple[str, bytes]]:
    seen: set[str] = set()
    for attribute in filter(None, text.split(separator)):
        name, equals, value = attribute.partition("=")
        if name not in known or not equals:
            raise BadTokenUri(f"unknown URI attribute {name!r}; supported attributes: {', '.join(sorted(known))}")
        if name in seen:
            raise BadTokenUri(f"duplicate URI attribute {name}")
        if not value or not _ALLOWED.fullmatch(value) or _BROKEN_PERCENT.search(value):
            raise BadTokenUri(f"the URI's {name} is empty or contains a character that must be percent-encoded (%XX)")
        seen.add(name)
        yield name, unquote_to_bytes(value)


def _text(attributes: dict[str, bytes], name: str) -> str | None:
    value = attributes.get(name)
    if value is None:
        return None
    try:
        text = value.decode("utf-8")
    except UnicodeDecodeError as error:
        raise BadTokenUri(f"the URI's {name} is not UTF-8") from error
    if not text.isprintable():
        raise BadTokenUri(f"the URI's {name} contains an unprintable character")
    return text


def _file(attributes: dict[str, bytes], name: str) -> Path | None:
    text = _text(attributes, name)
    if text is None:
        return None
    path = Path(text.removeprefix("file://").removeprefix("file:"))
    if not path.is_absolute():
        raise BadTokenUri(f"the URI's {name} must be an absolute path")
    return path
