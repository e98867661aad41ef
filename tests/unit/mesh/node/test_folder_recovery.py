"""A folder's errors name their cause, and their advice works."""

import shutil

import pytest
import trio

from mesh.errors import LocalError
from mesh.node import Authority, Entry, ExchangeResult, Gap, folder_files
from mesh.replication import ingest
from tests.support.deadline import DEADLINE_S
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
        results = [await node.exchange(stick) for node in (a, b, c)]
        assert [result.problems for result in results] == [(), (), ("c was revoked, so it exports nothing",)]
        assert [len(result.refused) for result in results[:2]] == [0, 3]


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


async def test_corrected_revocation_admits_more_entries_on_every_node(tmp_path, monkeypatch):
    monkeypatch.setattr(ingest, "UNTRUSTED_BYTES_PER_LOG_MAX", 1)
    mesh, stick = Mesh(tmp_path, "abc"), tmp_path / "stick"
    async with mesh.open("c") as c, mesh.open("a") as a, mesh.open("b") as b:
        entries = await c.append_many(1000, [bytes(30_000)] * 20)
        await c.exchange(stick)
        kept, is_growing = [], []
        for _ in range(4):  # Each round admits one file.
            await mesh.authority.revoke("c", a, keep=kept)
            await carry(a, b, lambda batches: [one for one in batches if one.genesis.certificate.name == "a"])
            await b.exchange(stick)
            kept += [entry async for entry in b.read(untrusted=True)]
            is_growing.append("still growing" in b.status().errors.get("replication", ""))
        assert is_growing == [True, True, False, False]
        assert [event async for event in b.read() if isinstance(event, Entry)] == entries


@pytest.mark.full
async def test_corrected_revocation_admits_more_entries_over_a_link(tmp_path, monkeypatch):
    monkeypatch.setattr(ingest, "UNTRUSTED_BYTES_PER_LOG_MAX", 220_000)
    mesh = Mesh(tmp_path)
    async with mesh.open("b") as b, mesh.open("c") as c:
        entries = await c.append_many(1000, [bytes(30_000)] * 20)
        await carry(c, b)
        await mesh.authority.revoke("c", b, keep=(kept := []))
        async with mesh.open("a", b) as a:
            for _ in range(3):  # Each round admits about eight entries.
                with trio.fail_after(DEADLINE_S):
                    await a.wait_synced("b")
                kept += [entry async for entry in a.read(untrusted=True)]
                await mesh.authority.revoke("c", a, keep=kept)
            assert [event async for event in a.read() if isinstance(event, Entry)] == entries


async def test_result_says_that_the_folder_was_created_or_had_nothing_of_this_mesh(tmp_path):
    (tmp_path / "other").mkdir()
    async with Mesh(tmp_path).open("a") as a, Mesh(tmp_path / "other").open("a") as stranger:
        for node in (a, stranger):
            await node.append(1000, b"")
        results = [await node.exchange(tmp_path / "stick") for node in (stranger, a, a)]
    assert [(one.created, one.found_nothing) for one in results] == [(True, True), (False, True), (False, False)]
    assert [one.problems for one in results] == [()] * 3


RENAMINGS = {
    "upper case": lambda path: f"{path.parent.name}/{path.name}".upper(),
    "conflict": lambda path: f"{path.parent.name}/{path.stem}.sync-conflict-20260101-ABC.chunk",
    "renamed directory": lambda path: f"{path.parent.name} (1)/{path.name}",
    "nested": lambda path: f"backup/mesh/{path.parent.name}/{path.name}",
    "flattened": lambda path: path.name,
}


@pytest.mark.parametrize("rename", RENAMINGS.values(), ids=RENAMINGS)
async def test_renamed_file_is_imported_and_left_alone_and_is_exported_under_its_proper_name(tmp_path, rename):
    mesh, copy = Mesh(tmp_path), tmp_path / "copy"
    async with mesh.open("a") as a, mesh.open("b") as b:
        await a.append(1000, b"")
        await a.exchange(tmp_path / "stick")
        (original,) = tmp_path.glob("stick/*/*")
        (stray := copy / rename(original)).parent.mkdir(parents=True)
        shutil.copy(original, stray)
        assert await b.exchange(copy) == ExchangeResult(1, 1, ())
        stray.write_bytes(b"damaged")
        assert await b.exchange(copy) == ExchangeResult(0, 0, ())
        assert stray.exists()


async def test_status_names_each_log_with_a_gap_until_it_is_filled(tmp_path, caplog):
    mesh, runs = Mesh(tmp_path), []
    for _ in range(3):
        async with mesh.open("c") as c:
            runs.append(await c.append_many(1000, [b""] * 3))
    first, second, third = (run[0].log_id for run in runs)

    def without(*positions):
        return lambda batches: [one for one in batches if (one.run.log_id, one.run.first_seq) not in positions]

    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("c") as c:
        await carry(c, a, without(*((first, seq) for seq in range(4)), (second, 3), (third, 2)))
        assert set(a.status().gaps) == {Gap("c", first, 0), Gap("c", second, 3), Gap("c", third, 2)}
        assert "entries of c are missing" in a.status().errors["gaps"]
        await mesh.authority.revoke("c", a)
        assert a.status().gaps == () and "keeps none after the gaps" in caplog.text
        await mesh.authority.revoke("c", a, keep=runs[0] + runs[2][:1])
        await carry(a, b, lambda batches: [one for one in batches if one.genesis.certificate.name == "a"])
        assert a.status().gaps == (Gap("c", first, 0),)
        assert set(b.status().gaps) == {Gap(None, first, 0), Gap(None, third, 0)}
        await carry(c, a)
        assert (a.status().gaps, a.status().errors.get("gaps")) == ((), None)


@pytest.mark.parametrize("rename", [lambda name: f"{name[:58]}.CHUNK", lambda name: name.replace(".", " (1).", 1)])
async def test_file_that_has_lost_its_name_is_reported(tmp_path, rename):
    mesh = Mesh(tmp_path)
    async with mesh.open("a") as a, mesh.open("b") as b:
        await a.append(1000, b"")
        await a.exchange(tmp_path / "stick")
        (original,) = tmp_path.glob("stick/*/*")
        renamed = original.rename(original.with_name(rename(original.name)))
        (problem,) = (await b.exchange(tmp_path / "stick")).problems
    assert problem.startswith(f"{renamed}: cannot be decrypted without its original name") and renamed.exists()


async def test_reaching_the_search_limit_is_reported(tmp_path, monkeypatch):
    monkeypatch.setattr(folder_files, "_OTHER_DIRECTORIES_MAX", 2)
    async with Mesh(tmp_path).open("a") as a:
        for name, is_reported in [("first", False), ("second", True)]:
            (tmp_path / "stick" / name).mkdir(parents=True)
            assert ("too many directories" in str((await a.exchange(tmp_path / "stick")).problems)) == is_reported
