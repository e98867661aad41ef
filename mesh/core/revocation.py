"""Revocations: the venue authority ends a device's trust and fixes which of its entries remain valid.

::

    statement = [1, serial, number, [[log_id(16), seq, id(32)], ...], signature(64)]      strict CBOR

* `serial` is the certificate's serial number, big-endian, without leading zeros.
* The list is the *cutoff* (`cut`): the last trusted entry of each log, sorted by log id. Only those entries and their
  ancestors are valid. Unlisted logs of the device are untrusted.
* The venue root signs ``"tapmesh/revocation/1" || CBOR [1, serial, number, cut]``, so any device may relay it.
* A *chained* statement also keeps the heads that the genesis of each kept log lists, and so on. A position in the
  statement overrides those, and `EXCLUDED` ends the chain. It fits any number of chained logs.

Statements merge independently of their order (docs/spec/revocation.md):

* Revocation is permanent.
* The statement with the highest `number` for a serial is in force, whether it raises or lowers the cutoff.
* If several share that number, an entry must be valid under all of them, until a higher number resolves the conflict.
"""

from collections.abc import Callable, Container, Iterable, Mapping
from typing import Final, TypeGuard

import nacl.bindings
import nacl.exceptions
from msgspec import Struct

from mesh.core.certificate import SERIAL_BITS_MAX, VenueRoot
from mesh.core.chain import Genesis
from mesh.core.codec import Value, decode_array, encode
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, NO_PREV, SIGNATURE_BYTES, Position
from mesh.core.lineage import log_order
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX, REVOCATION_CUT_LOGS_MAX, REVOCATION_NUMBER_MAX

STATEMENT_VERSION: Final = 1
CHAINED_STATEMENT_VERSION: Final = 2
CHAINED_VENUE_STATEMENT_VERSION: Final = 3
"""The same in a venue, whose specification says that version 2 is rejected."""
EXCLUDED: Final = Position(0, NO_PREV)
STATEMENT_DOMAIN: Final = b"tapmesh/revocation/1"


class BadStatement(PeerError):
    """The revocation is malformed or has an unknown version."""


class NotTheAuthority(PeerError):
    """The revocation was not signed by the venue root."""


class RevocationStatement(Struct, frozen=True):
    """A verified revocation. `cut` maps log id to the last trusted entry, and `body` is the signed encoding."""

    serial: int
    number: int
    cut: Mapping[bytes, Position]
    body: bytes
    is_chained: bool = False


def chained_version(root: VenueRoot) -> int:
    return CHAINED_STATEMENT_VERSION if root.is_chained else CHAINED_VENUE_STATEMENT_VERSION


def sign_revocation(
    sign: Callable[[bytes], bytes],
    *,
    serial: int,
    number: int,
    cut: Mapping[bytes, Position],
    version: int = STATEMENT_VERSION,
) -> bytes:
    """Return the signed encoding. `sign` must use the venue's root key. Field limits are not checked."""
    fields = _fields(version, serial, number, cut)
    return encode([*fields, sign(STATEMENT_DOMAIN + encode(fields))])


