"""Reading checks the hash chain of what is on the disk."""

from contextlib import closing

import apsw
import pytest

from mesh.errors import StorageError
from mesh.node import Authority, open_node


async def test_body_that_changed_on_disk_is_reported_instead_of_delivered(tmp_path):
    Authority.create(tmp_path / "authority", "Tickets").enrol(tmp_path / "north", "north")
    async with open_node(tmp_path / "north", host="127.0.0.1") as node:
        await node.append_many(1000, [b"ticket 1", b"ticket 2"])
        with closing(apsw.Connection(str(tmp_path / "north/own.db"))) as db:
            db.create_scalar_function("damage", lambda blob: blob.replace(b"ticket 1", b"ticket 7"))
            db.execute("UPDATE run SET entries = damage(entries)")
        with pytest.raises(StorageError, match=r"own\.db has a damaged entry"):
            await anext(node.read())
