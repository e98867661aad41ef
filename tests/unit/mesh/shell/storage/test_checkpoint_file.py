"""The checkpoint file behaves like a dictionary, and compaction bounds both its size and what it writes."""

import random
from compression import zstd
from contextlib import closing
from contextvars import Context, copy_context

import apsw
import pytest

from mesh.errors import StorageError
from mesh.limits import BACKGROUND_WRITE_BYTES
from mesh.shell.storage import checkpoint_blocks, checkpoint_file
from mesh.shell.storage.checkpoint_file import (
    CHECKPOINT_FILE,
    CheckpointFile,
    CheckpointUnusable,
    keep_checkpoint_indexes,
)
from mesh.testing.disk import Disk, Error, Failure, Fate, Operation, simulated_disk

TABLES = ("a", "b")
PART_BYTES = 2500


@pytest.fixture
def path(tmp_path):
    return tmp_path / CHECKPOINT_FILE


@pytest.fixture
def small_blocks(monkeypatch):
    monkeypatch.setattr(checkpoint_blocks, "BLOCK_BYTES", 2000)


def write(file, changes, commit_bytes=PART_BYTES, *, compress=False):
    records = ((*place, value) for place, value in changes.items())
    for _ in file.save(records, commit_bytes=commit_bytes, compress=compress):
        pass


def save(file, changes, commit_bytes=PART_BYTES, *, compress=False):
    write(file, changes, commit_bytes, compress=compress)
    file.publish()


def contents(file):
    read = {(table, key): file.read(table, key) for table in TABLES for key in file.keys(table)}
    assert read == {(table, key): value for table in TABLES for key, value in file.scan(table)}
    return read


def updated(state, changes):
    return {place: value for place, value in (state | changes).items() if value is not None}


def random_changes(rng):
    """Return updates and deletions, in which some keys are much more frequent than others."""
    places = [(rng.choice(TABLES), bytes([rng.randrange(rng.choice((8, 60)))])) for _ in range(rng.randrange(40))]
    return {place: rng.randbytes(rng.randrange(1, 400)) if rng.random() < 0.8 else None for place in places}


@pytest.mark.usefixtures("small_blocks")
@pytest.mark.parametrize("seed", range(2))
def test_a_kept_index_is_used_only_while_it_describes_the_file(path, seed):
    rng, state = random.Random(seed), {}
    with simulated_disk() as vfs, keep_checkpoint_indexes():
        for _ in range(40):
            # Another process neither takes the index nor leaves one.
            context = rng.choice((copy_context(), copy_context(), Context()))
            with closing(context.run(CheckpointFile, path, vfs=vfs.name)) as file:
                file.open()
                assert contents(file) == state
                changes = random_changes(rng)
                rng.choice((save, save, write))(file, changes)
                state = updated(state, changes)


@pytest.mark.usefixtures("small_blocks")
@pytest.mark.parametrize("seed", range(2))
def test_values_and_deletions_survive_compaction_and_restarts(path, seed):
    rng, state = random.Random(seed), {}
    with simulated_disk() as vfs:
        for _ in range(8):
            with closing(CheckpointFile(path, vfs=vfs.name)) as file:
                file.open()
                assert contents(file) == state
                for _ in range(rng.randrange(1, 12)):
                    write(file, changes := random_changes(rng), compress=rng.random() < 0.5)
                    assert all(file.read(*place) == value for place, value in state.items()), "until it is published"
                    file.publish()
                    assert contents(file) == (state := updated(state, changes))


def test_compressed_blocks_take_less_room_and_are_compacted_like_others(path):
    rng = random.Random(1)
    values = {("a", bytes([number])): rng.randbytes(100) * 10 for number in range(200)}
    with closing(CheckpointFile(path)) as file, closing(apsw.Connection(str(path))) as reader:
        for _ in range(10):
            save(file, values, compress=True)
            save(file, dict(rng.sample(sorted(values.items()), 180)), compress=True)
        assert contents(file) == values
        assert reader.execute("SELECT sum(length(records)) FROM block").get < 200 * 1000 / 2


def test_a_checksum_that_looks_like_a_compressed_block_is_read(path):
    value = bytes.fromhex("4466d2ca")
    assert checkpoint_blocks.encode_record(b"key", value)[:4] == zstd.compress(b"")[:4]
    with closing(CheckpointFile(path)) as file:
        save(file, {("a", b"key"): value})
        assert contents(file) == {("a", b"key"): value}


@pytest.mark.parametrize("damage", ["substr(records, 1, 30)", "unhex(hex(substr(records, 1, 4)) || 'ffffffffff')"])
def test_damage_to_a_compressed_block_is_noticed_in_use(path, damage):
    with closing(CheckpointFile(path)) as file:
        save(file, {("a", b"key"): bytes(range(256)) * 4}, compress=True)
        with closing(apsw.Connection(str(path))) as db:
            db.execute(f"UPDATE block SET records = {damage}")
        with pytest.raises(CheckpointUnusable, match="the next start rebuilds it"):
            file.read("a", b"key")


def test_a_snapshot_outlasts_the_deletion_of_its_blocks(path):
    with closing(CheckpointFile(path)) as file, closing(CheckpointFile(path, read_only=True)) as snapshot:
        save(file, {("a", b"key"): b"first"})
        snapshot.open()
        for value in (b"second", b"third", None):
            save(file, {("a", b"key"): value})
        assert (contents(snapshot), contents(file)) == ({("a", b"key"): b"first"}, {})


