"""Generator of benchmark data: the signed taps that a device would store after a busy festival day.

The data is valid throughout: linked and authenticated wristband records, signed entries and verified batches. Each
cloned wristband spends the same record at two readers.
"""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Final

from mesh.bench.authors import Author, Commit, OpenLog, write_commits
from mesh.core.chain import NONCE_BYTES, encode_genesis
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.limits import BATCH_ENTRIES_MAX
from mesh.payments.entries import wristband_record
from mesh.payments.entries.packed_record import mac
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.views.config.automerge_document import CARD_ID_KEY_BYTES, ConfigFields, make_initial_change
from mesh.shell.identity.keys import FileKey
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from mesh.testing.virtual.authority import VenueAuthority
from mesh.values import replace

NOON_MS: Final = 1_790_000_000_000
TAPS_PER_S: Final = 89
EVENT: Final = b"\x00\x00\x07\xea"
START_BALANCE: Final = 1_000_000
CARD_ID_KEY: Final = bytes(CARD_ID_KEY_BYTES)
CONFIG: Final = ConfigFields("bench", "EUR", 2, ("north",), 50_000, EVENT, CARD_ID_KEY, rules=RULES_LATEST)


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
class GeneratedWorkload:
    """The total size of the generated entries, and the wristbands that were not cloned."""

    entry_bytes: int
    wristbands: list[tuple[bytes, bytes]]
    """Each chip's serial number and its final wristband record, including the signature or MAC."""


class _Writer:
    """A log under construction."""

    def __init__(self, author: Author, lane: Lane, nonce: bytes, card_mac_key: bytes | None = None) -> None:
        self.author, self.card_mac_key = author, card_mac_key
        self.log = OpenLog(lane)
        self.entries: list[bytes] = []
        self.append(Kind.GENESIS, encode_genesis(author.certificate.der, nonce, lane, []))

    def append(self, kind: Kind, body: bytes, time_ms: int = NOON_MS) -> None:
        self.entries += self.author.sign(self.log, ((kind, body),), time_ms).entries

    def largest_batches(self) -> Iterator[Commit]:
        for seq in range(0, len(self.entries), BATCH_ENTRIES_MAX):
            yield Commit(self.log.log_id, seq, self.entries[seq : seq + BATCH_ENTRIES_MAX])


@dataclass(slots=True)
class _WristbandState:
    """A wristband's current record. `sealed` is its encoding with the signature or MAC."""

    record: wristband_record.WristbandRecord
    sealed: bytes


class BenchVenue:
    """A temporary venue with its own root certificate."""

    def __init__(self, directory: Path, card_mac_key: bytes | None = None) -> None:
        """With `card_mac_key`, wristbands hold the packed records of NTAG21x chips instead of signed ones."""
        self.directory = directory
        self._card_mac_key = card_mac_key
        self._authority = VenueAuthority("bench")
        self.root = self._authority.root

    def device(self, name: str, *roles: Role) -> Path:
        """Create an empty device and return its directory. The default role is courier."""
        return self._authority.device(name, *(roles or (Role.COURIER,))).write_directory(self.directory / name)

    def fill(
        self, directory: Path, size: WorkloadSize, seed: int, card_id: Callable[[bytes], bytes] = lambda serial: serial
    ) -> GeneratedWorkload:
        """Generate readers' logs in a device's replica. `card_id` maps a chip's serial number to its wristband id."""
        rng = random.Random(seed)
        readers = [self._author(f"reader {n}", Role.READER, Role.TILL) for n in range(size.readers or size.logs)]
        writers = [
            _Writer(readers[index % len(readers)], Lane.MONEY, rng.randbytes(NONCE_BYTES), self._card_mac_key)
            for index in range(size.logs)
        ]
        wristbands = _write_taps(writers, size, rng, card_id)
        BatchStore(directory / OWN_FILE, Durability.POWER_CUT).close()
        write_commits(directory / REPLICA_FILE, (batch for writer in writers for batch in writer.largest_batches()))
        return GeneratedWorkload(sum(len(entry) for writer in writers for entry in writer.entries), wristbands)

    def publish(self, *directories: Path, fields: ConfigFields = CONFIG) -> None:
        """Write the venue configuration into these devices' replicas, as one manager's log."""
        writer = _Writer(self._author("office", Role.MANAGER), Lane.CONTROL, bytes(NONCE_BYTES))
        writer.append(Kind.VENUE_CHANGE, make_initial_change(writer.log.log_id, fields))
        for directory in directories:
            write_commits(directory / REPLICA_FILE, writer.largest_batches())

    def _author(self, name: str, *roles: Role) -> Author:
        device = self._authority.device(name, *roles)
        return Author(device.certificate, FileKey(bytes(device.log_key)))


def _write_taps(
    writers: list[_Writer], size: WorkloadSize, rng: random.Random, card_id: Callable[[bytes], bytes]
) -> list[tuple[bytes, bytes]]:
    """Top up each wristband, then add sales up to `size.entries`, ending with the double spends.

    The wristbands count as issued in earlier logs, so every tap has a previous record. Returns the serial number and
    final record of each that was not cloned.
    """
    serials = [rng.randbytes(8) for _ in range(size.cards)]
    wristbands = [_issue_wristband(card_id(serial), rng.choice(writers)) for serial in serials]
    remaining = size.entries - len(writers) - size.cards - 2 * size.clones
    if remaining < 0:
        raise ValueError("the number of wristbands and clones exceeds the number of entries")
    times_ms = (NOON_MS + number * 1000 // TAPS_PER_S for number in count(1))

    def tap(wristband: _WristbandState, writer: _Writer, operation: Operation, amount: int) -> _WristbandState:
        return _append_tap(wristband, writer, operation, amount, rng.randbytes(16), next(times_ms))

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
    return [(serials[number], wristbands[number].sealed) for number in sorted(set(range(size.cards)) - set(clones))]


def _issue_wristband(wristband_id: bytes, writer: _Writer) -> _WristbandState:
    """Return a newly issued wristband with a zero balance."""
    version = wristband_record.RECORD_VERSION if writer.card_mac_key is None else wristband_record.PACKED_VERSION
    reader = wristband_record.reader_field(version, writer.author.key_id)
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
    return _WristbandState(record, encoded + writer.author.key.sign(wristband_record.RECORD_SIGNATURE_DOMAIN + encoded))


def _append_tap(
    wristband: _WristbandState, writer: _Writer, operation: Operation, amount: int, tap_id: bytes, time_ms: int
) -> _WristbandState:
    record = replace(
        wristband.record,
        seq=wristband.record.seq + 1,
        balance=wristband.record.balance + (amount if operation is Operation.TOP_UP else -amount),
        reader=wristband_record.reader_field(wristband.record.version, writer.author.key_id),
        parent=wristband_record.parent_field(wristband.record.version, wristband_record.record_hash(wristband.sealed)),
    )
    after = _authenticate_record(writer, record)
    body = TapBody(tap_id, operation, amount, wristband.sealed, after.sealed, bytes(32)).encode()
    writer.append(Kind.TAP, body, time_ms)
    return after
