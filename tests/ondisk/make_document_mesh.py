"""Record documents, and members who join and retire: `python -m tests.ondisk.make_document_mesh COMMIT`.

The result, `events/COMMIT-documents.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
"""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from mesh.node import Authority, Text, accept_approval, join, open_node, request_join
from tests.ondisk.make_library_mesh import HOST, record

PHOTO = bytes(range(256)) * 300
"""An edit with it takes several entries."""


async def add_members(authority):
    """South joins with a code, and West with a stick. East has yet to accept its approval, and Hut to be approved."""
    authority.enrol("north", "north")
    async with authority.invite("south", host=HOST, discover=False) as invitation:
        await join("south", invitation.code, address=(HOST, invitation.port))
    for name in ("west", "east"):
        authority.approve("stick", request_join(name, name, "stick"))
    accept_approval("west", "stick", authority.fingerprint)
    fingerprints = {"authority": authority.fingerprint, "hut": request_join("hut", "hut", "stick")}
    await trio.Path("fingerprints.json").write_text(json.dumps(fingerprints), encoding="utf-8")


async def write_mesh():
    """North and West edit while apart, and West retires. South has an edit that nobody has received."""
    authority = Authority.create("authority", "On disk")
    await add_members(authority)
    async with open_node("north", host=HOST) as north, open_node("west", host=HOST) as west:
        async with (await north.document("notes")).edit() as root:
            root["tent"] = {"pegs": 12, "kg": 2.5, "pitched": True, "owner": None, "report": Text("All dry")}
            root["photo"] = PHOTO
        for node, name in ((north, "north"), (west, "west")):
            async with (await node.document("notes")).edit() as root:
                root.setdefault("visits", {})[name] = ["Monday"]
                root["warden"] = name
        await authority.retire("west", north)
        for node in (north, west, north):
            await node.exchange("stick")
    async with open_node("south", host=HOST) as south:
        await south.exchange("stick")
        async with (await south.document("notes")).edit() as root:
            root["tent"]["report"][0:3] = "Mostly"


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary), "make_document_mesh", "documents")
