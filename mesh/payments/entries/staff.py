"""STAFF and SUPERVISORS: the complete list of cashiers with their PIN hashes, published by a manager.

::

    STAFF body       = [1, [replaced digest(32), ...], salt(16), [[number, name, hash(16)], ...]]
    SUPERVISORS body = [digest of that body(32), [number, ...]]

A list has a SUPERVISORS entry if it has the column `supervisor`. That entry comes first, so no register sees the list
without it.

PINs are unique within a list and attribute sales to cashiers. They are too short to resist brute force: the hash only
prevents casual reading, and access control rests on the device's certificate.
"""

import hashlib
from dataclasses import dataclass
from typing import Final

from msgspec import Struct
from nacl import pwhash

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, NAME_CHARS_MAX, STAFF_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_digest_list, is_int_in

NO_CASHIER: Final = 0
"""The cashier number recorded while nobody is signed in."""
SALT_BYTES: Final = pwhash.argon2id.SALTBYTES
HASH_BYTES: Final = 16
_OPERATIONS: Final = 2
_MEMORY_BYTES: Final = 16 * 1024 * 1024
"""The memory that the smallest supported board can spare while selling."""


class BadStaff(PeerError):
    """Malformed STAFF entry body."""


class Cashier(Struct, frozen=True):
    """A member of staff. The number stays the same in all later lists."""

    number: int
    name: str
    hash: bytes


@dataclass(frozen=True, slots=True)
class StaffList:
    """A staff list. `digest` is the SHA-256 of its entry body, and is empty until the list is published."""

    salt: bytes
    cashiers: tuple[Cashier, ...]
    replaces: tuple[bytes, ...] = ()
    digest: bytes = b""
    supervisors: frozenset[int] | None = None
    """The numbers of the cashiers who may approve giveaways. None if the list has no such column."""

    def encode(self) -> bytes:
        rows: list[Value] = [[cashier.number, cashier.name, cashier.hash] for cashier in self.cashiers]
        return encode([1, sorted(self.replaces), self.salt, rows])

    def encode_supervisors(self) -> bytes:
        return encode([hashlib.sha256(self.encode()).digest(), sorted(self.supervisors or ())])

    def is_supervisor(self, number: int) -> bool:
        return number in (self.supervisors or ())

    def with_pin(self, pin: str) -> Cashier | None:
        """Return the cashier with this PIN, or None. Hashing takes about 20 ms."""
        hashed = hash_pin(pin, self.salt)
        return next((cashier for cashier in self.cashiers if cashier.hash == hashed), None)

    def name_of(self, number: int) -> str:
        """Return the cashier's name, or an empty string if the number is not in this list."""
        return next((cashier.name for cashier in self.cashiers if cashier.number == number), "")


def hash_pin(pin: str, salt: bytes) -> bytes:
    return pwhash.argon2id.kdf(HASH_BYTES, pin.encode(), salt, opslimit=_OPERATIONS, memlimit=_MEMORY_BYTES)


def decode_staff(body: bytes) -> StaffList:
    """Decode and validate a STAFF body, or raise :class:`BadStaff` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [1, list(replaces), bytes(salt), list(people)] if (
            is_digest_list(replaces) and len(salt) == SALT_BYTES and len(people) <= STAFF_MAX
        ):
            cashiers = tuple(map(_parse_cashier, people))
        case _:
            raise BadStaff("a STAFF body must be [1, replaced digests, salt, cashiers]")
    if len({cashier.number for cashier in cashiers}) < len(cashiers):
        raise BadStaff("cashier numbers must be unique")
    return StaffList(salt, cashiers, tuple(replaces), hashlib.sha256(body).digest())


def _parse_cashier(value: Value) -> Cashier:
    match value:
        case [number, str(name), bytes(hashed)] if (
            is_int_in(number, 1, UINT32_MAX)
            and 1 <= len(name) <= NAME_CHARS_MAX
            and name.isprintable()
            and len(hashed) == HASH_BYTES
        ):
            return Cashier(number, name, hashed)
        case _:
            raise BadStaff("a cashier must be [number, name, hash]")


def decode_supervisors(body: bytes) -> tuple[bytes, frozenset[int]]:
    """Return the digest of a staff list and its supervisors, or raise :class:`BadStaff` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(digest), list(listed)] if is_digest_list([digest]) and len(listed) <= STAFF_MAX:
            numbers = frozenset(number for number in listed if is_int_in(number, 1, UINT32_MAX))
            if sorted(numbers) == listed:
                return digest, numbers
    raise BadStaff("a SUPERVISORS body must be [digest, ascending cashier numbers]")


def _show(staff: StaffList) -> dict[str, DisplayValue]:
    rows: list[DisplayValue] = [{"number": cashier.number, "name": cashier.name} for cashier in staff.cashiers]
    return {"replaces": [digest.hex() for digest in staff.replaces], "cashiers": rows}


STAFF: Final = EntryDefinition(Kind.STAFF, Lane.CONTROL, decode_staff, _show, MANAGERS)
SUPERVISORS: Final = EntryDefinition(
    Kind.SUPERVISORS,
    Lane.CONTROL,
    decode_supervisors,
    lambda named: {"staff": named[0].hex(), "supervisors": [*sorted(named[1])]},
    MANAGERS,
)
