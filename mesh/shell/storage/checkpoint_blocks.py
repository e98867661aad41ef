"""The log-structured layout of a checkpoint: immutable blocks of records, and their index in memory. No I/O.

Updating a value in place would rewrite a whole page for a few new bytes. Instead, a save appends its changes, and a
key's record in the block with the highest number is the live one. A record is a checksum followed by the value. One
without a value is a tombstone, which marks a deletion.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from compression import zstd
from typing import Final, NamedTuple
from zlib import crc32

import cbor2
from msgspec import Struct, field

BLOCK_BYTES: Final = 32 * 1024
"""A block is closed at this size. Larger blocks are cheaper to delete, but slower to read a value from."""
SPACE_FACTOR: Final = 4
"""A block is sparse once it is this many times as large as its live records."""
_COMPRESSION_LEVEL: Final = 1
"""It takes a third off a wristband's transactions. Higher levels gain almost nothing."""
_ZSTD_MAGIC: Final = b"\x28\xb5\x2f\xfd"
_CHECKSUM_BYTES: Final = 4
_FIELD_BITS: Final = 32
_FIELD_MASK: Final = (1 << _FIELD_BITS) - 1

type Change = tuple[str, bytes, bytes | None]
"""A table, a key, and the encoded value or None for a deletion."""
type Location = int
"""A record's block number, offset and size. They are packed, because there is one for every key."""


def unpack_location(location: Location) -> tuple[int, int, int]:
    return location >> 2 * _FIELD_BITS, location >> _FIELD_BITS & _FIELD_MASK, location & _FIELD_MASK


def encode_record(key: bytes, value: bytes) -> bytes:
    return crc32(value, crc32(key)).to_bytes(_CHECKSUM_BYTES) + value


def decode_record(key: bytes, record: bytes) -> bytes | None:
    """Return the value, or None if the record is damaged or is not that of `key`."""
    value = record[_CHECKSUM_BYTES:]
    return value if encode_record(key, value) == record else None


def decompress_records(stored: bytes) -> bytes:
    """Return a block's records, or none if they are damaged."""
    try:
        return zstd.decompress(stored) if stored.startswith(_ZSTD_MAGIC) else stored
    except zstd.ZstdError:
        return b""


class Block(NamedTuple):
    """Records of one table, as a row of the file."""

    number: int
    table: str
    directory: bytes
    """The CBOR list of the keys, and that of the records' sizes."""
    records: bytes
    """As they are, or in one Zstandard frame. Offsets and sizes refer to the former."""

    def checksum(self) -> int:
        return crc32(self.records, crc32(self.table.encode() + self.directory, self.number))

    def header(self, checksum: int) -> BlockHeader:
        size = len(self.records)
        if self.records.startswith(_ZSTD_MAGIC):
            size = zstd.get_frame_info(self.records).decompressed_size or 0
        return BlockHeader(self.number, self.table, self.directory, size, checksum)


class BlockHeader(NamedTuple):
    """What the index needs to know about a block."""

    number: int
    table: str
    directory: bytes
    size: int
    checksum: int


def _locate_records(number: int, directory: bytes) -> Iterator[tuple[bytes, Location]]:
    start = number << 2 * _FIELD_BITS
    for key, size in zip(*cbor2.loads(directory), strict=True):
        yield key, start | size
        start += size << _FIELD_BITS


class _OpenBlock(Struct):
    keys: list[bytes] = field(default_factory=list)
    records: list[bytes] = field(default_factory=list)
    size: int = 0


