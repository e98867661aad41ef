"""Members edit a document with few keys and values, and undo edits. Run it as a program, like `document_fuzz`.

python -m tests.support.undo_fuzz FIRST_SEED UNDOS
"""

import random
import sys
from contextlib import nullcontext
from itertools import count
from unittest.mock import patch

from mesh.node import Text, Whole
from mesh.node.documents.changes import decode_message
from mesh.node.documents.drafts import ListDraft, MapDraft, TextDraft
from mesh.node.documents.history import History
from mesh.node.documents.operations import Operations
from mesh.node.documents.undo import write_undo
from mesh.node.documents.undo_plan import decode_originals, plan_undo
from tests.support.document_fuzz import contents_of, deliver, edit, entry_of, replay, state_of
from tests.support.documents import confirming_like_a_release

KEYS = "ab"
SCALARS = ["red", "green"]
CONTAINERS = [{}, {"a": "red"}, {"a": {"b": "green"}}, [], ["red", {"a": "red"}], Whole(["green"]), Text("xyzé🎪")]


def conflicts_of(history):
    return dict(history.contents().conflicts())


def result_of(history, undo):
    """Return the contents after an undo, and the originals of its copies."""
    after = deliver(history.fork(), entry_of(history._author, undo.raw))
    pairs = decode_originals(after.graph.applied[undo.hash], decode_message(undo))
    return contents_of(after), sorted(original for _, original in pairs)


def fields_of(contents, path=()):
    """Return the scalars, lists and texts by their keys."""
    if not isinstance(contents, dict):
        return {path: contents}
    return {place: value for key in contents for place, value in fields_of(contents[key], (*path, key)).items()}


def is_within(path, others):
    return any(path[: len(other)] == other for other in others)


def edit_randomly(rng, draft):
    """Make one change, and return the keys that lead to it, or to its list or text."""
    if isinstance(draft, TextDraft):
        start = rng.randint(0, len(draft))
        draft[start : start + rng.randrange(2)] = rng.choice(["", "x", "y", "abc"])
        return ()
    is_list = isinstance(draft, ListDraft)
    key = rng.randint(0, len(draft)) if is_list else rng.choice(KEYS)
    value = rng.choice(CONTAINERS if rng.random() < 0.3 else SCALARS)
    within = ()
    if is_list and key == len(draft):
        draft.insert(rng.randint(0, key), value)
    elif not is_list and key not in draft:
        write = draft.setdefault if rng.random() < 0.4 else draft.__setitem__
        write(key, rng.choice([value, *CONTAINERS[:3]]))
    elif isinstance(draft[key], MapDraft | ListDraft | TextDraft) and rng.random() < 0.85:
        within = edit_randomly(rng, draft[key])
    elif rng.random() < 0.2:
        del draft[key]
    else:
        draft[key] = value
    return () if is_list else (key, *within)


class Team:
    def __init__(self, rng):
        self.rng = rng
        self.members = [History(name) for name in "abc"]
        self.touched = {}
        """By entry, the paths at which it wrote. An undo has those of the edits that it undid."""
        self.undos = 0

    def step(self):
        member, other = self.rng.sample(self.members, 2)
        if self.rng.random() < 0.4:
            deliver(member, *other.index.received.values())
        before, conflicts = contents_of(member), conflicts_of(member)
        choice = self.rng.random()
        if choice < 0.15 and member.index.received:
            self.undo(member, self.rng.choice(list(member.index.received.values())))
        elif (entry := self.edit(member)) and choice < 0.3:
            displaced = self.undo(member, entry)
            assert contents_of(member) == before, "undoing the latest edit did not restore the previous contents"
            reported = [*conflicts_of(member).items(), *displaced.items()]
            for path, values in conflicts.items():
                # A deleted list item has no index among the conflicts.
                found = [value for other, listed in reported if other[:-1] == path[:-1] for value in listed]
                assert all(value in found for value in values), f"{path} lost a hidden value"

    def edit(self, member):
        paths = set()
        with confirming_like_a_release() if member is self.members[0] else nullcontext():
            entry, changes = edit(member, lambda root: paths.update(edit_randomly(self.rng, root) for _ in range(2)))
        self.touched[entry] = paths
        return entry if changes else None

    def undo(self, member, entry):
        if entry not in member.index.entries_of(member.graph.applied) or not (plan := plan_undo(member, [entry])).edits:
            return {}
        before = fields_of(contents_of(member))
        change, displaced = write_undo(member.branch(), plan)
        with patch.object(Operations, "find_continuations", return_value=set()):
            by_character, also_displaced = write_undo(member.branch(), plan)
        assert also_displaced == displaced
        assert result_of(member, by_character) == result_of(member, change), "passages changed the undo"
        undo = entry_of(member._author, change.raw)
        after = fields_of(contents_of(deliver(member, undo)))
        touched = self.touched[entry]
        changed = {path for path in before | after if before.get(path) != after.get(path)}
        for path in (path for path in changed if not is_within(path, touched)):
            # If only this edit had kept an undone dict in the document, the dict gives way to what it had replaced.
            dicts = {written[:length] for written in touched for length in range(1, len(written))}
            emptied = [
                above for above in dicts if all(is_within(old, touched) for old in before if is_within(old, [above]))
            ]
            assert is_within(path, emptied), f"the undo changed {path}"
        self.touched[undo] = touched | {path[: len(written)] for path in changed for written in touched}
        self.undos += 1
        return displaced

    def check_convergence(self):
        entries = list(self.touched)
        fresh = replay(entries, [entry.id for entry in entries])
        for member in self.members:
            assert state_of(deliver(member, *entries)) == state_of(fresh)


def run(seed):
    """Return the number of undos."""
    rng = random.Random(seed)
    with patch("os.urandom", rng.randbytes):
        team = Team(rng)
        for _ in range(60):
            team.step()
        team.check_convergence()
    return team.undos


if __name__ == "__main__":
    remaining = int(sys.argv[2])
    for seed in count(int(sys.argv[1])):
        print("seed", seed, flush=True)  # noqa: T201
        if (remaining := remaining - run(seed)) <= 0:
            break