def run_saves(path, vfs, *, retries):
    """Save a fixed history until the disk fails. Return the states that the file may be in."""
    rng, possible = random.Random(1), [{}]
    with closing(CheckpointFile(path, vfs=vfs.name)) as file:
        state, changes = {}, {}
        for _ in range(8):
            changes |= random_changes(rng)
            possible.append(updated(state, changes))
            try:
                save(file, changes)
            except StorageError:
                if not retries:
                    break
            else:
                state, changes, possible = possible[-1], {}, possible[-1:]
    return possible


@pytest.mark.usefixtures("small_blocks")
@pytest.mark.parametrize(
    "every", [23, pytest.param(3, marks=pytest.mark.full), pytest.param(1, marks=pytest.mark.soak)]
)
@pytest.mark.parametrize("fault", ["power cut", "disk error"])
def test_an_interrupted_save_leaves_a_whole_checkpoint(path, fault, every):
    with simulated_disk() as vfs:
        run_saves(path, vfs, retries=False)
        for number in range(1, vfs.disk.operations + 1, every):
            faults = {"cut_at": number} if fault == "power cut" else {"failure": Failure(number, Error.EIO)}
            disk = vfs.insert(Disk(seed=number, **faults))
            possible = run_saves(path, vfs, retries=fault == "disk error")
            if Operation.SYNC_DIRECTORY in disk.failed:  # SQLite ignores that error, so the file may be lost.
                possible.append({})
            vfs.insert(Disk(disk.after_power_cut(list(Fate)[number % len(Fate)])))
            with closing(CheckpointFile(path, vfs=vfs.name)) as file:
                file.open()
                assert contents(file) in possible, number


def test_random_updates_cost_little_more_than_their_size(path, monkeypatch):
    """Every byte is written to the WAL and to the file, and compaction adds a third. Updates in place cost 11 times."""
    rng, keys, value, written = random.Random(1), [number.to_bytes(8) for number in range(2000)], bytes(700), []
    write_to_disk = Disk.write
    monkeypatch.setattr(Disk, "write", lambda *args: (written.append(len(args[2])), write_to_disk(*args)))
    with simulated_disk() as vfs:
        with closing(CheckpointFile(path, vfs=vfs.name)) as file:
            save(file, {("a", key): value for key in keys})
            written.clear()
            for _ in range(60):
                save(file, {("a", key): value for key in rng.sample(keys, 250)}, BACKGROUND_WRITE_BYTES)
        assert sum(written) < 3 * 60 * 250 * len(value)
        assert len(vfs.disk.medium.names[str(path)].visible) < 3 * len(keys) * len(value)


def test_deleted_blocks_count_towards_the_size_of_a_commit(path):
    values = {("a", bytes([number])): bytes(checkpoint_blocks.BLOCK_BYTES) for number in range(50)}
    with closing(CheckpointFile(path)) as file, closing(apsw.Connection(str(path))) as reader:
        save(file, values)
        save(file, values)
        steps = file.save(((*key, value) for key, value in values.items()), commit_bytes=BACKGROUND_WRITE_BYTES)
        counts = [reader.execute("SELECT count(*) FROM block").get for _ in steps]
    assert list(dict.fromkeys(counts))[:3] == [100, 50 + 2, 50 + 2 + 8]


def test_compaction_does_not_copy_damage(path):
    keys = [bytes([number]) for number in range(10)]
    with closing(CheckpointFile(path)) as file:
        save(file, {("a", key): b"old value" for key in keys})
    with closing(CheckpointFile(path)) as file:
        file.open()
        path.write_bytes(path.read_bytes().replace(b"old value", b"odd value"))
        file.close()  # Empties SQLite's caches.
        save(file, {("a", key): b"new value" for key in keys[1:]})
        with pytest.raises(CheckpointUnusable, match="the next start rebuilds it"):
            save(file, {})
    assert not path.exists()


@pytest.mark.parametrize(("number", "program"), [("0-older", "app 1"), ("999-newer", "app 1"), (None, "app 2")])
def test_only_the_same_format_is_read(path, monkeypatch, number, program):
    with closing(CheckpointFile(path, program="app 1")) as file:
        save(file, {("a", b"key"): b"value"})
    with closing(CheckpointFile(path, program="app 1")) as file:
        assert file.open()
    if number is not None:
        monkeypatch.setattr(checkpoint_file, "CHECKPOINT_FORMAT", number)
    with closing(CheckpointFile(path, program=program)) as file, pytest.raises(CheckpointUnusable, match="another"):
        file.open()


def test_writer_opens_without_a_warning_while_a_snapshot_is_kept(path, capsys):
    with closing(CheckpointFile(path)) as first, closing(CheckpointFile(path, read_only=True)) as snapshot:
        save(first, {("a", b"key"): b"value"})
        assert snapshot.open()
        first.close()
        with closing(CheckpointFile(path)) as second:
            assert second.open()
    assert capsys.readouterr().err == ""


@pytest.mark.usefixtures("small_blocks")
def test_a_save_in_parts_is_invisible_until_its_last_commit(path):
    old, new = ({("a", bytes([number])): bytes([fill]) * 1000 for number in range(10)} for fill in (1, 2))
    with closing(CheckpointFile(path)) as file:
        save(file, new)
        save(file, old)  # The next save also has blocks to delete.
        seen = []
        for _ in file.save(((*place, value) for place, value in new.items()), commit_bytes=PART_BYTES):
            with closing(CheckpointFile(path, read_only=True)) as snapshot:
                assert snapshot.open()
                seen.append(contents(snapshot))
        file.publish()
        assert len(seen) > 3 and all(state == old for state in seen)
        assert contents(file) == new
