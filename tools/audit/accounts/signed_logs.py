"""Decode and verify certificates, logs, revocations and taps, implemented from docs/spec/."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import cache
from hashlib import sha256
from math import inf
from typing import Any, NamedTuple

import cbor2
from cryptography import x509
from nacl.exceptions import BadSignatureError
from nacl.signing import VerifyKey

BINDING = x509.ObjectIdentifier("2.25.135659146443093880262595286185255167780")
GENESIS, FORK_PROOF, REVOCATION = 0, 1, 2
CONTROL, MONEY, TELEMETRY = range(3)
ISSUE, TOP_UP, SALE, VOID, REFUND, PAYOUT, REISSUE, DEPOSIT_RETURN = range(8)

# Schemas of CBOR values. A range matches an integer in it, a number matches a byte string of that length, and a slice
# matches one within those inclusive lengths. A tuple matches a fixed array, and a list an array of any length. A
# set matches any of its members.
SEQ, AMOUNT = range(2**32), range(2**31)
POSITION = (16, SEQ, 32)
PAYLOAD = (range(1, 2), slice(0, 16), SEQ, 32, range(2**53 + 1), range(2**16), slice(0, 32768))
GENESIS_BODY = (slice(1, 4096), 16, range(3), [POSITION])
TAP_BODY = (16, range(8), AMOUNT, slice(0, 128), slice(1, 128), 32)
STATEMENT = (range(1, 4, 2), slice(1, 20), range(1, 2**32), [POSITION], 64)
FORK = (slice(65, 33024),) * 3


class InvalidData(ValueError):
    """The data violates the specification and is ignored."""


def require(condition: bool) -> None:
    if not condition:
        raise InvalidData


def matches(value: Any, schema: Any) -> bool:
    if isinstance(schema, range):
        return type(value) is int and value in schema
    if isinstance(schema, tuple):
        return type(value) is list and len(value) == len(schema) and all(map(matches, value, schema, strict=True))
    if isinstance(schema, list):
        return type(value) is list and all(matches(item, schema[0]) for item in value)
    if isinstance(schema, set):
        return any(matches(value, choice) for choice in schema)
    if isinstance(schema, type):
        return type(value) is schema
    sizes = schema if isinstance(schema, slice) else slice(schema, schema)
    return type(value) is bytes and sizes.start <= len(value) <= sizes.stop


def reject_tag(*_: object) -> Any:
    raise InvalidData


# Reject every tag that cbor2 would interpret.
TAGS = dict.fromkeys((*range(64), 100, 256, 258, 260, 261, 1004, 43000, 55799), reject_tag)


def parse(data: bytes, *schemas: Any) -> Any:
    """Decode canonical CBOR that matches one of the schemas, or raise `InvalidData`."""
    try:
        value = cbor2.loads(data, semantic_decoders=TAGS, max_depth=8)
        require(any(matches(value, schema) for schema in schemas) and cbor2.dumps(value) == data)
    except (cbor2.CBORError, ValueError, TypeError, ArithmeticError, LookupError) as error:
        raise InvalidData from error
    return value


def is_signed(key: bytes, signed: bytes, signature: bytes) -> bool:
    try:
        VerifyKey(key).verify(signed, signature)
    except BadSignatureError, ValueError:
        return False
    return True


# -- Certificates and logs ------------------------------------------------------------------------------------------


class Device(NamedTuple):
    name: str
    key: bytes
    serial: int
    roles: frozenset[str]


@cache
def parse_certificate(der: bytes, root_key: bytes) -> Device:
    try:
        certificate = x509.load_der_x509_certificate(der)
        require(is_signed(root_key, certificate.tbs_certificate_bytes, certificate.signature))
        binding = certificate.extensions.get_extension_for_oid(BINDING).value.public_bytes()
    except (ValueError, x509.InvalidVersion, x509.ExtensionNotFound) as error:
        raise InvalidData from error
    _, key, roles = parse(binding, (range(1, 2), 32, [str]))
    name = certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)[0].value
    return Device(str(name), key, certificate.serial_number, frozenset(roles))


class Entry(NamedTuple):
    id: bytes
    log: bytes
    seq: int
    prev: bytes
    time_ms: int
    kind: int
    body: bytes
    data: bytes

    def is_signed_by(self, device: Device) -> bool:
        return is_signed(device.key, b"tapmesh/entry/1" + self.data[:-64], self.data[-64:])


def parse_entry(data: bytes) -> Entry:
    _, log, seq, prev, time_ms, kind, body = parse(data[:-64], PAYLOAD)
    identifier = sha256(data).digest()
    require(len(log) == 16 if seq else (log, prev, kind) == (b"", bytes(32), GENESIS))
    return Entry(identifier, log or identifier[:16], seq, prev, time_ms, kind, body, data)


@dataclass
class Log:
    device: Device
    lane: int
    heads: list[tuple[bytes, int, bytes]]
    """The (log id, seq, entry id) of earlier logs' heads when this log was opened."""
    known: dict[bytes, int]
    """The seq of each of those, by log id."""
    entries: list[Entry] = field(default_factory=list)
    untrusted_from: float = inf


