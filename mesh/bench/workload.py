"""Generator of benchmark data: the signed taps that a device would store after a busy festival day.

The data is valid throughout: linked and authenticated wristband records, signed entries and verified batches. Each
cloned wristband spends the same record at two readers.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from nacl.signing import SigningKey

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_venue_root
from mesh.core.chain import encode_genesis, validate_batch
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, entry_id, sign_entry
from mesh.core.issuance import issue_device, issue_root
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.entries import wristband_record
from mesh.entries.packed_record import mac
from mesh.entries.tap_body import TapBody
from mesh.limits import BATCH_ENTRIES_MAX
from mesh.shell.identity import keys
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from mesh.views.config.automerge_document import ConfigFields, make_initial_change

NOON_MS: Final = 1_790_000_000_000
TAPS_PER_S: Final = 89
EVENT: Final = b"\x00\x00\x07\xea"
START_BALANCE: Final = 1_000_000


@dataclass(frozen=True, slots=True)
class WorkloadSize:
    """`entries` entries in `logs` logs, for `cards` wristbands of which `clones` are double-spent."""

    entries: int
    logs: int
    cards: int
    clones: int
    readers: int | None = None
    """Number of readers that share the logs (a reader opens a log per start). None means one per log."""


@dataclass(frozen=True, slots=True)
class BenchWristband:
    """A chip's serial number and its final wristband record, including the signature or MAC."""

    serial: bytes
    sealed: bytes


@dataclass(frozen=True, slots=True)
class GeneratedWorkload:
    """The total size of the generated entries, and the wristbands that were not cloned."""

    entry_bytes: int
    wristbands: list[BenchWristband]


@dataclass(slots=True)
class _Writer:
    """A reader's money log under construction."""

    key: SigningKey
    certificate: DeviceCertificate
    log_id: bytes
    entries: list[bytes]
    head: bytes
    card_mac_key: bytes | None


@dataclass(slots=True)
class _WristbandState:
    """A wristband's current record. `sealed` is its encoding with the signature or MAC."""

    record: wristband_record.WristbandRecord
    sealed: bytes
    serial: bytes = b""


class BenchVenue:
    """A temporary venue with its own root certificate."""

    def __init__(self, directory: Path, card_mac_key: bytes | None = None) -> None:
        """With `card_mac_key`, wristbands hold the packed records of NTAG21x chips instead of signed ones."""
        self.directory = directory
        self._card_mac_key = card_mac_key
        self._key = Ed25519PrivateKey.generate()
        self.root: VenueRoot = parse_venue_root(issue_root(self._key, venue="bench", serial=1))
        self._serial = 1

    def _certificate(self, name: str, link_key: bytes, log_key: bytes, *roles: Role) -> DeviceCertificate:
        self._serial += 1
        return issue_device(
            self._key,
            self.root,
            name=name,
            link_key=link_key,
            log_key=log_key,
            roles=frozenset(roles),
            serial=self._serial,
        )

    def device(self, name: str, *roles: Role) -> Path:
        """Create an empty device and return its directory. The default role is courier."""
        directory = self.directory / name
        directory.mkdir()
        link, log = (
            keys.create_key_file(directory / keys.LINK_KEY_FILE),
            keys.create_key_file(directory / keys.LOG_KEY_FILE),
        )
        certificate = self._certificate(name, link.public_key, log.public_key, *(roles or (Role.COURIER,)))
        keys.write_certificate(directory / keys.ROOT_FILE, self.root.der)
        keys.write_certificate(directory / keys.CERTIFICATE_FILE, certificate.der)
        return directory

    def fill(
        self, directory: Path, size: WorkloadSize, seed: int, card_id: Callable[[bytes], bytes] = lambda serial: serial
    ) -> GeneratedWorkload:
        """Generate readers' logs in a device's replica. `card_id` maps a chip's serial number to its wristband id."""
        rng = random.Random(seed)
        readers = [self._reader(f"reader {number}", rng) for number in range(size.readers or size.logs)]
        writers = [_open_log(readers[number % len(readers)], rng, self._card_mac_key) for number in range(size.logs)]
        wristbands, clones = _write_taps(writers, size, rng, card_id)
        store = BatchStore(directory / REPLICA_FILE, Durability.PROCESS)
        BatchStore(directory / OWN_FILE, Durability.POWER_CUT).close()
        for writer in writers:
            with store.transaction():
                store.add_log(writer.log_id, writer.entries[0])
                store.add_branch(writer.log_id, 0, 0, NO_PREV, parent=None, attached=True)
                for index in range(0, len(writer.entries), BATCH_ENTRIES_MAX):
                    batch = validate_batch(writer.log_id, writer.entries[index : index + BATCH_ENTRIES_MAX])
                    store.append_batch(batch, 0, verified=True)
        store.close()
        return GeneratedWorkload(
            sum(len(entry) for writer in writers for entry in writer.entries),
            [
                BenchWristband(wristband.serial, wristband.sealed)
                for index, wristband in enumerate(wristbands)
                if index not in clones
            ],
        )

    def publish(self, directory: Path, fields: ConfigFields) -> None:
        """Write the venue configuration into a device's replica, as a manager's log."""
        key = SigningKey.generate()
        link_key = Ed25519PrivateKey.generate().public_key().public_bytes_raw()
        certificate = self._certificate("office", link_key, bytes(key.verify_key), Role.MANAGER)
        body = encode_genesis(certificate.der, bytes(16), Lane.CONTROL, [])
        genesis = _sign(key, b"", 0, NO_PREV, NOON_MS, Kind.GENESIS, body)
        identifier = entry_id(genesis)
        log_id = identifier[:LOG_ID_BYTES]
        change = make_initial_change(log_id, fields)
        entries = [genesis, _sign(key, log_id, 1, identifier, NOON_MS, Kind.VENUE_CHANGE, change)]
        store = BatchStore(directory / REPLICA_FILE, Durability.PROCESS)
        with store.transaction():
            store.add_log(log_id, genesis)
            store.add_branch(log_id, 0, 0, NO_PREV, parent=None, attached=True)
            store.append_batch(validate_batch(log_id, entries), 0, verified=True)
        store.close()

    def _reader(self, name: str, rng: random.Random) -> tuple[SigningKey, DeviceCertificate]:
        key = SigningKey(rng.randbytes(32))
        link_key = Ed25519PrivateKey.generate().public_key().public_bytes_raw()
        return key, self._certificate(name, link_key, bytes(key.verify_key), Role.READER, Role.TILL)


