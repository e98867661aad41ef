"""A receiver that follows the manual ends up with exactly the trusted entries."""

import shutil
from hashlib import sha256

import cbor2
import pytest
import trio

from mesh.errors import LocalError
from mesh.node import Cursor, Entry, Retraction, forwarding
from mesh.node.cursor import Bookmark
from mesh.node.member import host_of
from tests.support.deadline import DEADLINE_S
from tests.support.devices.replicas import flip_bit
from tests.support.library import forge
from tests.support.library_mesh import Mesh, carry


@pytest.fixture
def mesh(tmp_path, monkeypatch):
    monkeypatch.setattr(forwarding, "_RETRY_S", 0)
    return Mesh(tmp_path)


class Receiver:
    def __init__(self):
        self.entries, self.batches = set(), []

    async def send(self, batch):
        self.batches.append(list(batch))
        for event in batch:
            if isinstance(event, Entry):
                self.entries.add(event)
            else:
                self.entries = {entry for entry in self.entries if not event.covers(entry)}
        batch.clear()

    async def drain(self, node, **options):
        await node.forward("erp", self.send, follow=False, **options)

    async def take_one_batch_without_confirming(self, node):
        async def send(batch):
            await self.send(batch)
            scope.cancel()
            await trio.lowlevel.checkpoint()

        with trio.CancelScope() as scope:
            await node.forward("erp", send)


async def write(node, count):
    return await node.append_many(1000, [b"%d" % number for number in range(count)])


async def test_each_name_gets_every_entry_once_in_batches_across_restarts(mesh):
    receiver, other = Receiver(), Receiver()
    async with mesh.open("a") as a:
        first = await write(a, 5)
        await receiver.drain(a, batch_size=2)
    async with mesh.open("a") as a:
        second = await write(a, 1)
        await receiver.drain(a)
        await a.forward("../ERP", other.send, follow=False)
    assert receiver.batches == [first[:2], first[2:4], first[4:], second]
    assert other.batches == [first + second]


async def test_failed_batch_is_repeated_and_shown_in_the_status_until_it_succeeds(mesh):
    attempts = []

    async def send(batch):
        attempts.append((batch, "OSError: no route" in repr(a.status())))
        if len(attempts) < 3:
            raise OSError("no route")

    async with mesh.open("a") as a:
        entries = await write(a, 2)
        with trio.fail_after(DEADLINE_S):
            await a.forward("erp", send, follow=False)
        assert attempts == [(entries, False), (entries[:1], True), (entries[:1], True), (entries[1:], False)]
        assert "no route" not in repr(a.status())


async def test_live_entries_are_forwarded_until_the_node_closes(mesh):
    sender, batches = trio.open_memory_channel(0)

    async def run():
        with pytest.raises(trio.ClosedResourceError):
            await a.forward("erp", sender.send)

    with trio.fail_after(DEADLINE_S):
        async with trio.open_nursery() as nursery, mesh.open("a") as a, mesh.open("b", a) as b:
            nursery.start_soon(run)
            for node in (a, b):
                assert await write(node, 1) == await batches.receive()
            with pytest.raises(LocalError, match="already forwarding to 'erp'"):
                await a.forward("erp", sender.send)


async def test_forwarding_without_following_ends_although_entries_keep_coming(mesh):
    async with mesh.open("a") as a:
        await write(a, 3)
        with trio.fail_after(DEADLINE_S):
            await a.forward("erp", lambda batch: write(a, 2), batch_size=1, follow=False)
        assert len([event async for event in a.read()]) == 9


async def test_unconfirmed_entries_and_retractions_are_corrected_when_trust_changes(mesh):
    receiver = Receiver()
    async with mesh.open("a") as a, mesh.open("b") as b:
        entries = await write(b, 3)
        await carry(b, a)
        await receiver.take_one_batch_without_confirming(a)
        await mesh.authority.revoke("b", a, keep=entries[:2])
        await receiver.drain(a)
        assert receiver.batches[1:] == [[Retraction("b", entries[0].log_id, 3), *entries[:2]]]
        await mesh.authority.revoke("b", a, keep=[])
        await receiver.take_one_batch_without_confirming(a)
        assert receiver.entries == set()
        await mesh.authority.revoke("b", a, keep=entries)
        await receiver.drain(a)
        assert receiver.entries == set(entries)


async def test_entries_that_only_a_stolen_forwarder_sent_are_retracted_by_another_once(mesh):
    receiver = Receiver()
    async with mesh.open("a") as a, mesh.open("b") as b:
        honest = await write(b, 1)
        await carry(b, a)
        await write(b, 2)
        await receiver.drain(b)
        await mesh.authority.revoke("b", a)
        await receiver.drain(a)
        await receiver.drain(a)
    assert (receiver.entries, len(receiver.batches)) == (set(honest), 2)