def parse_genesis(genesis: Entry, root_key: bytes) -> Log:
    certificate, _, lane, known = parse(genesis.body, GENESIS_BODY)
    device = parse_certificate(certificate, root_key)
    require(genesis.is_signed_by(device))
    return Log(device, lane, known, {log: seq for log, seq, _ in known})


def read_logs(root_key: bytes, data: Iterable[bytes]) -> dict[bytes, Log]:
    """Group the authentic entries by log, newest first.

    An entry is authentic if its signature is valid or an authentic successor has its hash. A log is untrusted from its
    first fork or bad signature.
    """
    entries = [entry for _, entry in parse_valid(parse_entry, ((raw,) for raw in set(data)))]
    logs = {
        genesis.log: log
        for (genesis, _), log in parse_valid(parse_genesis, ((e, root_key) for e in entries if e.seq == 0))
    }
    authenticated = set()
    for entry in sorted(entries, key=lambda entry: -entry.seq):
        if log := logs.get(entry.log):
            signed = entry.is_signed_by(log.device)
            if signed or (entry.log, entry.seq, entry.id) in authenticated:
                authenticated.add((entry.log, entry.seq - 1, entry.prev))
                if not signed or (log.entries and log.entries[-1].seq == entry.seq):
                    log.untrusted_from = entry.seq
                log.entries.append(entry)
    return logs


def parse_valid(parser: Callable[..., Any], inputs: Iterable[tuple[Any, ...]]) -> Iterator[tuple[Any, Any]]:
    """Yield (arguments, parsed value) for each input, skipping invalid ones."""
    for arguments in inputs:
        try:
            value = parser(*arguments)
        except InvalidData:
            continue
        yield arguments, value


def select_entries(logs: dict[bytes, Log], lane: int, *kinds: int) -> list[tuple[Entry, Log]]:
    """Return a lane's entries of these kinds, sorted by id so that the result is independent of input order."""
    found = [(entry, log) for log in logs.values() if log.lane == lane for entry in log.entries if entry.kind in kinds]
    return sorted(found, key=lambda pair: pair[0].id)


# -- Forks and revocations ------------------------------------------------------------------------------------------


def parse_fork_proof(proof: Entry, root_key: bytes) -> tuple[bytes, int]:
    genesis, first, second = map(parse_entry, parse(proof.body, FORK))
    device = parse_genesis(genesis, root_key).device
    require(first.id < second.id and first.is_signed_by(device) and second.is_signed_by(device))
    require(genesis.seq == 0 and (first.log, first.seq) == (second.log, second.seq) and first.log == genesis.log)
    return first.log, first.seq


def parse_revocation(
    entry: Entry, root_key: bytes, logs: dict[bytes, Log]
) -> tuple[int, int, dict[bytes, tuple[int, bytes]]]:
    """Verify a revocation. Return (device serial, statement number, last valid (seq, entry id) by log id)."""
    *fields, signature = parse(entry.body, STATEMENT)
    version, serial, number, cutoff = fields
    require(is_signed(root_key, b"tapmesh/revocation/1" + cbor2.dumps(fields), signature))
    require(serial[0] != 0 and [log for log, _, _ in cutoff] == sorted({log for log, _, _ in cutoff}))
    device, listed = int.from_bytes(serial, "big"), {log: (seq, identifier) for log, seq, identifier in cutoff}
    own = {log_id: log for log_id, log in logs.items() if log.device.serial == device}
    return device, number, listed if version == 1 else follow_chain(listed, own)


def follow_chain(listed: dict[bytes, tuple[int, bytes]], logs: dict[bytes, Log]) -> dict[bytes, tuple[int, bytes]]:
    """Return the cutoff of a chained statement: an unlisted log ends at the greatest head that a kept log names."""
    kept = {log_id: last for log_id, last in listed.items() if last != (0, bytes(32))}
    pending = list(kept)
    for successor in pending:
        for log_id, seq, identifier in logs[successor].heads if successor in logs else ():
            if log_id not in listed:
                pending += [] if log_id in kept else [log_id]
                kept[log_id] = max((seq, identifier), kept.get(log_id, (seq, identifier)))
    return kept