def parse_revocation(body: bytes, root: VenueRoot) -> RevocationStatement:
    """Parse a revocation and verify the root's signature, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [int(version), bytes(serial), int(number), list(positions), bytes(signature)] if version is not True:
            pass
        case _:
            raise BadStatement("a revocation is [1, serial, number, cut, signature]")
    is_chained = version == chained_version(root)
    if version != STATEMENT_VERSION and not is_chained:
        raise BadStatement(f"a revocation of version {version} is not known here: update this program")
    cut = _parse_cutoff(positions)
    statement = RevocationStatement(_serial(serial), _number(number), cut, body, is_chained)
    message = STATEMENT_DOMAIN + encode(_fields(version, statement.serial, statement.number, cut))
    if len(signature) != SIGNATURE_BYTES:
        raise BadStatement(f"a signature has {SIGNATURE_BYTES} bytes")
    try:
        nacl.bindings.crypto_sign_open(signature + message, root.public_key)
    except nacl.exceptions.BadSignatureError as error:
        raise NotTheAuthority(f"a revocation that this {root.noun}'s authority did not sign") from error
    return statement


def encode_serial(serial: int) -> bytes:
    """Encode a certificate's serial number big-endian, without leading zeros."""
    return serial.to_bytes((serial.bit_length() + 7) // 8, "big")


def is_encoded_serial(value: Value) -> TypeGuard[bytes]:
    """Return True if `value` is the canonical encoding of a valid serial number."""
    return isinstance(value, bytes) and 0 < int.from_bytes(value).bit_length() <= SERIAL_BITS_MAX and value[0] != 0


def _fields(version: int, serial: int, number: int, cut: Mapping[bytes, Position]) -> list[Value]:
    positions: list[Value] = [[log_id, cut[log_id].seq, cut[log_id].id] for log_id in sorted(cut)]
    return [version, encode_serial(serial), number, positions]


def _serial(data: bytes) -> int:
    if not is_encoded_serial(data):
        raise BadStatement(f"a serial number is 1 to {SERIAL_BITS_MAX} bits, without leading zeros")
    return int.from_bytes(data, "big")


def _number(number: int) -> int:
    if number is True or not 1 <= number <= REVOCATION_NUMBER_MAX:
        raise BadStatement(f"statements about a device are numbered 1 to {REVOCATION_NUMBER_MAX}")
    return number


def _parse_cutoff(positions: list[Value]) -> dict[bytes, Position]:
    if len(positions) > REVOCATION_CUT_LOGS_MAX:
        raise BadStatement(f"a cut names at most {REVOCATION_CUT_LOGS_MAX} logs")
    cut: dict[bytes, Position] = {}
    for position in positions:
        match position:
            case [bytes(log_id), int(seq), bytes(entry_id)] if (
                len(log_id) == LOG_ID_BYTES and len(entry_id) == ID_BYTES and seq is not True and seq is not False
            ):
                cut[log_id] = Position(seq, entry_id)
            case _:
                raise BadStatement("a place of a cut is [log_id(16), seq, id(32)]")
        if not 0 <= cut[log_id].seq <= ENTRY_SEQ_MAX:
            raise BadStatement("the seq of a cut is an unsigned 32-bit integer")
    if list(cut) != sorted(cut) or len(cut) != len(positions):
        raise BadStatement("a cut names each log once, in order of their ids")
    return cut


def required_positions(
    cutoff: Mapping[bytes, Position], geneses: Mapping[bytes, Genesis], ancestors: Container[bytes] = ()
) -> set[bytes]:
    """Return the logs that a chained statement must list to keep exactly `cutoff`, as far as `geneses` show.

    A genesis may list a log that grew afterwards. That needs no position if the head is known to be in `ancestors`, the
    ids of kept entries. Otherwise it may be on another branch, which a node would trust until the next genesis arrives.
    """
    implied, misleading = set[bytes](), set[bytes]()
    for head in (head for log_id in cutoff.keys() & geneses.keys() for head in geneses[log_id].known_heads):
        position = cutoff.get(head.log_id)
        if position == Position(head.seq, head.id):
            implied.add(head.log_id)
        elif position is None or head.seq >= position.seq or head.id not in ancestors:
            misleading.add(head.log_id)
    return (cutoff.keys() - implied) | misleading


def chain_cutoff(
    cutoff: Mapping[bytes, Position], geneses: Mapping[bytes, Genesis], ancestors: Container[bytes] = ()
) -> dict[bytes, Position] | None:
    """Return the positions of a chained statement that keeps `cutoff`, or None if too many are required."""
    listed = required_positions(cutoff, geneses, ancestors)
    if (spare := REVOCATION_CUT_LOGS_MAX - len(listed)) < 0:
        return None
    # A node that lacks a log cannot trust the earlier ones, back to the next that is listed. Most lack the newest.
    implied = sorted(
        (cutoff.keys() & geneses.keys()) - listed, key=lambda log_id: log_order(geneses[log_id]), reverse=True
    )
    if half := spare // 2:
        listed.update(implied[:half], implied[half :: len(implied) // half + 1])
    return {log_id: cutoff.get(log_id, EXCLUDED) for log_id in listed}


class _Cutoff:
    """The positions that a chained statement keeps, as far as the known geneses show them."""

    def __init__(self, statement: RevocationStatement, geneses: Mapping[bytes, Genesis]) -> None:
        self._statement, self._geneses = statement, geneses
        self.positions = {log_id: position for log_id, position in statement.cut.items() if position != EXCLUDED}
        self.follow(*self.positions)

    def follow(self, *log_ids: bytes) -> list[bytes]:
        """Follow the chain back from these logs. Return the logs whose position was added or raised."""
        pending, changed = [log_id for log_id in log_ids if log_id in self.positions], []
        while pending:
            genesis = self._geneses.get(pending.pop())
            for head in genesis.known_heads if genesis else ():
                known, position = self.positions.get(head.log_id), Position(head.seq, head.id)
                if head.log_id not in self._statement.cut and (known is None or known < position):
                    self.positions[head.log_id] = position
                    pending.append(head.log_id)
                    changed.append(head.log_id)
        return changed


class Revocations:
    """The revocations in force. `serial in revocations` tests whether a certificate is revoked."""

    def __init__(self, statements: Iterable[RevocationStatement] = ()) -> None:
        self._in_force: dict[int, dict[bytes, RevocationStatement]] = {}
        self._geneses: dict[int, dict[bytes, Genesis]] = {}
        """By serial and log id."""
        self._chained: dict[int, dict[bytes, _Cutoff]] = {}
        """The chained statements in force, by serial and encoding."""
        self.corrected: set[int] = set()
        """The serials about which more than one statement was seen."""
        for statement in statements:
            self.add(statement)

    def link(self, log_id: bytes, genesis: Genesis) -> list[bytes]:
        """Record a stored genesis. Return the logs to which it extends a chained cutoff."""
        serial = genesis.certificate.serial
        self._geneses.setdefault(serial, {})[log_id] = genesis
        return [other for cutoff in self._chained.get(serial, {}).values() for other in cutoff.follow(log_id)]

    def add(self, statement: RevocationStatement) -> bool:
        """Merge a verified statement. Return True if that changes the statements in force."""
        serial, number = statement.serial, self.number(statement.serial)
        if number and statement.body not in self._in_force[serial]:
            self.corrected.add(serial)
        if statement.number < number or statement.body in self._in_force.get(serial, ()):
            return False
        if statement.number > number:
            self._in_force[serial], self._chained[serial] = {}, {}
        self._in_force[serial][statement.body] = statement
        if statement.is_chained:
            self._chained[serial][statement.body] = _Cutoff(statement, self._geneses.setdefault(serial, {}))
        return True

    def copy(self) -> Revocations:
        """Return revocations to which statements can be added separately."""
        other = Revocations()
        other._geneses = {serial: geneses.copy() for serial, geneses in self._geneses.items()}
        for statement in (statement for serial in self.serials() for statement in self.holding(serial)):
            other.add(statement)
        return other

    def kept_by(self, statement: RevocationStatement) -> Mapping[bytes, Position]:
        """Return the whole cutoff of any statement, including what the known geneses add to a chained one."""
        if not statement.is_chained:
            return statement.cut
        return _Cutoff(statement, self._geneses.get(statement.serial, {})).positions

    def __bool__(self) -> bool:
        return bool(self._in_force)

    def __contains__(self, serial: object) -> bool:
        return serial in self._in_force

    def serials(self) -> list[int]:
        return sorted(self._in_force)

    def holding(self, serial: int) -> tuple[RevocationStatement, ...]:
        """Return the statements in force for a serial, sorted by encoding. More than one means that they conflict."""
        return tuple(statement for _, statement in sorted(self._in_force.get(serial, {}).items()))

    def number(self, serial: int) -> int:
        """Return the highest statement number for a serial, or 0 if it is not revoked."""
        return max((statement.number for statement in self._in_force.get(serial, {}).values()), default=0)

    def is_resolved(self, serial: int) -> bool:
        """Return False while a chained cutoff may still extend to further logs, because a genesis is missing."""
        chained = self._chained.get(serial, {}).values()
        return all(cutoff.positions.keys() <= self._geneses[serial].keys() for cutoff in chained)

    def cuts(self, serial: int, log_id: bytes) -> tuple[Position | None, ...]:
        """Return the log's cutoff under each statement in force, or None for a statement that omits the log."""
        return tuple(
            (self._chained[serial][statement.body].positions if statement.is_chained else statement.cut).get(log_id)
            for statement in self.holding(serial)
        )