class BlockBuilder:
    """Packs changes into the blocks that follow block `last_number`. Each key may be added once."""

    def __init__(self, last_number: int, *, compress: bool) -> None:
        self._last_number, self._compress = last_number, compress
        self._open: defaultdict[str, _OpenBlock] = defaultdict(_OpenBlock)

    def add(self, changes: Iterable[Change]) -> Iterator[Block]:
        """Yield the blocks that `changes` fill."""
        for table, key, value in changes:
            block, record = self._open[table], encode_record(key, value or b"")
            block.keys.append(key)
            block.records.append(record)
            block.size += len(record)
            if block.size >= BLOCK_BYTES:
                yield self._close(table)

    def finish(self) -> list[Block]:
        """Return the blocks that are partly filled."""
        return [self._close(table) for table in list(self._open)]

    def _close(self, table: str) -> Block:
        block = self._open.pop(table)
        self._last_number += 1
        directory = cbor2.dumps([block.keys, [len(record) for record in block.records]])
        records = b"".join(block.records)
        if self._compress or records.startswith(_ZSTD_MAGIC):  # The first checksum may look like a frame by chance.
            records = zstd.compress(records, _COMPRESSION_LEVEL)
        return Block(self._last_number, table, directory, records)


class _Usage(Struct):
    size: int
    checksum: int
    live_bytes: int


class BlockIndex:
    """The location of each key's live record. It is derived from the blocks, so it cannot be damaged unnoticed."""

    def __init__(self) -> None:
        self.values: dict[str, dict[bytes, Location]] = {}
        """By table and key."""
        self._tombstones: dict[str, dict[bytes, Location]] = {}
        """Those that may hide an older value. The next start forgets those that no longer do."""
        self._blocks: dict[int, _Usage] = {}
        self.last_number = 0

    def add(self, header: BlockHeader) -> None:
        """Add a block that is newer than all others."""
        values, tombstones = self.values.setdefault(header.table, {}), self._tombstones.setdefault(header.table, {})
        blocks, self.last_number = self._blocks, header.number
        usage = blocks[header.number] = _Usage(header.size, header.checksum, header.size)
        for key, location in _locate_records(header.number, header.directory):
            if replaced := values.get(key) or tombstones.pop(key, None):
                blocks[replaced >> 2 * _FIELD_BITS].live_bytes -= replaced & _FIELD_MASK
            if location & _FIELD_MASK > _CHECKSUM_BYTES:
                values[key] = location
            elif replaced:
                values.pop(key, None)
                tombstones[key] = location
            else:
                usage.live_bytes -= _CHECKSUM_BYTES

    def remove(self, numbers: Iterable[int]) -> None:
        """Forget blocks that :meth:`dead_blocks` returned."""
        for number in numbers:
            del self._blocks[number]

    def dead_blocks(self) -> list[int]:
        """Return the numbers of the blocks without a live record."""
        return [number for number, usage in self._blocks.items() if not usage.live_bytes]

    def blocks_to_compact(self, changed_bytes: int) -> Iterator[int]:
        """Yield the numbers of sparse blocks, whose live records should be copied so that the blocks can be deleted.

        Together they free as much as the changes add. Doing no more than that keeps every save short.
        """
        blocks = self._blocks
        sparse = [number for number, usage in blocks.items() if 0 < usage.live_bytes * SPACE_FACTOR < usage.size]
        for number in sorted(sparse, key=lambda number: blocks[number].live_bytes / blocks[number].size):
            yield number
            if (changed_bytes := changed_bytes - (blocks[number].size - blocks[number].live_bytes)) <= 0:
                break

    def checksum(self) -> int:
        """Return the sum of the checksums of all blocks."""
        return sum([usage.checksum for usage in self._blocks.values()])

    def live_checksum(self) -> int:
        """Return the sum of the checksums of all blocks that are not dead."""
        return sum([usage.checksum for usage in self._blocks.values() if usage.live_bytes])

    def is_intact(self, block: Block) -> bool:
        return block.checksum() == self._blocks[block.number].checksum

    def live_records(self, block: Block) -> Iterator[Change]:
        values, tombstones = self.values[block.table], self._tombstones[block.table]
        records = decompress_records(block.records)
        for key, location in _locate_records(block.number, block.directory):
            if location == (values.get(key) or tombstones.get(key)):
                _, offset, size = unpack_location(location)
                yield block.table, key, records[offset + _CHECKSUM_BYTES : offset + size] or None
