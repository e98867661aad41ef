"""A register's high-water mark: a small file that shows whether own.db has lost its end.

It is written after each commit to a money log, so it is never ahead of an intact own.db. It is not synced, so that no
tap waits for the disk: after a power cut it may be behind, which does no harm. A damaged file counts as missing.

::

    file = length(2) || [log key, head / null, receipt, z, skipped to, returned entries, must skip, [* lost head]]
"""

import os
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import Struct

from mesh.core.chain import EntryBatch, KnownHead
from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind
from mesh.errors import PeerError
from mesh.payments.entries.sale import decode_sale
from mesh.payments.entries.till import decode_till
from mesh.shell.system.files import open_descriptor
from mesh.values import replace

HIGH_WATER_FILE: Final = "high-water-mark"
LOST_HEADS_MAX: Final = 16
_FILE_BYTES_MAX: Final = 4096
_LENGTH_BYTES: Final = 2


class HighWaterMark(Struct, frozen=True):
    head: KnownHead | None = None
    """The last money entry that the device committed."""
    receipt: int = 0
    z: int = 0
    """The highest receipt and Z numbers that it signed."""
    skipped_to: int = 0
    """The receipt number after which it continued when it last found that entries were lost."""
    returned_entries: int = 0
    """The number of its own entries that peers have returned."""
    must_skip: bool = False
    """True from finding that entries were lost until receipt numbers have been skipped."""
    lost: tuple[KnownHead, ...] = ()
    """Earlier values of `head` that own.db lacked."""

    def is_ahead_of(self, held_seq: Callable[[bytes], int]) -> bool:
        """`held_seq` returns the last seq up to which a log is stored without a gap, or -1."""
        return self.head is not None and held_seq(self.head.log_id) < self.head.seq

    def after(self, batch: EntryBatch) -> HighWaterMark:
        """Return the mark after the device has committed a batch to a money log."""
        receipt, z = self.receipt, self.z
        for *_, kind, body in batch.fields:
            with suppress(PeerError):
                if kind == Kind.SALE:
                    receipt = max(receipt, decode_sale(body).number)
                elif kind == Kind.TILL and (closing := decode_till(body).closing) is not None:
                    z = max(z, closing.z)
        return replace(self, head=KnownHead(batch.log_id, batch.last_seq, batch.tip_id), receipt=receipt, z=z)


class HighWaterFile:
    """The mark of the device with this log key. If the disk fails, the mark lasts until the process ends."""

    def __init__(self, directory: Path, log_key: bytes) -> None:
        self._path, self._log_key = directory / HIGH_WATER_FILE, log_key
        self._lock = threading.Lock()
        self.mark = HighWaterMark()
        with suppress(OSError, PeerError), self._path.open("rb") as file:
            self.mark = self._decode(file.read(int.from_bytes(file.read(_LENGTH_BYTES), "big")))

    def update(self, change: Callable[[HighWaterMark], HighWaterMark]) -> None:
        """Change the mark, from any thread."""
        with self._lock:
            before, self.mark = self.mark, change(self.mark)
            if self.mark == before:
                return
            data = self._encode(self.mark)
            with suppress(OSError):
                descriptor = open_descriptor(self._path, os.O_WRONLY | os.O_CREAT)
                try:
                    os.write(descriptor, len(data).to_bytes(_LENGTH_BYTES, "big") + data)
                finally:
                    os.close(descriptor)

    def _encode(self, mark: HighWaterMark) -> bytes:
        head = None if mark.head is None else mark.head.as_value()
        lost: list[Value] = [one.as_value() for one in mark.lost]
        return encode(
            [self._log_key, head, mark.receipt, mark.z, mark.skipped_to, mark.returned_entries, mark.must_skip, lost]
        )

    def _decode(self, data: bytes) -> HighWaterMark:
        match decode_array(data, bytes_max=_FILE_BYTES_MAX):
            case [self._log_key, head, int(receipt), int(z), int(skipped_to), int(returned), bool(skip), list(lost)]:
                heads = tuple(filter(None, map(_decode_head, lost)))
                return HighWaterMark(_decode_head(head), receipt, z, skipped_to, returned, skip, heads)
            case _:
                return HighWaterMark()


def _decode_head(value: Value) -> KnownHead | None:
    match value:
        case [bytes(log_id), int(seq), bytes(identifier)]:
            return KnownHead(log_id, seq, identifier)
        case _:
            return None
