"""Random edits and malformed changes to a document. Run it as a program, because the binding can abort its process.

python -m tests.support.document_fuzz FIRST_SEED END_SEED
"""

import random
import sys
from contextlib import closing, suppress
from hashlib import sha256
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from automerge import core

from mesh.core.binary_reader import Reader
from mesh.core.kinds import DOCUMENT_KIND
from mesh.node import Entry, Text, Whole
from mesh.node.documents import snapshot
from mesh.node.documents.changes import _wrap
from mesh.node.documents.columns import (
    Column,
    decode_column,
    encode_bytes,
    encode_column,
    encode_list,
    encode_number,
)
from mesh.node.documents.drafts import ListDraft, MapDraft, TextDraft, Transaction, export
from mesh.node.documents.history import History

VALUES = [None, True, -300, 1.5, b"x", "", "wörd", [], [1, 1, {}], {}, {"a": ["x"]}, Text(""), Text("a😀bcd")]
_CLOCK = count(1)


def entry_of(author, *raw_changes):
    now = next(_CLOCK)
    body = b"\0\1" + encode_list([encode_bytes(raw) for raw in raw_changes])
    return Entry(author, author.encode(), now, sha256(b"%d" % now).digest(), now, DOCUMENT_KIND, body)


def deliver(history, *entries):
    entries = [entry for entry in entries if entry.id not in history.index.trusted]
    history.receive(entries, {entry.id: True for entry in entries})
    history.merge()
    return history


def edit(history, make_edits):
    """Return the entry of an edit, and its changes."""
    try:
        with closing(Transaction(history)) as transaction:
            make_edits(MapDraft(transaction, core.ROOT))
            transaction.flush()
        entry = entry_of(history._author, *(change.raw for change in history.pending))
        return entry, deliver(history, entry).pending
    finally:
        history.end_edit()
        history.merge()


def rewrite(change, alter_columns=lambda columns: None, **fields):
    """Encode a change again with other contents, and a valid checksum."""
    change = change._replace(**fields)
    reader = Reader(change.raw[change.columns_at :])
    sizes = [(Column(reader.number()), reader.number()) for _ in range(reader.number())]
    columns = {column: reader.take(size) for column, size in sizes}
    alter_columns(columns)
    columns = {int(column): data for column, data in columns.items() if data}
    return _wrap(
        encode_list(sorted(change.dependencies))
        + encode_bytes(change.actor)
        + b"".join(map(encode_number, [change.seq, change.start_op, 0, 0]))
        + encode_list([encode_bytes(actor) for actor in change.other_actors])
        + encode_list([encode_number(column) + encode_number(len(data)) for column, data in columns.items()])
        + b"".join(columns.values())
    )


def alter_a_row(rng, columns):
    column = rng.choice(sorted(columns.keys() - {Column.VALUE, Column.KEY, Column.MARK_NAME}))
    rows = decode_column(column, columns[column])
    index = rng.randrange(len(rows))
    if isinstance(rows[index], bool):
        rows[index] = not rows[index]
    else:
        rows[index] = rng.choice([None, 0, 2**32, *(abs((rows[index] or 0) + step) for step in range(-5, 6))])
    if column in (Column.KEY_COUNTER, Column.PREDECESSOR_COUNTER):
        total = 0
        for index, row in enumerate(rows):
            if row is not None:
                rows[index] -= total
                total = row
    columns[column] = encode_column(column, rows)


def corrupt(rng, change, hashes):
    match rng.randrange(8):
        case 0:
            return rewrite(change, dependencies=rng.sample(hashes, min(len(hashes), rng.randrange(3))))
        case 1:
            return rewrite(change, **{rng.choice(["seq", "start_op"]): rng.choice([0, 1, 2, 2**63])})
        case 2 | 3:
            contents = bytearray(Reader(change.raw[9:]).sized())
            contents[rng.randrange(len(contents))] ^= 1 << rng.randrange(8)
            return _wrap(bytes(contents))
        case _:
            return rewrite(change, lambda columns: alter_a_row(rng, columns))


def edit_text(rng, text):
    start = rng.randint(0, len(text))
    match rng.randrange(8) if start < len(text) else None:  # The recipe allowed whatever the binding can do.
        case 0:
            expand = rng.choice([core.ExpandMark.Both, core.ExpandMark.Neither])
            text._transaction.writer.mark(text._handle, start, len(text), "bold", core.ScalarType.Boolean, True, expand)
        case 1:
            text._transaction.writer.insert(text._handle, start, core.ScalarType.Str, "word")
        case 2:
            text._transaction.writer.put(text._handle, start, core.ScalarType.Str, "p")
        case _:
            text[start : start + rng.randrange(3)] = rng.choice(["", "x", "🎪yz"])


def edit_randomly(rng, draft):
    if isinstance(draft, TextDraft):
        edit_text(rng, draft)
        return
    is_list = isinstance(draft, ListDraft)
    key = rng.randint(0, len(draft)) if is_list else rng.choice(["", "a", "b"])
    if is_list and (key == len(draft) or rng.random() < 0.3):
        draft.insert(key, rng.choice(VALUES))
    elif not is_list and key not in draft and rng.random() < 0.4:
        default = rng.choice([*VALUES, {"a": None, "b": []}])
        draft.setdefault(key, rng.choice([default, Whole(default)]))
    elif (not is_list and key not in draft) or rng.random() < 0.1:
        draft[key] = rng.choice(VALUES)
    elif isinstance(draft[key], MapDraft | ListDraft | TextDraft) and rng.random() < 0.95:
        edit_randomly(rng, draft[key])
    elif rng.random() < 0.5:
        del draft[key]
    else:
        draft[key] = rng.choice(VALUES)


