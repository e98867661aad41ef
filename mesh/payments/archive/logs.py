"""The logs in an archive: one file each, with a hexadecimal entry per line.

Entries with secrets are *withheld*: the manifest gives only their place in the chain. The venue configuration has the
keys of wristband ids, courier bundles and, in older events, vouchers. Staff lists have hashes of short PINs.
"""

import re
from binascii import hexlify, unhexlify
from collections.abc import Generator, Iterator, Sequence
from contextlib import suppress
from io import BufferedReader, RawIOBase
from itertools import batched
from typing import Final, cast
from zipfile import ZipFile

from mesh.core.chain import EntryBatch, Fields, validate_batch
from mesh.core.codec import decode_array
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import BATCH_ENTRIES_MAX, ENTRY_BODY_BYTES_MAX, ENTRY_BYTES_MAX, ENTRY_SEQ_MAX
from mesh.payments.archive.container import BadArchive
from mesh.payments.archive.manifest import WithheldEntry
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.views.night.holdings import Holdings

_SECRET_KINDS: Final = frozenset({Kind.VENUE_CHANGE, Kind.STAFF})
_LOG_MEMBER: Final = re.compile(r"logs/([0-9a-f]{32})\.hex")
_LINE_BYTES_MAX: Final = 2 * ENTRY_BYTES_MAX + 1


def log_member(log_id: bytes) -> str:
    return f"logs/{log_id.hex()}.hex"


def archived_log_ids(archive: ZipFile) -> list[bytes]:
    return [bytes.fromhex(match[1]) for match in map(_LOG_MEMBER.fullmatch, archive.namelist()) if match]


def write_log(archive: ZipFile, holdings: Holdings, log_id: bytes) -> list[WithheldEntry]:
    """Add a log with all its branches and detached segments. Return the entries that were withheld."""
    genesis, withheld = holdings.geneses[log_id], []
    with archive.open(log_member(log_id), "w", force_zip64=True) as member:
        member.write(hexlify(genesis.entry) + b"\n")
        for batch in holdings.batches(log_id, 1, ENTRY_SEQ_MAX):
            lines = []
            for entry, entry_id, fields in zip(batch.entries, batch.ids, batch.fields, strict=True):
                if genesis.lane is Lane.CONTROL and _has_secret(fields):
                    _, _, seq, prev, time_ms, _, _ = fields
                    withheld.append(WithheldEntry(log_id, seq, entry_id, prev, time_ms))
                else:
                    lines.append(hexlify(entry) + b"\n")
            member.write(b"".join(lines))
    return withheld


def _has_secret(fields: Fields) -> bool:
    if fields[KIND] == Kind.FORK_PROOF:  # It quotes two entries in full.
        with suppress(PeerError):
            quoted = decode_array(fields[BODY], bytes_max=ENTRY_BODY_BYTES_MAX)
            return any(isinstance(entry, bytes) and decode_entry(entry).kind in _SECRET_KINDS for entry in quoted)
    return fields[KIND] in _SECRET_KINDS


def read_log(archive: ZipFile, log_id: bytes) -> Iterator[EntryBatch]:
    """Yield a log's entries in the order of its file, or raise `PeerError`. Signatures are not verified."""
    entries = read_lines(archive, log_id)
    for page in batched(entries, BATCH_ENTRIES_MAX):
        yield from _split_into_chains(log_id, page)


def read_range(archive: ZipFile, log_id: bytes, first_seq: int, last_seq: int) -> Iterator[EntryBatch]:
    for batch in read_log(archive, log_id):
        first, last = max(first_seq, batch.first_seq), min(last_seq, batch.last_seq)
        if first <= last:
            yield batch.front(last - batch.first_seq + 1).tail(first - batch.first_seq)


def read_lines(archive: ZipFile, log_id: bytes) -> Generator[bytes]:
    """Yield a log's entries without decoding them."""
    with archive.open(log_member(log_id)) as member:
        lines = BufferedReader(cast("RawIOBase", member), _LINE_BYTES_MAX)  # Its own `readline` is much slower.
        while line := lines.readline(_LINE_BYTES_MAX):
            try:
                entry = unhexlify(line[:-1])
            except ValueError:
                entry = b""
            if not entry or not line.endswith(b"\n"):
                raise BadArchive("a line is not a hexadecimal entry")
            yield entry


def _split_into_chains(log_id: bytes, entries: Sequence[bytes]) -> list[EntryBatch]:
    """Bisect at each gap, fork or withheld entry. These are rare, and validation is faster in bulk."""
    try:
        return [validate_batch(log_id, entries)]
    except PeerError:
        if len(entries) == 1:
            raise
    middle = len(entries) // 2
    return _split_into_chains(log_id, entries[:middle]) + _split_into_chains(log_id, entries[middle:])
