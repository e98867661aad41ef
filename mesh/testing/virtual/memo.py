"""Memoisation of decoding and validation across simulated nodes.

Hundreds of nodes receive the same batches, messages and acknowledgements. Decoding them is a pure function of the
bytes, so the nodes can share the results. The functions are patched by name in the modules that call them.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from typing import Final

from mesh.core.chain import EntryBatch, split_batch, validate_batch
from mesh.payments.formats.acknowledgement import decode_acknowledgement
from mesh.payments.views.settlement import acknowledgements
from mesh.replication import messages, node
from mesh.replication.messages import Message, decode_message

CACHE_SIZE: Final = 4096

SHORT_FRAME_BYTES: Final = 1024


class _BatchCache:
    def __init__(self) -> None:
        self._split: OrderedDict[tuple[int, bytes], list[bytes]] = OrderedDict()
        self._checked: OrderedDict[tuple[bytes, bytes], EntryBatch] = OrderedDict()

    def split(self, count: int, blob: bytes) -> list[bytes]:
        result = self._split.get((count, blob))
        if result is None:
            result = self._split[count, blob] = split_batch(count, blob)
            if len(self._split) > CACHE_SIZE:
                self._split.popitem(last=False)
        return result

    def check(self, log_id: bytes, entries: Sequence[bytes], received: bytes | None = None) -> EntryBatch:
        if received is None:
            return validate_batch(log_id, entries)
        result = self._checked.get((log_id, received))
        if result is None:
            result = self._checked[log_id, received] = validate_batch(log_id, entries, received)
            if len(self._checked) > CACHE_SIZE:
                self._checked.popitem(last=False)
        return result


def _make_cached_decoder() -> Callable[[bytes], Message]:
    """Cache short frames only: those are broadcast to all peers, whereas long frames go to one."""
    cached = lru_cache(CACHE_SIZE)(decode_message)
    return lambda frame: cached(frame) if len(frame) <= SHORT_FRAME_BYTES else decode_message(frame)


@contextmanager
def shared_decoding() -> Iterator[None]:
    """Replace the decoding functions with cached versions for the duration of the block."""
    cache = _BatchCache()
    patches = [
        (node, "split_batch", cache.split),
        (node, "validate_batch", cache.check),
        (messages, "decode_message", _make_cached_decoder()),
        (acknowledgements, "decode_acknowledgement", lru_cache(CACHE_SIZE)(decode_acknowledgement)),
    ]
    originals = [(module, name, getattr(module, name)) for module, name, _ in patches]
    for module, name, function in patches:
        setattr(module, name, function)
    try:
        yield
    finally:
        for module, name, function in originals:
            setattr(module, name, function)
