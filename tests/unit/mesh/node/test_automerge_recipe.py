"""The recipe of docs/library/automerge.md works as printed."""

import runpy

import trio
from automerge.core import ROOT, ObjType, ScalarType, extract

from tests.support.deadline import DEADLINE_S
from tests.support.library import save_programs
from tests.support.library_mesh import Mesh, carry


def put(key):
    return lambda transaction: transaction.put(transaction.get(ROOT, "incidents")[1], key, ScalarType.Int, 1)


async def test_revocation_keeps_the_honest_edits_that_depend_on_a_discarded_change(tmp_path):
    save_programs("docs/library/automerge.md", tmp_path)
    recipe = runpy.run_path(tmp_path / "document.py")
    load, edit, honest = recipe["load"], recipe["edit"], [f"honest {number}" for number in range(20)]
    mesh = Mesh(tmp_path, ["office", "colleague", "stolen", "late"])

    async def assert_complete(node):
        snapshot = await load(node)
        assert extract(snapshot.document) == {"incidents": dict.fromkeys(["seen", "concurrent", *honest], 1)}
        assert ([entry.author for entry in snapshot.to_review], snapshot.waiting) == (["stolen"], [])

    def only_the_colleagues(batches):
        return [batch for batch in batches if batch.genesis.certificate.name == "colleague"]

    async with mesh.open("office") as office, mesh.open("colleague") as colleague, mesh.open("stolen") as stolen:
        await edit(office, lambda transaction: transaction.put_object(ROOT, "incidents", ObjType.Map))
        await carry(office, stolen)
        await edit(stolen, put("seen"))
        await carry(stolen, colleague)
        for key in honest:
            await edit(colleague, put(key))
        await edit(stolen, put("unseen"))
        await carry(stolen, colleague)
        await mesh.authority.revoke("stolen", office)
        await carry(colleague, office, only_the_colleagues)
        assert len((await load(office)).waiting) == 20
        await edit(office, put("concurrent"))
        for node in (office, colleague, office):
            await node.exchange(tmp_path / "stick")
        await assert_complete(office)
        await assert_complete(colleague)
        async with mesh.open("late", office) as late:
            with trio.fail_after(DEADLINE_S):
                await late.wait_synced("office")
            await assert_complete(late)