def contents_of(history, heads=None):
    return history.contents(heads=heads).extract(core.ObjType.Map, core.ROOT)


def state_of(history):
    contents = repr(contents_of(history))
    assert repr(contents_of(history, history.automerge.get_heads())) == contents, "a cached listing is outdated"
    assert repr(core.extract(core.Document.load(export(history)))) == contents
    saved = core.Document.load(history.automerge.save())
    assert repr(core.extract(saved)) == repr(core.extract(history.automerge))
    assert {change.hash for change in saved.get_changes([])} == history.graph.applied.keys()
    assert not history._unreadable
    assert history.omits_edits() == bool(history.waiting() or history.rejected())
    conflicts = list(history.contents().conflicts())
    lists = history.waiting(), history.rejected(), history.to_review(), history.edits()
    trust = {digest: history.index.is_trusted(digest) for digest in history.index.changes}
    return contents, repr(conflicts), saved.get_heads(), *lists, trust, describe_graph(history.graph)


def describe_graph(graph):
    """Check who has seen whom against the dependencies, and return what must not depend on the order of arrival."""
    ancestors = {}
    for digest, applied in graph.applied.items():
        ancestors[digest] = {digest}.union(*(ancestors[parent] for parent in applied.change.dependencies))
        assert {other for other in ancestors if applied.has_seen(graph.applied[other])} == ancestors[digest]
    changes = {digest: (applied.change, applied.slots, applied.root_keys) for digest, applied in graph.applied.items()}
    versions = {
        (container, key, value): {edit.change.hash for edit in edits}
        for container, keys in graph.versions.items()
        for key, values in keys.items()
        for value, edits in values.items()
    }
    return changes, versions, graph._generations


def replay(entries, trusted):
    history = History("fresh")
    history.receive(entries, dict.fromkeys(trusted, True))
    history.merge()
    return history


def check_snapshots(rng, path, entries):
    """Between openings, entries arrive or are lost, and lose or regain trust."""
    present = set(rng.sample(entries, len(entries) // 2))
    untrusted = set()
    for _ in range(8):
        match rng.randrange(6):
            case 0 | 1:
                present.update(entries[: rng.randint(0, len(entries) + 5)])
            case 2 | 3:
                untrusted ^= set(rng.sample(entries, min(len(entries), rng.randint(1, 4))))
            case 4:
                untrusted.clear()
            case _:
                present -= set(rng.sample(entries, min(len(entries), 1)))
        stored = [entry for entry in entries if entry in present]
        trusted = {entry.id for entry in present - untrusted}
        assert state_of(snapshot.restore(path, "reopened", stored, trusted)) == state_of(replay(stored, trusted))


def run(rng, directory):
    def make_edits(root):
        for _ in range(rng.randint(1, 4)):
            edit_randomly(rng, root)
        if rng.random() < 0.1:
            raise InterruptedError

    members = [History(name) for name in "abc"]
    entries = []
    for _ in range(30):
        index = rng.randrange(len(members))
        member = members[index]
        if rng.random() < 0.2:
            path = directory / member._author
            snapshot.save(path, member)
            stored = [entry for entry in entries if entry.id in member.index.received]
            member = members[index] = snapshot.restore(path, member._author, stored, member.index.trusted)
            assert member.cached_changes == len(member.graph.applied)
        deliver(member, *rng.sample(entries, rng.choice([0, len(entries) // 2, len(entries)])))
        assert repr(contents_of(member)) == repr(contents_of(member, member.automerge.get_heads()))
        is_faulty = rng.random() < 0.3
        if is_faulty:
            member = deliver(History("faulty"), *entries)
        with suppress(InterruptedError):
            entry, changes = edit(member, make_edits)
            if not is_faulty:
                entries.append(entry)
            for _ in range(rng.randint(1, 2) if is_faulty and changes else 0):
                corrupted = corrupt(rng, changes[-1], sorted(member.graph.applied))
                entries.append(entry_of("faulty", *(change.raw for change in changes[:-1]), corrupted))
    for member in members:
        for entry in rng.sample(entries, len(entries)):
            deliver(member, entry)
    for retracted in ([], entries[-8::2]):
        fresh = replay(entries, [entry.id for entry in entries if entry not in retracted])
        assert {entry.author for entry in fresh.rejected()} <= {"faulty"}
        for member in members:
            member.receive([], {entry.id: False for entry in retracted})
            forked = member.fork()
            forked.merge()
            member.merge()
            assert state_of(member) == state_of(forked) == state_of(fresh)
    check_snapshots(rng, directory / "reopened", entries)


if __name__ == "__main__":
    patch("mesh.node.documents.snapshot._UNCACHED_CHANGES_MAX", 0).start()
    patch("mesh.node.documents.graph._BLOCK", 8).start()
    for seed in range(int(sys.argv[1]), int(sys.argv[2])):
        print("seed", seed, flush=True)  # noqa: T201
        generator = random.Random(seed)
        with patch("os.urandom", generator.randbytes), TemporaryDirectory() as temporary:
            run(generator, Path(temporary))