def _open_log(reader: tuple[SigningKey, DeviceCertificate], rng: random.Random, card_mac_key: bytes | None) -> _Writer:
    key, certificate = reader
    body = encode_genesis(certificate.der, rng.randbytes(16), Lane.MONEY, [])
    genesis = _sign(key, b"", 0, NO_PREV, NOON_MS, Kind.GENESIS, body)
    identifier = entry_id(genesis)
    return _Writer(key, certificate, identifier[:LOG_ID_BYTES], [genesis], identifier, card_mac_key)


def _sign(key: SigningKey, log_id: bytes, seq: int, prev: bytes, time_ms: int, kind: Kind, body: bytes) -> bytes:
    def sign(message: bytes) -> bytes:
        return key.sign(message).signature

    return sign_entry(sign, log_id=log_id, seq=seq, prev=prev, time_ms=time_ms, kind=int(kind), body=body)


def _write_taps(
    writers: list[_Writer], size: WorkloadSize, rng: random.Random, card_id: Callable[[bytes], bytes]
) -> tuple[list[_WristbandState], set[int]]:
    """Top up each wristband, then add sales up to `size.entries`, ending with the double spends.

    The wristbands count as issued in earlier logs, so every tap has a previous record. Returns their final states and
    the indexes of the cloned ones.
    """
    serials = [rng.randbytes(8) for _ in range(size.cards)]
    wristbands = [_issue_wristband(card_id(serial), rng.choice(writers)) for serial in serials]
    remaining = size.entries - len(writers) - size.cards - 2 * size.clones
    if remaining < 0:
        raise ValueError("the number of wristbands and clones exceeds the number of entries")
    written = 0

    def tap(wristband: _WristbandState, writer: _Writer, operation: Operation, amount: int) -> _WristbandState:
        nonlocal written
        written += 1
        return _append_tap(
            wristband, writer, operation, amount, rng.randbytes(16), NOON_MS + written * 1000 // TAPS_PER_S
        )

    for number, wristband in enumerate(wristbands):
        wristbands[number] = tap(wristband, rng.choice(writers), Operation.TOP_UP, START_BALANCE)
    for _ in range(remaining):
        number = rng.randrange(size.cards)
        wristbands[number] = tap(wristbands[number], rng.choice(writers), Operation.SALE, rng.choice((350, 450, 650)))
    clones = rng.sample(range(size.cards), size.clones)
    for number in clones:
        first, second = rng.sample(writers, 2)
        tap(wristbands[number], first, Operation.SALE, 650)
        tap(wristbands[number], second, Operation.SALE, 650)
    for wristband, serial in zip(wristbands, serials, strict=True):
        wristband.serial = serial
    return wristbands, set(clones)


def _issue_wristband(wristband_id: bytes, writer: _Writer) -> _WristbandState:
    """Return a newly issued wristband with a zero balance."""
    version = wristband_record.RECORD_VERSION if writer.card_mac_key is None else wristband_record.PACKED_VERSION
    reader = wristband_record.reader_field(version, wristband_record.key_id(writer.certificate.log_key))
    return _authenticate_record(
        writer,
        wristband_record.WristbandRecord(
            wristband_id, EVENT, 1, 0, 0, 0, 0, reader, wristband_record.NO_PARENT, version
        ),
    )


def _authenticate_record(writer: _Writer, record: wristband_record.WristbandRecord) -> _WristbandState:
    encoded = record.encode()
    if writer.card_mac_key is not None:
        return _WristbandState(record, encoded + mac(writer.card_mac_key, encoded))
    return _WristbandState(
        record, encoded + writer.key.sign(wristband_record.RECORD_SIGNATURE_DOMAIN + encoded).signature
    )


def _append_tap(
    wristband: _WristbandState, writer: _Writer, operation: Operation, amount: int, tap_id: bytes, time_ms: int
) -> _WristbandState:
    record = replace(
        wristband.record,
        seq=wristband.record.seq + 1,
        balance=wristband.record.balance + (amount if operation is Operation.TOP_UP else -amount),
        reader=wristband_record.reader_field(
            wristband.record.version, wristband_record.key_id(writer.certificate.log_key)
        ),
        parent=wristband_record.parent_field(wristband.record.version, wristband_record.record_hash(wristband.sealed)),
    )
    after = _authenticate_record(writer, record)
    body = TapBody(tap_id, operation, amount, wristband.sealed, after.sealed, bytes(32)).encode()
    entry = _sign(writer.key, writer.log_id, len(writer.entries), writer.head, time_ms, Kind.TAP, body)
    writer.entries.append(entry)
    writer.head = entry_id(entry)
    return after
