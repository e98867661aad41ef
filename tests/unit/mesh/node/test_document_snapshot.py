"""A snapshot saves work, and never changes the result. tests/support/document_fuzz.py adds random histories."""

import os
import pickle
import stat
from copy import replace
from hashlib import sha256
from pathlib import Path

import cbor2
import pytest
from automerge.core import extract

from mesh.node import Text
from mesh.node.documents import edit_index, graph, snapshot
from mesh.node.documents.entries import encode_edit
from mesh.node.documents.history import History
from tests.support.document_fuzz import deliver, edit, entry_of, replay, rewrite, state_of


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.setattr(snapshot, "_UNCACHED_CHANGES_MAX", 0)
    return snapshot.path_of(tmp_path, "../notes")


def put(member, **values):
    return edit(member, lambda root: root.update(values))[0]


def write_notes():
    author = History("a")
    return [put(author, text=Text("Gate"), days={"monday": [1]}), put(author, text="Gate 2"), put(author, number=1)]


def reopen(path, entries, untrusted=()):
    """Restore a history, and check it against a replay."""
    trusted = {entry.id for entry in entries if entry not in untrusted}
    restored = snapshot.restore(path, "b", entries, trusted)
    assert state_of(restored) == state_of(replay(entries, trusted))
    return restored


def test_only_new_entries_are_decoded_and_checked(path, monkeypatch):
    *old, new = entries = write_notes()
    reopen(path, old)
    decoded = []
    checked = []
    decode_edit, decode_operations = edit_index.decode_edit, graph.decode_operations
    monkeypatch.setattr(edit_index, "decode_edit", lambda last, data: decoded.append(last) or decode_edit(last, data))
    monkeypatch.setattr(graph, "decode_operations", lambda change: checked.append(change) or decode_operations(change))
    restored = snapshot.restore(path, "b", entries, {entry.id for entry in entries})
    assert decoded == [new]
    assert [change.hash for change in checked] == restored.hashes_of(new)
    assert extract(restored.automerge)["number"] == 1


def test_peers_accept_an_edit_of_a_restored_history(path):
    entries = write_notes()
    reopen(path, entries)
    entry = put(reopen(path, entries), number=2, items=[])
    peer = deliver(History("c"), *entries, entry)
    assert (extract(peer.automerge)["number"], peer.rejected()) == (2, [])


def test_revocation_and_its_reversal_take_effect(path):
    entries = write_notes()
    stolen = put(deliver(History("thief"), *entries), number="stolen")
    entries.append(stolen)
    assert extract(reopen(path, entries).automerge)["number"] == "stolen"
    assert extract(reopen(path, entries, [stolen]).automerge)["number"] == 1
    assert extract(reopen(path, entries).automerge)["number"] == "stolen"


def test_untrusted_change_goes_when_the_waiting_edit_that_needed_it_is_revoked(path):
    stolen = put(History("thief"), key="stolen")
    waiting = put(deliver(History("a"), stolen, put(History("absent"), other=1)), last=1)
    assert reopen(path, [stolen, waiting], [stolen]).to_review() == [stolen]
    assert extract(reopen(path, [stolen, waiting], [stolen, waiting]).automerge) == {}


def test_earlier_rival_displaces_a_cached_change(path):
    first, (original,) = edit(History("faulty"), lambda root: root.update(key=1))
    _, (change,) = edit(History("faulty"), lambda root: root.update(key=2))
    second = entry_of("faulty", rewrite(change, actor=original.actor))
    assert extract(reopen(path, [second]).automerge) == {"key": 2}
    for _ in range(2):
        assert reopen(path, [first, second]).rejected() == [second]


def test_edit_waits_again_if_one_of_its_parts_is_lost(path):
    _, changes = edit(History("a"), lambda root: root.update(photo=bytes(30_000)))
    part, last = (replace(entry_of("a"), body=body) for body in encode_edit("", changes))
    for _ in range(2):
        assert "photo" in extract(reopen(path, [part, last]).automerge)
    assert reopen(path, [last]).waiting() == [last]


@pytest.mark.parametrize("kept", [0, 2], ids=["another document", "restored from a backup"])
def test_snapshot_of_entries_that_are_absent_is_not_used(path, kept):
    entries = write_notes()
    reopen(path, entries)
    assert "number" not in extract(reopen(path, entries[:kept]).automerge)


def test_damaged_file_is_replaced(path):
    entries = write_notes()
    reopen(path, entries)
    intact = path.read_bytes()
    flipped = [intact[:at] + bytes([intact[at] ^ 1]) + intact[at + 1 :] for at in range(0, len(intact), 97)]
    for damaged in [b"", intact[:-1], intact + b"\0", bytes(len(intact)), *flipped]:
        path.write_bytes(damaged)
        reopen(path, entries)
        assert path.read_bytes() == intact


def test_file_of_another_format_is_replaced(path, monkeypatch):
    entries = write_notes()
    with monkeypatch.context() as other_release:
        other_release.setattr(snapshot, "_HEADER", b"tapmesh document snapshot 0\n")
        reopen(path, entries)
    reopen(path, entries)
    assert path.read_bytes().startswith(snapshot._HEADER)


class CreatesFile:
    def __init__(self, path):
        self.path = path

    def __reduce__(self):
        return Path.touch, (self.path,)


def test_foreign_contents_with_a_valid_checksum_are_ignored(path, tmp_path):
    entries = write_notes()
    saved = cbor2.loads(snapshot._encode(reopen(path, entries)))
    altered = [{}, saved | {"automerge": b"garbage"}, saved | {"slots": []}]
    for contents in [pickle.dumps(CreatesFile(tmp_path / "ran")), *map(cbor2.dumps, altered)]:
        path.write_bytes(snapshot._HEADER + sha256(contents).digest() + contents)
        reopen(path, entries)
    assert not (tmp_path / "ran").exists()


def test_unwritable_cache_is_harmless(path):
    path.parent.touch()
    assert extract(reopen(path, write_notes()).automerge)["number"] == 1


def test_unstored_edit_is_not_saved(path):
    member = deliver(History("b"), *write_notes())
    _, (change,) = edit(member.fork(), lambda root: root.update(number=2))
    member.add_pending(change)
    member.merge()
    snapshot.save(path, member)
    member.end_edit()
    snapshot.save(path, member)
    assert not path.exists()


def test_snapshot_is_written_only_if_it_saves_much_work(tmp_path):
    path = snapshot.path_of(tmp_path, "notes")
    member = reopen(path, write_notes())
    assert not path.exists()
    put(member, text="x" * 10_001)
    snapshot.save(path, member)
    written = path.read_bytes()
    put(member, number=2)
    snapshot.save(path, member)
    assert path.read_bytes() == written


@pytest.mark.skipif(os.name == "nt", reason="Windows has no modes")
def test_only_the_owner_can_read_a_snapshot(path):
    reopen(path, write_notes())
    assert [stat.S_IMODE(item.stat().st_mode) for item in (path.parent, path)] == [0o700, 0o600]


def test_format_is_altered_only_with_its_number(monkeypatch):
    """If this fails, raise the number in the header, so that no release misreads another's snapshot."""
    monkeypatch.setattr(os, "urandom", bytes)
    entries = [replace(entry, id=bytes([number]) * 32) for number, entry in enumerate(write_notes())]
    contents = snapshot._encode(deliver(History("b"), *entries))
    assert (snapshot._HEADER[-2:], sha256(contents).hexdigest()[:16]) == (b"2\n", "f23f4a25179d3e3b")