@pytest.mark.parametrize("part", ["header", "log", "bookmark", "cursor", "released file"])
async def test_damaged_progress_starts_again(mesh, tmp_path, caplog, part):
    receiver = Receiver()
    async with mesh.open("a") as a:
        entries = await write(a, 2)
        await receiver.drain(a)
        (path,) = (tmp_path / "a").glob("forward-*")
        if part == "released file":
            path.with_suffix("").write_bytes(bytes(40))
        else:
            mesh_id = host_of(a).root.venue_id
            parts = {"header": b"SQLite", "log": entries[1].log_id, "bookmark": entries[1].id, "cursor": mesh_id}
            flip_bit(path, parts[part])
        await receiver.drain(a)
        await receiver.drain(a)
    assert receiver.batches == [entries, entries] and "forwarded to erp again" in caplog.text


async def test_mistakes_in_the_call_are_raised_instead_of_retried(mesh):
    async with mesh.open("a") as a:
        await write(a, 1)
        with pytest.raises(TypeError, match="must be an async function"):
            await a.forward("erp", len)
        with pytest.raises(ValueError, match="batch_size must be from 1"):
            await Receiver().drain(a, batch_size=0)


async def test_lagging_forwarder_leaves_the_entries_that_a_revocation_keeps(mesh):
    receiver = Receiver()
    async with mesh.open("a") as a, mesh.open("b") as lagging, mesh.open("c") as c:
        entries = []
        for node in (lagging, a):
            entries += await write(c, 1)
            await carry(c, node)
            await receiver.drain(node)
        await mesh.authority.revoke("c", a)
        for choose in (lambda batches: [one for one in batches if one.genesis.certificate.name == "a"], list):
            await carry(a, lagging, choose)
            await receiver.drain(lagging)
            assert receiver.entries == set(entries)


async def test_branch_that_was_sent_is_replaced_by_the_one_that_a_revocation_keeps(mesh, tmp_path):
    receiver = Receiver()
    async with mesh.open("a") as a, mesh.open("b") as b, mesh.open("c") as c:
        entries = await write(c, 1)
        await carry(c, b)
        entries += await write(c, 2)
        await forge(b, tmp_path / "c", entries[0], b"forged")
        await host_of(b).wait_for_comparisons()
        await carry(b, a, lambda batches: [batches[0], batches[2]])  # The genesis and the forged entry.
        await receiver.drain(a)
        assert [entry.body for entry in receiver.entries] == [b"forged"]
        await mesh.authority.revoke("c", a, keep=entries)
        await receiver.drain(a)
        await carry(c, a)
        await receiver.drain(a)
    assert receiver.entries == set(entries)


async def test_restored_forwarder_undoes_a_retraction_that_it_has_forgotten(mesh, tmp_path):
    receiver = Receiver()

    async def sync_and_forward(directory):
        async with mesh.open(directory) as b:
            await carry(a, b)
            await receiver.drain(b)

    async with mesh.open("a") as a, mesh.open("c") as c:
        entries = await write(c, 2)
        await carry(c, a)
        await sync_and_forward("b")
        shutil.copytree(tmp_path / "b", tmp_path / "backup")
        for directory, kept in (("b", []), ("backup", entries)):
            await mesh.authority.revoke("c", a, keep=kept)
            await sync_and_forward(directory)
            assert receiver.entries == set(kept)
        receiver.batches.clear()
        await sync_and_forward("backup")
        assert receiver.batches == []


async def test_revoked_member_stops_forwarding(mesh):
    async with mesh.open("a") as a, mesh.open("b") as b:
        await mesh.authority.revoke("b", a)
        await carry(a, b)
        with pytest.raises(LocalError, match="b was revoked"):
            await Receiver().drain(b)


async def test_unconfirmed_batch_is_retracted_although_the_node_has_lost_its_log(mesh, tmp_path):
    receiver = Receiver()
    async with mesh.open("a") as a, mesh.open("b") as b:
        await write(b, 1)
        await carry(b, a)
        await receiver.take_one_batch_without_confirming(a)
    for path in (tmp_path / "a").glob("replica.db*"):
        path.unlink()
    async with mesh.open("a") as a:
        await mesh.authority.revoke("b", a)
        await receiver.drain(a)
    assert (receiver.entries, len(receiver.batches)) == (set(), 2)


async def test_batches_shrink_to_the_receivers_limit_and_grow_again(mesh):
    receiver, limits = Receiver(), [3] * 10

    async def send(batch):
        if limits and len(batch) > limits.pop():
            raise OSError("too large")
        await receiver.send(batch)

    async with mesh.open("a") as a:
        entries = await write(a, 60)
        await a.forward("erp", send, batch_size=8, follow=False)
    sizes = list(map(len, receiver.batches))
    assert (sizes[0], max(sizes), sum(receiver.batches, [])) == (2, 8, entries)  # noqa: RUF017


