"""The receiving end of `device load`.

A request is CBOR `[[genesis, [entry, ...], is_signed], ...]`. The command has verified the signatures, so that a
running reader need not. Only the owner of the device's keys and stores can write to its spool.
"""

from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final, cast

import trio

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.codec import decode_array, encode
from mesh.core.entry import BadField, decode_entry
from mesh.replication.events import BatchImported
from mesh.shell.devices.host import Host
from mesh.shell.system.files import read_file
from mesh.values import replace

ENTRIES_SUFFIX: Final = ".entries"
REQUEST_BYTES_MAX: Final = 8 * 1024 * 1024


def encode_request(batches: Iterable[BatchImported]) -> bytes:
    return encode([[batch.genesis.entry, list(batch.run.entries), batch.run.is_signed] for batch in batches])


async def import_entries_file(host: Host, path: Path) -> int:
    """Handle a request in the spool."""
    read = partial(read_file, path, bytes_max=REQUEST_BYTES_MAX, meaning="the entries to load")
    return await import_entries(host, await host.surroundings.in_thread(read))


async def import_entries(host: Host, request: bytes) -> int:
    """Store a request's entries durably, and return how many it had. The command checks which were admitted."""
    count = 0
    await host.precedence.yield_to_tap()
    for item in decode_array(request, bytes_max=REQUEST_BYTES_MAX):
        await trio.lowlevel.checkpoint()
        await host.precedence.yield_to_tap()
        match item:
            case [bytes(genesis), list(values), bool(is_signed)] if set(map(type, values)) == {bytes}:
                batch = validate_batch(decode_entry(genesis).log_id, cast("list[bytes]", values))
            case _:
                raise BadField("a batch to load must be [genesis, entries, is_signed]")
        host.node.renew_untrusted_budget(batch.log_id)
        await host.import_batch(BatchImported(parse_genesis(genesis, host.root), replace(batch, is_signed=is_signed)))
        count += len(batch.entries)
    await host.make_durable(hurry=True)
    return count
