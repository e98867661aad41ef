"""The received messages that are due, divided into short steps so that a tap never waits long for the event loop.

Work is counted in entries. Messages are handled in their order of arrival, across all links. A long batch is handled as
if the peer had sent several shorter ones, so every step leaves the frontier, the store and the views in agreement.
"""

import math
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final

from mesh.core.chain import EntryBatch, encode_batch, validate_batch
from mesh.core.entry import BadSignature
from mesh.replication.deferral import LinkMessage
from mesh.replication.frontier import Frontier
from mesh.replication.ingest import authenticate
from mesh.replication.messages import Announce, BatchMessage, FrontierPart, Message
from mesh.values import replace

STEP_ENTRIES_MAX: Final = 128
"""The work of a register's step. Shorter ones would slow down a bulk transfer: each verifies a signature."""
MESSAGE_ENTRIES: Final = 50
"""A message of its own takes up to as long as this many entries of a batch, because its wristband is read from disk."""
ENTRY_BYTES: Final = 512
"""An ordinary entry is smaller."""
_EXTRA_BYTES_PER_ENTRY: Final = 100
"""Beyond that size, this much takes as long as another entry, as in a batch of acknowledgements or a read."""
_UNLIMITED: Final = 2**62


class Inbox:
    """A queue of messages. `added` counts all that it has had."""

    def __init__(self, frontier: Frontier) -> None:
        self._frontier = frontier
        self._messages: deque[LinkMessage] = deque()
        self.added = 0
        self.step_entries = _UNLIMITED
        """The work of one step. A device without taps handles everything at once, which costs less."""

    def __len__(self) -> int:
        return len(self._messages)

    @property
    def handled(self) -> int:
        return self.added - len(self._messages)

    def extend(self, messages: Sequence[LinkMessage]) -> None:
        self._messages += messages
        self.added += len(messages)

    def has_link(self, link_id: int) -> bool:
        return any(sender == link_id for sender, _ in self._messages)

    def take_step(self, decoded_bytes: int = 0) -> Iterator[LinkMessage]:
        """Remove and yield the oldest messages that fit into this step, which has already decoded so many bytes.

        A step that has done nothing else takes at least one.
        """
        spent = decoded_bytes // _EXTRA_BYTES_PER_ENTRY
        while self._messages:
            work = _work(self._messages[0][1])
            if spent and spent + MESSAGE_ENTRIES + work > self.step_entries:
                return
            spent += MESSAGE_ENTRIES + work
            link_id, message = self._messages.popleft()
            if work > self.step_entries:
                message, *rest = _split_list(message, self.step_entries)
                self._messages.extendleft((link_id, later) for later in rest)
            yield link_id, message

    def authenticate_part(
        self, link_id: int, message: BatchMessage, entries: list[bytes], log_key: bytes
    ) -> EntryBatch:
        """Validate one step's worth of the batch that was just taken, and put the rest back. Raises `PeerError`."""
        count = self._part_length(message.log_id, len(entries), len(message.blob))
        if count < len(entries):
            part, blob = entries[:count], encode_batch(entries[:count])
            try:
                batch = authenticate(validate_batch(message.log_id, part, blob), log_key)
            except BadSignature:
                pass  # A relay answers only for the last signature, so the batch cannot be divided here.
            else:
                rest = replace(message, count=message.count - count, blob=message.blob[len(blob) :])
                self._messages.appendleft((link_id, rest))
                return batch
        return authenticate(validate_batch(message.log_id, entries, message.blob), log_key)

    def split_import(self, batch: EntryBatch) -> list[EntryBatch]:
        """Divide a batch that did not arrive on a link into steps, if each would end in a valid signature."""
        count = self._part_length(batch.log_id, len(batch.ids), sum(map(len, batch.entries)))
        if count == len(batch.ids) or not batch.is_signed:
            return [batch]
        return [batch.tail(start).front(count) for start in range(0, len(batch.ids), count)]

    def _part_length(self, log_id: bytes, count: int, size_bytes: int) -> int:
        if log_id in self._frontier.quarantined:
            # Only a batch that contains a revocation's cutoff is sure to get a branch (`quota.branches_allowed`).
            return count
        return math.ceil(count / math.ceil(_batch_work(count, size_bytes) / self.step_entries))


def _batch_work(count: int, size_bytes: int) -> int:
    return count + max(0, size_bytes - count * ENTRY_BYTES) // _EXTRA_BYTES_PER_ENTRY


def _work(message: Message) -> int:
    match message:
        case BatchMessage():
            return _batch_work(message.count, len(message.blob))
        case Announce(heads):
            return len(heads)
        case FrontierPart(logs):
            return len(logs)
        case _:
            return 0


def _split_list(message: Message, count: int) -> list[Message]:
    """Split a message whose items are independent after this many."""
    match message:
        case Announce(heads, hops):
            return [Announce(heads[:count], hops), Announce(heads[count:], hops)]
        case FrontierPart(logs):
            return [FrontierPart(logs[:count]), FrontierPart(logs[count:])]
        case _:
            return [message]