async def test_entry_that_is_always_refused_is_named_and_not_skipped(mesh):
    receiver, errors = Receiver(), []

    async def send(batch):
        if entries[2] in batch and len(errors) < 12:
            errors.append(a.status().errors.get("forwarding to erp"))
            raise OSError("status 422")
        await receiver.send(batch)

    async with mesh.open("a") as a:
        entries = await write(a, 5)
        await a.forward("erp", send, follow=False)
    assert errors[-1].startswith(f"cannot send entry 3 of a's log {entries[2].log_id.hex()}")
    assert [entry for batch in receiver.batches for entry in batch] == entries


def restore_all_but_the_progress(tmp_path):
    for path in (tmp_path / "a").glob("forward-*"):
        shutil.copy(path, tmp_path / "backup")


async def test_progress_that_is_ahead_of_restored_logs_is_reported_and_skips_nothing(mesh, tmp_path):
    receiver = Receiver()
    shutil.copytree(tmp_path / "a", tmp_path / "backup")
    async with mesh.open("a") as a:
        lost = await write(a, 2)
        await receiver.drain(a)
    restore_all_but_the_progress(tmp_path)
    async with mesh.open("backup") as a:
        new = await write(a, 1)
        await receiver.drain(a)
        assert lost[0].log_id.hex() in a.status().errors["forwarded to erp"]
    assert receiver.batches == [lost, new]


async def test_correction_that_is_ahead_of_restored_logs_is_made_again(mesh, tmp_path):
    receiver = Receiver()
    async with mesh.open("b") as b, mesh.open("c") as c:
        entries = await write(c, 1)
        async with mesh.open("a") as a:
            await carry(c, a)
        shutil.copytree(tmp_path / "a", tmp_path / "backup")
        await carry(c, b)
        await mesh.authority.revoke("c", b)
        async with mesh.open("a") as a:
            await carry(b, a)
            await receiver.drain(a)
        restore_all_but_the_progress(tmp_path)
        async with mesh.open("backup") as a:
            await receiver.drain(a)
            await write(c, 1)
            await c.forward("erp", receiver.send, follow=False)
            await carry(b, a)
            await receiver.drain(a)
    assert receiver.entries == set(entries)


async def test_outage_skips_nothing_and_each_retry_halves_the_batch(mesh):
    receiver = Receiver()
    failed_sizes = []

    async def send(batch):
        if len(failed_sizes) < 6:
            failed_sizes.append(len(batch))
            raise OSError("status 503")
        await receiver.send(batch)

    async with mesh.open("a") as a:
        entries = await write(a, 8)
        await a.forward("erp", send, batch_size=10_000, follow=False)
    assert (receiver.entries, failed_sizes) == (set(entries), [8, 4, 2, 1, 1, 1])


async def test_batch_saves_only_the_bookmarks_that_moved(mesh, monkeypatch):
    for _ in range(3):
        async with mesh.open("a") as a:
            await write(a, 1)
    saved_ids = []
    as_value = Bookmark.as_value

    def record(bookmark):
        saved_ids.append(bookmark.id)
        return as_value(bookmark)

    async with mesh.open("a") as a:
        await Receiver().drain(a)
        (entry,) = await write(a, 1)
        monkeypatch.setattr(Bookmark, "as_value", record)
        await Receiver().drain(a)
    assert saved_ids == [entry.id]


@pytest.mark.parametrize("is_revoked", [False, True])
async def test_upgrade_sends_the_document_edits_that_an_earlier_release_skipped(mesh, tmp_path, is_revoked):
    receiver = Receiver()
    async with mesh.open("a") as a, mesh.open("c") as c:
        notes = await c.document("notes")
        async with notes.edit() as root:
            root["skipped"] = True
        await write(c, 1)
        cursor = Cursor()
        skipped, sent = [entry async for entry in c.read(cursor)]
        receiver.entries.add(sent)
        saved = cbor2.dumps([1, bytes(cursor), [], [], {}])
        (tmp_path / "a" / f"forward-{sha256(b'erp').hexdigest()[:32]}").write_bytes(sha256(saved).digest() + saved)
        async with notes.edit() as root:
            root["unread"] = True
        unread = await anext(c.read(cursor))
        await carry(c, a)
        await receiver.take_one_batch_without_confirming(a)
        assert receiver.batches == [[skipped, unread]]
        if is_revoked:
            await mesh.authority.revoke("c", a, keep=[])
        else:
            receiver.entries = {sent}  # The batch was lost.
        await receiver.drain(a)
    assert receiver.entries == (set() if is_revoked else {skipped, sent, unread})
