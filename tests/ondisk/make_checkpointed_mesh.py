"""Record a checkpoint and rejected edits of `mesh.node`: `python -m tests.ondisk.make_checkpointed_mesh COMMIT`.

The result, `events/COMMIT-checkpoint.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
"""

import json
import sys
from copy import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import trio

from mesh.node import Authority, Cursor, Document, open_node
from mesh.node.documents.changes import decode_change
from mesh.node.documents.columns import Column
from mesh.node.documents.entries import encode_edit
from mesh.node.documents.history import History
from mesh.node.member import host_of
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from tests.ondisk.make_library_mesh import HOST, KIND, record
from tests.support.document_fuzz import edit, rewrite

COUNTER_VALUE = b"\x7f\x18"
"""A column of value types with one Automerge counter, which documents do not support."""


def identify(entries):
    return sorted([entry.author, entry.log_id.hex(), entry.seq] for entry in entries)


async def read_member(node):
    """Return the node's events, members, map and document as JSON values."""
    notes = await node.document("notes")
    return {
        "events": await read_events(node),
        "revoked": [member.name for member in node.status().members if member.revoked],
        "stock": dict(await node.map("stock")),
        "notes": dict(notes),
        "rejected": identify(notes.rejected()),
        "waiting": identify(notes.waiting()),
    }


async def read_events(node, cursor=None):
    """Return each event's author and type, and an entry's id, which is a hash of its contents."""
    events = [event async for event in node.read(cursor)]
    return sorted([event.author, type(event).__name__, getattr(event, "id", b"").hex()] for event in events)


async def write_faulty_edits(node):
    """Store what `Document.edit` would refuse: an unsupported edit, one that depends on it, and a malformed one."""
    history = History("south")
    _, (visitors,) = edit(history, lambda root: root.update(visitors=1))
    _, (warden,) = edit(history, lambda root: root.update(warden="south"))
    counter = decode_change(rewrite(visitors, lambda columns: columns.update({Column.VALUE_TYPE: COUNTER_VALUE})))
    dependent = decode_change(rewrite(warden, dependencies=[counter.hash]))
    (whole,) = encode_edit("notes", [visitors])
    bodies = [*encode_edit("notes", [counter]), *encode_edit("notes", [dependent]), whole[:-1]]
    await host_of(node).appender.append(Document.KIND, bodies)


async def write_history():
    """North receives South's faulty edits and revokes West. Return a cursor that has seen all but the revocation."""
    authority = Authority.create("authority", "On disk")
    for name in ("north", "south", "west"):
        authority.enrol(name, name)
    async with open_node("south", host=HOST) as south:
        await south.append_many(KIND, [b"first", b"second", b"third"])
        await write_faulty_edits(south)
        await south.exchange("folder")
    async with open_node("west", host=HOST) as west:
        await west.append(KIND, b"retracted")
        await west.exchange("folder")
    async with open_node("north", host=HOST) as north:
        await (await north.map("stock")).set("beer", 24)
        async with (await north.document("notes")).edit() as root:
            root["warden"] = "north"
        await north.exchange("folder")
        cursor = Cursor()
        await read_events(north, cursor)
        await authority.revoke("west", north, keep=[])
        await host_of(north).checkpoints.wait_until_saved()
    return bytes(cursor)


async def write_mesh():
    # So short a history would otherwise get no checkpoint.
    with patch("mesh.node.host.SYSTEM_RUNTIME", replace(SYSTEM_RUNTIME, checkpoint_entries=1)):
        cursor = await write_history()
    async with open_node("north", host=HOST) as north:
        await north.append(KIND, b"after the checkpoint")
        unread = await read_events(north, Cursor(cursor))
        recorded = {"north": await read_member(north), "cursor": cursor.hex(), "unread": unread}
    await trio.Path("north.json").write_text(json.dumps(recorded, indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary), "make_checkpointed_mesh", "checkpoint")