def find_trusted(logs: dict[bytes, Log], root_key: bytes) -> tuple[set[bytes], set[int]]:
    """Return the ids of trusted entries and the serials of revoked devices.

    An entry of a revoked device is trusted only if it is at or before the cutoff of every highest-numbered revocation.
    """
    proofs = [(entry, root_key) for entry, _ in select_entries(logs, CONTROL, FORK_PROOF)]
    for _, (log_id, seq) in parse_valid(parse_fork_proof, proofs):
        if log_id in logs:
            logs[log_id].untrusted_from = min(seq, logs[log_id].untrusted_from)
    revoked = defaultdict(list)
    statements = [(entry, root_key, logs) for entry, _ in select_entries(logs, CONTROL, REVOCATION)]
    for _, (serial, number, cutoff) in parse_valid(parse_revocation, statements):
        revoked[serial].append((number, cutoff))
    trusted = set[bytes]()
    for log_id, log in logs.items():
        revocations = revoked[log.device.serial]
        parents = {(entry.seq, entry.id): (entry.seq - 1, entry.prev) for entry in log.entries}
        valid = {entry.id for entry in log.entries if revocations or entry.seq < log.untrusted_from}
        for number, cutoff in revocations:
            if number == max(other for other, _ in revocations):
                last, branch = cutoff.get(log_id, (0, b"")), set()
                while last in parents:
                    branch.add(last[1])
                    last = parents[last]
                valid &= branch
        trusted |= valid
    return trusted, {serial for serial, revocations in revoked.items() if revocations}


# -- Taps -----------------------------------------------------------------------------------------------------------


class Record(NamedTuple):
    """A wristband's balance record (card.md). Bytes 13:17 are its counter and 17:21 its balance."""

    data: bytes
    wristband: bytes
    hash: bytes

    def number(self, start: int, stop: int) -> int:
        return int.from_bytes(self.data[start:stop], "big")

    def is_written_by(self, key: bytes) -> bool:
        return self.data[30:34] == sha256(key).digest()[: 4 if self.data[0] == 1 else 2].ljust(4, b"\0")

    def follows(self, parent: bytes) -> bool:
        """Return True if this record follows `parent`, a record hash or zeros for a blank wristband."""
        return self.data[34:42] == parent[: 8 if self.data[0] == 1 else 4].ljust(8, b"\0")


def parse_record(data: bytes) -> Record:
    record = Record(data, data[1:9], sha256(data).digest())
    require(len(data) == 42 and data[0] in (1, 2) and max(record.number(17, 21), record.number(21, 25)) < 2**31)
    if data[0] == 2:
        require(record.number(13, 17) < 2**16 and max(record.number(17, 21), record.number(21, 25)) < 2**24)
        require(0 <= record.number(13, 17) - record.number(25, 29) < 256 and data[29] < 64)
        require(data[32:34] == bytes(2) and data[38:42] == bytes(4))
    return record


class Tap(NamedTuple):
    entry: Entry
    log: Log
    id: bytes
    operation: int
    amount: int
    read: Record | None
    written: Record
    voids: bytes
    replaces: Record | None
    sides: dict[bytes, tuple[int, bytes]]
    """(balance change, hash prefix of the consumed record), by wristband. A reissue can affect two."""


def parse_tap(entry: Entry, log: Log) -> Tap:
    """Decode a tap and check rules 1 to 5 of tap.md."""
    tap_id, operation, amount, read, written, _, *references = parse(entry.body, TAP_BODY, (*TAP_BODY, slice(16, 42)))
    require([len(reference) for reference in references] == {VOID: [16], REISSUE: [42]}.get(operation, []))
    require(("reader" if operation in (SALE, VOID, DEPOSIT_RETURN) else "till") in log.device.roles)
    old, new = parse_record(read[:42]) if read else None, parse_record(written[:42])
    replaces = parse_record(references[0]) if operation == REISSUE else None
    balance, seq, parent = (old.number(17, 21), old.number(13, 17), old.hash) if old else (0, 0, bytes(8))
    require(old is None or old.data[:13] == new.data[:13])
    require(new.is_written_by(log.device.key) and new.follows(parent) and new.number(13, 17) == seq + 1)
    change = -amount if operation in (SALE, PAYOUT) else amount
    require(new.number(17, 21) == balance + change)
    sides = {new.wristband: (change, old.hash[:16] if old else bytes(16))}
    if replaces:
        require(replaces.data[9:13] == new.data[9:13] and (replaces.wristband != new.wristband or replaces == old))
        sides[replaces.wristband] = (0 if replaces.wristband == new.wristband else -change, replaces.hash[:16])
    return Tap(entry, log, tap_id, operation, amount, old, new, b"".join(references), replaces, sides)
