"""The recovery key, which opens an event's backups. It is an X25519 identity of age (https://age-encryption.org/v1).

It is derived from the root key, so it never changes, and its sheet can be printed again for as long as the office
exists. The office needs it only to restore. Its text is Bech32, whose checksum tells a typing error from another key.
"""

import hmac
import re
from dataclasses import dataclass, field
from itertools import batched
from typing import Final, Self

from bech32 import bech32_decode, bech32_encode, convertbits

from mesh.errors import LocalError
from mesh.shell.identity.authority import Authority

PREFIX: Final = "AGE-SECRET-KEY-1"
PART_CHARS: Final = 10
"""The last two groups, which the organiser types to confirm the sheet."""
_DOMAIN: Final = b"tapmesh/recovery-key/1"
_BODY_CHARS: Final = 58
_GROUP_CHARS: Final = 6
_MISREAD: Final = str.maketrans("OI1B", "0LL8")
"""Bech32 has none of these four, because they look like the others."""


@dataclass(frozen=True, slots=True)
class RecoveryKey:
    text: str = field(repr=False)

    @classmethod
    def derive(cls, authority: Authority) -> Self:
        secret = hmac.digest(authority.key.private_bytes_raw(), _DOMAIN, "sha256")
        symbols = convertbits(secret, 8, 5)
        assert symbols is not None
        return cls(bech32_encode(PREFIX.removesuffix("1").lower(), symbols).upper())

    @classmethod
    def parse(cls, typed: str) -> Self:
        """Read a key with or without its prefix, spaces and dashes, in any case. Raises `LocalError`."""
        body = _read_body(typed)
        if not body:
            problem = "this backup is encrypted, so it needs the event's recovery key"
        elif len(body) != _BODY_CHARS:
            problem = f"this recovery key is wrong: it has {len(body)} characters after {PREFIX}, not {_BODY_CHARS}"
        elif bech32_decode(PREFIX + body)[0] is None:
            problem = "this recovery key is wrong: a character is mistyped"
        else:
            return cls(PREFIX + body)
        raise LocalError(f"{problem}. Nothing was restored. Type the key as it stands on the printed sheet")

    @property
    def groups(self) -> list[str]:
        """The prefix, and then the rest in pieces that are easy to type."""
        return [PREFIX, *map("".join, batched(self.text.removeprefix(PREFIX), _GROUP_CHARS, strict=False))]

    def check_part(self, typed: str) -> None:
        """Raise `LocalError` unless this is a long enough part of the key."""
        part = _read_body(typed)
        advice = f"Type its last {PART_CHARS} characters from the printed sheet"
        if len(part) < PART_CHARS:
            raise LocalError(f"that is too short to confirm the recovery key. {advice}")
        if part not in self.text.removeprefix(PREFIX):
            raise LocalError(f"that is not part of this event's recovery key. {advice}")


def _read_body(typed: str) -> str:
    characters = re.sub("[^0-9A-Za-z]", "", typed).upper().translate(_MISREAD)
    return characters.removeprefix(PREFIX.replace("-", "").translate(_MISREAD))
