"""STAFF: who sells, from a manager."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import Final

from nacl import pwhash

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane, Role
from mesh.entries.definition import DIGEST_BYTES, REPLACED_LISTS_MAX, DisplayValue, EntryDefinition
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, NAME_CHARS_MAX, STAFF_MAX

NO_CASHIER: Final = 0
"""The number of whoever sells where nobody signed in."""


SALT_BYTES: Final = pwhash.argon2id.SALTBYTES
HASH_BYTES: Final = 16
_OPERATIONS: Final = 2
_MEMORY_BYTES: Final = 16 * 1024 * 1024
"""What the smallest board has to spare while it sells."""


class BadStaff(PeerError):
    """The body of a STAFF entry does not have its shape; the entry counts for nothing."""


@dataclass(frozen=True, slots=True)
class Cashier:
    """Somebody who sells. The number is the same in every later list."""

    number: int
    name: str
    hash: bytes


@dataclass(frozen=True, slots=True)
class StaffList:
    """One list of people. `digest` names it; it is empty until the list is published."""

    salt: bytes
    cashiers: tuple[Cashier, ...]
    replaces: tuple[bytes, ...] = ()
    digest: bytes = b""

    def encode(self) -> bytes:
        """The body of its entry."""
        people: list[Value] = [[one.number, one.name, one.hash] for one in self.cashiers]
        return encode([1, sorted(self.replaces), self.salt, people])

    def with_pin(self, pin: str) -> Cashier | None:
        """Who has this PIN; it takes some 20 ms."""
        hashed = hash_pin(pin, self.salt)
        return next((one for one in self.cashiers if one.hash == hashed), None)

    def name_of(self, number: int) -> str:
        """How people call the cashier with this number; empty for nobody, and for somebody who is not on this list."""
        return next((one.name for one in self.cashiers if one.number == number), "")


def hash_pin(pin: str, salt: bytes) -> bytes:
    """What a PIN is known by in a list with this salt."""
    return pwhash.argon2id.kdf(HASH_BYTES, pin.encode(), salt, opslimit=_OPERATIONS, memlimit=_MEMORY_BYTES)


def decode_staff(body: bytes) -> StaffList:
    """Parse a STAFF body strictly, or raise :class:`BadStaff` or a codec error (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [1, list(replaces), bytes(salt), list(people)] if (
            len(replaces) <= REPLACED_LISTS_MAX
            and all(isinstance(one, bytes) and len(one) == DIGEST_BYTES for one in replaces)
            and len(salt) == SALT_BYTES
            and len(people) <= STAFF_MAX
        ):
            cashiers = tuple(map(_parse_cashier, people))
        case _:
            raise BadStaff("a list of staff is [1, the lists that it replaces, salt, people]")
    if len({one.number for one in cashiers}) < len(cashiers):
        raise BadStaff("two people of a list have one number")
    named = tuple(one for one in replaces if isinstance(one, bytes))
    return StaffList(salt, cashiers, named, hashlib.sha256(body).digest())


def _parse_cashier(value: Value) -> Cashier:
    match value:
        case [number, str(name), bytes(hashed)] if (
            type(number) is int
            and 1 <= number < 2**32
            and 1 <= len(name) <= NAME_CHARS_MAX
            and name.isprintable()
            and len(hashed) == HASH_BYTES
        ):
            return Cashier(number, name, hashed)
        case _:
            raise BadStaff("somebody in a list of staff is [number, name, hash]")


def _show(staff: StaffList) -> dict[str, DisplayValue]:
    people: list[DisplayValue] = [{"number": one.number, "name": one.name} for one in staff.cashiers]
    return {"replaces": [digest.hex() for digest in staff.replaces], "cashiers": people}


STAFF: Final = EntryDefinition(
    Kind.STAFF, Lane.CONTROL, lambda body, root: decode_staff(body), _show, frozenset({Role.MANAGER})
)
