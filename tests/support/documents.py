"""Shorthands for tests of the library's documents, which use one named "notes"."""

import asyncio
from unittest.mock import patch

import pytest
import trio

from mesh.node.documents.drafts import Transaction
from tests.support.library_mesh import Mesh, carry

under_both_loops = pytest.mark.parametrize("run", [trio.run, lambda main: asyncio.run(main())], ids=["trio", "asyncio"])


@pytest.fixture
def mesh(tmp_path):
    return Mesh(tmp_path)


async def notes(node):
    return await node.document("notes")


async def put(node, **values):
    async with (await notes(node)).edit() as root:
        root.update(values)


async def add_line(node, line):
    async with (await notes(node)).edit() as root:
        root.setdefault("days", {}).setdefault("monday", []).append(line)


async def merge(*nodes):
    """Return the document, once all nodes have all entries and agree on it."""
    hub, *others = nodes
    for node in others:
        await carry(node, hub)
    merged = await notes(hub)
    for node in others:
        await carry(hub, node)
        assert await notes(node) == merged
        assert (await notes(node)).conflicts() == merged.conflicts()
    return merged


async def exchange(mesh, *nodes):
    """Take a stick to each node in turn. Unlike `merge`, this also works while an edit hides what arrives."""
    for node in nodes:
        await node.exchange(mesh.directory / "stick")


def confirming_like_a_release():
    """Store the assignment of a conflict's winner as 0.6 and other Automerge programs do: by deleting its rivals."""
    return patch.object(Transaction, "_confirm_winner")
