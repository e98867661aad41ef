"""The highest verified acknowledgement of each log in each live epoch, with the signed statement that proves it.

Individual acknowledgements and batches are tracked separately, because a batch says nothing about forks or
quarantined entries. An `epoch_key` identifies one epoch of one service, and has a fixed length.
"""

import hashlib
from collections.abc import Iterable, Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from mesh.core.entry import LOG_ID_BYTES
from mesh.core.row_format import RowFormat
from mesh.core.tables import Table, Tables
from mesh.payments.formats.acknowledgement_batch import AcknowledgedHead

_DIGEST_BYTES: Final = 16


class _Head(NamedTuple):
    seq: int
    proof: bytes
    """An individual acknowledgement, or the digest of a batch."""


_HEAD_ROW: Final = RowFormat(_Head, ("seq", "proof"))
_NO_HEAD: Final = _Head(-1, b"")


class AcknowledgedHeads:
    """Keeps its state in `tables`, and reads it on demand. A batch is kept while it is the proof of some head."""

    def __init__(self, tables: Tables) -> None:
        self._individual = tables.open(
            "ack individual heads", decode=_HEAD_ROW.decode, encode=_HEAD_ROW.encode, cached=True
        )
        self._batched = tables.open("ack batched heads", decode=_HEAD_ROW.decode, encode=_HEAD_ROW.encode, cached=True)
        """Both by epoch key and log id."""
        self._batches: Table[bytes] = tables.open("ack batches")
        self._references: Table[int] = tables.open("ack batch references", cached=True)
        """Both by digest."""
        self.version = 0
        """The number of changes that this process has made."""
        self._changed_at: dict[bytes, int] = {}
        """The version of each log's last change, oldest first."""

    def seq(self, epoch_key: bytes, log_id: bytes) -> int:
        """Return the highest acknowledged seq in either format, or -1."""
        key = epoch_key + log_id
        return max((self._batched.get(key) or _NO_HEAD).seq, (self._individual.get(key) or _NO_HEAD).seq)

    def individual(self, epoch_key: bytes, log_id: bytes) -> tuple[int, bytes]:
        """Return the seq and encoding of the highest individual acknowledgement, or -1 and no bytes."""
        return self._individual.get(epoch_key + log_id) or _NO_HEAD

    def proof(self, epoch_key: bytes, log_id: bytes) -> bytes:
        """Return the signed statement behind :meth:`seq`."""
        seq, ack = self.individual(epoch_key, log_id)
        batched = self._batched.get(epoch_key + log_id) or _NO_HEAD
        return ack if seq >= batched.seq else self._batches[batched.proof]

    def log_ids(self) -> set[bytes]:
        """Return the logs that any epoch has acknowledged."""
        return {key[-LOG_ID_BYTES:] for table in (self._individual, self._batched) for key in table}

    def changed_since(self, version: int) -> list[bytes]:
        """Return the logs that have changed since :attr:`version` had this value."""
        return list(takewhile(lambda log_id: self._changed_at[log_id] > version, reversed(self._changed_at)))

    def higher(self, epoch_key: bytes, heads: Iterable[AcknowledgedHead]) -> list[AcknowledgedHead]:
        """Return the heads that exceed those of all earlier batches."""
        known = self._batched.get
        return [head for head in heads if head.head_seq > (known(epoch_key + head.log_id) or _NO_HEAD).seq]

    def add_individual(self, epoch_key: bytes, log_id: bytes, seq: int, ack: bytes) -> None:
        self._individual[epoch_key + log_id] = _Head(seq, ack)
        self._mark_changed(log_id)

    def add_batch(self, epoch_key: bytes, higher: Sequence[AcknowledgedHead], batch: bytes) -> None:
        """Record those heads of a verified batch that :meth:`higher` returned."""
        if not higher:
            return
        digest = hashlib.sha256(batch).digest()[:_DIGEST_BYTES]
        self._batches[digest], self._references[digest] = batch, len(higher)
        for log_id, seq, _ in higher:
            self._release(self._batched.get(epoch_key + log_id))
            self._batched[epoch_key + log_id] = _Head(seq, digest)
            self._mark_changed(log_id)

    def drop_epochs(self, epoch_keys: tuple[bytes, ...]) -> None:
        for key in self._individual:
            if key.startswith(epoch_keys):
                self._individual.pop(key)
        for key in self._batched:
            if key.startswith(epoch_keys):
                self._release(self._batched.pop(key))

    def _release(self, head: _Head | None) -> None:
        if head is None:
            return
        self._references[head.proof] -= 1
        if not self._references[head.proof]:
            self._references.pop(head.proof)
            self._batches.pop(head.proof)

    def _mark_changed(self, log_id: bytes) -> None:
        self.version += 1
        self._changed_at.pop(log_id, None)
        self._changed_at[log_id] = self.version
