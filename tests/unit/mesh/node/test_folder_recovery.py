"""A folder's errors name their cause, and their advice works."""

import shutil

import pytest

from mesh.errors import LocalError
from mesh.node import Authority
from tests.support.library_mesh import Mesh, carry


async def test_member_that_a_restored_authority_forgot_gets_its_key_by_folder_alone(tmp_path):
    mesh, stick = Mesh(tmp_path, "ab"), tmp_path / "stick"
    shutil.copytree(tmp_path / "authority", tmp_path / "backup")
    mesh.authority.enrol(tmp_path / "c", "c")
    restored = Authority(tmp_path / "backup", moved=True)
    async with mesh.open("a") as a, mesh.open("c") as c:
        await c.append(1000, b"")
        await restored.revoke("b", a)
        await a.exchange(stick)
        with pytest.raises(LocalError, match="share_keys"):
            await c.exchange(stick)
        await a.exchange(stick)
        await restored.share_keys(a)
        assert [(await node.exchange(stick)).imported for node in (a, c, a)] == [0, 0, 1]


async def test_surplus_untrusted_entries_are_no_problem_and_their_author_hears_only_that_it_is_revoked(tmp_path):
    mesh, stick = Mesh(tmp_path), tmp_path / "stick"
    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("c") as c:
        await c.append_many(1000, [bytes(30_000)] * 60)
        await carry(c, a)
        await mesh.authority.revoke("c", a, keep=[])
        problems = [(await node.exchange(stick)).problems for node in (a, b, c)]
        assert problems == [(), (), ("c was revoked, so it exports nothing",)]


async def test_file_in_the_place_of_a_subdirectory_is_named(tmp_path):
    async with Mesh(tmp_path).open("a") as a:
        await a.append(1000, b"")
        await a.exchange(tmp_path / "stick")
        (directory,) = (tmp_path / "stick").iterdir()
        shutil.rmtree(directory)
        directory.touch()
        with pytest.raises(LocalError, match=f"{directory.name} is not a directory"):
            await a.exchange(tmp_path / "stick")
        with pytest.raises(ValueError, match="empty"):
            await a.exchange("")
