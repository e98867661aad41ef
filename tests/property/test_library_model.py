"""Nodes under asyncio match a plain model, through concurrent edits, partial folders, restores and membership changes.

The model knows only which entries each member has been given, and what each writer read before it wrote.
"""

import asyncio
import json
import shutil
from contextlib import AsyncExitStack, suppress
from copy import deepcopy
from dataclasses import dataclass, field
from itertools import count
from random import Random

import pytest

from mesh.errors import LocalError
from mesh.node import Entry, Text, VersionError, accept_approval, folder, forwarding, request_join
from mesh.node.documents import snapshot
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST
from tests.support.library_mesh import Mesh
from tests.support.tiers import seed_sweep

HONEST, STOLEN, FORWARDER, KEYS = "ab", "c", "a", "xy"
VISITOR = "d"  # It joins, and later retires.
STEPS, RECEIVER_EVENTS_MAX, REFUSALS_MAX = 55, 3, 20
SHIFT = {"lead": None, "is_open": False}
DERIVED_FILES = ("maps.db*", "documents.db*", snapshot.DIRECTORY, "forward-*")
RENAMINGS = ("{directory}/{name}", "{directory} (1)/{name}", "old/{directory}/Copy of {name}")


@dataclass
class Knowledge:
    """What one member stores: positions in logs, and the number of the newest revocation, from 1."""

    positions: set = field(default_factory=set)
    revocation: int = 0
    knows_of_retirement: bool = False

    def height(self, log_id):
        return next(seq for seq in count() if (log_id, seq + 1) not in self.positions)


@dataclass
class Edit:
    """An edit adds its number to a day's list, to a text and to the tasks, and may finish another task.

    It sets up a shift with defaults, and may name itself as its lead.
    """

    seen: set
    finished: int | None
    leads: bool
    entries: set = field(default_factory=set)


@dataclass
class Form:
    """A version of the document that somebody saw, with its contents."""

    version: str
    contents: dict


def numbers_in(document):
    return sorted(number for day in document.get("days", {}).values() for number in day)


class Model:
    def __init__(self):
        self.members = {name: Knowledge() for name in HONEST + STOLEN}
        self.writes = {}  # Entry -> its key, its value, and the values that its caller had read.
        self.edits = {}  # By number.
        self.entries = []  # Of writes and edits, in the order written.
        self.cutoffs = [None]  # By revocation: the last kept seq of each log.

    def is_revoked(self, name, entry):
        return entry.author == STOLEN and self.members[name].revocation > 0

    def trusted(self, name):
        member = self.members[name]

        def is_trusted(entry):
            cutoff = self.cutoffs[member.revocation].get(entry.log_id, 0) if self.is_revoked(name, entry) else entry.seq
            return entry.seq <= cutoff <= member.height(entry.log_id)

        return set(filter(is_trusted, self.entries))

    def versions(self, name, key):
        trusted = self.trusted(name)
        writes = [write for entry, write in self.writes.items() if entry in trusted and write[0] == key]
        return {value for _, value, _ in writes}.difference(*(read for *_, read in writes))

    def readable(self, name):
        return {entry for entry in self.entries if entry.seq <= self.members[name].height(entry.log_id)}

    def edits_in(self, entries):
        return {number for number, edit in self.edits.items() if edit.entries <= entries}

    def excluded(self, name):
        cutoff = self.cutoffs[self.members[name].revocation]
        stolen = (entry for entry in self.readable(name) if self.is_revoked(name, entry))
        return {entry for entry in stolen if entry.seq > cutoff.get(entry.log_id, 0)}

    def logs_with_holes(self, name):
        member = self.members[name]
        stored = (entry for entry in self.entries if (entry.log_id, entry.seq) in member.positions)
        return {one.log_id for one in stored if one.seq > member.height(one.log_id) and not self.is_revoked(name, one)}


class World:
    def __init__(self, directory, random):
        self.mesh, self.directory, self.random, self.model = Mesh(directory), directory, random, Model()
        self.stacks = {name: AsyncExitStack() for name in HONEST + STOLEN + VISITOR}
        self.documents, self.forms, self.old_caches = {}, [], []
        self.nodes, self.maps, self.backups, self.received, self.numbers = {}, {}, {}, set(), count()

    async def open(self, name):
        self.nodes[name] = await self.stacks[name].enter_async_context(self.mesh.open(name))
        self.maps[name] = await self.nodes[name].map("m")
        self.documents[name] = await self.nodes[name].document("notes")

    def choose_honest(self):
        return self.random.choice([name for name in self.nodes if name != STOLEN])

    def is_retired(self, name):
        return name == VISITOR and self.model.members[name].knows_of_retirement

    async def record_new_entries(self, name):
        known = set(self.model.entries)
        entries = [event async for event in self.nodes[name].read() if isinstance(event, Entry) and event not in known]
        self.model.entries += entries
        self.model.members[name].positions.update((entry.log_id, entry.seq) for entry in entries)
        await self.nodes[name].exchange(self.directory / f"from-{name}")
        return entries

    async def write(self):
        name = self.random.choice([name for name in self.nodes if not self.is_retired(name)])
        items, calls, latest = self.maps[name], {}, {}

        async def request(key, value):
            read = {version.value for version in items.versions(key)}
            assert key not in latest or read == {latest[key]}, "a read missed a pending write"
            calls[value], latest[key] = (key, value, read), value
            await items.set(key, value)

        keys = self.random.choices(KEYS, k=self.random.randint(1, 4))
        await asyncio.gather(*(request(key, next(self.numbers)) for key in keys))
        for entry in await self.record_new_entries(name):
            self.model.writes[entry] = calls.pop(json.loads(entry.body)["value"])
        assert not calls, "an acknowledged write is in no log"

    async def edit(self, name=None, form=None):
        """Make one edit, which overlaps one that is abandoned. With a form, both start from its version."""
        name = name or self.random.choice([*self.nodes, STOLEN])
        document = self.documents[name]
        number = next(self.numbers)
        at, seen = (form.version, form.contents) if form else (None, dict(document))
        leads = name == FORWARDER or number % 5 == 0
        edit = Edit(set(numbers_in(seen)), self.random.choice([None, *sorted(seen.get("tasks", []))]), leads)
        day = self.random.choice(KEYS)

        async def commit():
            async with document.edit(at=at) as root:
                assert root == seen
                if edit.leads:  # First, so that a concurrent edit's default has the greater id.
                    root.setdefault("shift", SHIFT)["lead"] = number
                root.setdefault("days", {}).setdefault(day, []).append(number)
                await asyncio.sleep(0)
                root.setdefault("text", Text()).insert(0, f"{number} ")
                root.setdefault("tasks", []).append(number)
                root.setdefault("shift", SHIFT)
                if edit.finished is not None:
                    root["tasks"].remove(edit.finished)

        async def abandon():
            with suppress(InterruptedError):
                async with document.edit(at=at) as root:
                    root.setdefault("days", {}).setdefault(day, []).append(-1)
                    raise InterruptedError

        if self.is_retired(name):
            with pytest.raises(LocalError, match="retired"):
                await commit()
            return
        self.show_form(document)
        await asyncio.gather(*self.random.sample([commit(), abandon()], k=2))
        edit.entries.update(await self.record_new_entries(name))
        assert edit.entries, "an acknowledged edit is in no log"
        self.model.edits[number] = edit
        self.show_form(document)

    def show_form(self, document):
        if not document.waiting():  # Otherwise it can have a part of an edit, which the model does not know.
            self.forms.append(Form(document.version, dict(document)))

    async def edit_old_version(self):
        """Save a form that any member has shown, which succeeds exactly if this one shows all of its edits."""
        if not self.forms:
            await self.edit(FORWARDER)
        name, form = self.random.choice(list(self.nodes)), self.random.choice(self.forms[-8:])
        if set(numbers_in(form.contents)) <= set(numbers_in(self.documents[name])):
            await self.edit(name, form)
            return
        with pytest.raises(VersionError) as refusal:
            async with self.documents[name].edit(at=form.version):
                pytest.fail("a missing or revoked version was edited")
        assert refusal.value.reason == "unknown" or self.model.members[name].revocation

    async def carry(self, source=None, target=None, share=0.6):
        """Copy a share of the files with entries, some under other names. Revocations always arrive."""
        if target is None:
            target = self.choose_honest() if self.model.cutoffs[1:] else self.random.choice(list(self.nodes))
        source = source or self.random.choice([name for name in self.nodes if name != target])
        original, copy = self.directory / f"from-{source}", self.directory / f"copy-{next(self.numbers)}"
        await self.nodes[source].exchange(original)
        member, order = self.model.members[target], {entry.log_id: None for entry in self.model.entries}
        chunks = []
        for path in original.glob("*/*.chunk"):
            lane, name, _ = path.name.split("-")
            log_id, first, last, _ = name.split(".")
            if lane == "0":
                self.copy(path, copy, RENAMINGS[0])
            else:
                chunks.append((list(order).index(bytes.fromhex(log_id)), int(first), int(last), path))
        for log, first, last, path in sorted(chunks):
            if self.random.random() < share:
                self.copy(path, copy, self.random.choice(RENAMINGS))
                member.positions.update((list(order)[log], seq) for seq in range(first, last + 1))
        member.revocation = max(member.revocation, self.model.members[source].revocation)
        member.knows_of_retirement |= self.model.members[source].knows_of_retirement
        assert (await self.nodes[target].exchange(copy)).problems == ()

    def copy(self, path, into, renaming):
        destination = into / renaming.format(directory=path.parent.name, name=path.name)
        destination.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, destination)

    async def back_up(self, name=None):
        name = name or self.choose_honest()
        await self.stacks[name].aclose()
        path, ignore = self.directory / f"backup-{next(self.numbers)}", shutil.ignore_patterns(*DERIVED_FILES)
        self.backups[name] = (
            shutil.copytree(self.directory / name, path, ignore=ignore),
            deepcopy(self.model.members[name]),
        )
        await self.open(name)

    async def restore(self):
        """Return to a backup that reached the derived files only now."""
        name = self.choose_honest()
        (backup, knowledge), live = self.backups[name], self.directory / name
        await self.stacks[name].aclose()
        lost = live.rename(self.directory / f"lost-{next(self.numbers)}")
        shutil.copytree(backup, live)
        for pattern in DERIVED_FILES:
            for path in lost.glob(pattern):
                (shutil.copytree if path.is_dir() else shutil.copy)(path, live / path.name)
        shutil.rmtree(self.directory / f"from-{name}", ignore_errors=True)
        self.model.members[name] = deepcopy(knowledge)
        await self.open(name)

    async def revoke(self):
        name, written = self.random.choice(HONEST), [entry for entry in self.model.entries if entry.author == STOLEN]
        kept = written[: self.random.randint(0, len(written))]
        await self.mesh.authority.revoke(STOLEN, self.nodes[name], keep=kept)
        self.model.members[name].revocation = len(self.model.cutoffs)
        self.model.cutoffs.append({entry.log_id: entry.seq for entry in kept})

    async def accept(self):
        name = self.random.choice(HONEST)
        member = self.model.members[name]
        if not 0 < member.revocation == len(self.model.cutoffs) - 1:
            with pytest.raises(LocalError, match=r"not revoked|Sync it first"):
                await self.mesh.authority.accept_entries(STOLEN, self.nodes[name])
            return
        excluded = self.model.excluded(name)
        assert await self.mesh.authority.accept_entries(STOLEN, self.nodes[name]) == len(excluded)
        if excluded:
            accepted = {entry.log_id: member.height(entry.log_id) for entry in excluded}
            self.model.cutoffs.append(self.model.cutoffs[-1] | accepted)
            member.revocation += 1

    def join(self, name):
        authority = self.mesh.authority
        stick = self.directory / "stick"
        stick.mkdir(exist_ok=True)
        authority.approve(stick, request_join(self.directory / name, name, stick))
        accept_approval(self.directory / name, stick, authority.fingerprint)

    async def join_or_retire(self):
        if VISITOR in self.nodes:
            name = self.choose_honest()
            await self.mesh.authority.retire(VISITOR, self.nodes[name])
            self.model.members[name].knows_of_retirement = True
        else:
            self.join(VISITOR)
            self.model.members[VISITOR] = Knowledge(revocation=len(self.model.cutoffs) - 1)
            await self.back_up(VISITOR)

    async def restart(self, alter_cache=lambda path: None):
        name = self.random.choice(list(self.nodes))
        before = self.documents[name]
        await self.stacks[name].aclose()
        if (cache := snapshot.path_of(self.directory / name, "notes")).exists():
            self.old_caches.append(cache.read_bytes())
            alter_cache(cache)
        else:
            assert not before, "closing saved no cache"
        await self.open(name)
        after = self.documents[name]
        assert (dict(after), after.version, after.history()) == (dict(before), before.version, before.history())

    async def restart_with_bad_cache(self):
        def lose(path):
            shutil.rmtree(path.parent)

        def truncate(path):
            path.write_bytes(path.read_bytes()[: self.random.randrange(path.stat().st_size)])

        def flip_a_bit(path):
            data = bytearray(path.read_bytes())
            data[self.random.randrange(len(data))] ^= 1
            path.write_bytes(data)

        def use_an_old_or_foreign_one(path):
            path.write_bytes(self.random.choice(self.old_caches))

        await self.restart(self.random.choice([lose, truncate, flip_a_bit, use_an_old_or_foreign_one]))

    async def forward(self):
        refusals = 0

        async def send(batch):
            nonlocal refusals
            refusals = refusals + 1 if len(batch) > RECEIVER_EVENTS_MAX else 0
            if refusals > REFUSALS_MAX:
                pytest.fail("the forwarder is stuck")
            if refusals:
                raise OSError("too large")
            for event in batch:
                if isinstance(event, Entry):
                    self.received.add(event)
                else:
                    self.received = {entry for entry in self.received if not event.covers(entry)}

        await self.nodes[FORWARDER].forward("server", send, follow=False)
        assert self.received >= self.model.trusted(FORWARDER)

    def check(self):
        for name, items in self.maps.items():
            expected = {key: self.model.versions(name, key) for key in KEYS}
            assert {key: {version.value for version in items.versions(key)} for key in KEYS} == expected
            assert items.conflicts() == [key for key in KEYS if len(expected[key]) > 1]
            self.check_document(name)
            status = self.nodes[name].status()
            assert status.retired == self.is_retired(name)
            assert status.untrusted.get(STOLEN, 0) == len(self.model.excluded(name))
            gaps = status.gaps
            assert {gap.log_id for gap in gaps} >= self.model.logs_with_holes(name)
            assert not {(gap.log_id, gap.from_seq) for gap in gaps} & self.model.members[name].positions

    def check_document(self, name):
        document = self.documents[name]
        edits = self.model.edits
        shown = set(numbers_in(document))
        trusted = self.model.edits_in(self.model.trusted(name))
        readable = self.model.edits_in(self.model.readable(name))
        assert shown >= {number for number in trusted if edits[number].seen <= readable}, "an edit has vanished"
        assert shown <= trusted.union(*(edits[number].seen for number in trusted)), "an untrusted edit is shown"
        assert numbers_in(document) == sorted(map(int, str(document.get("text", "")).split())) == sorted(shown)
        assert sorted(document.get("tasks", [])) == sorted(shown - {edits[number].finished for number in shown})
        assert len(document.to_review()) == len(shown - trusted)
        assert len(document.waiting()) == len(trusted - shown)
        listed = {edit.entry for edit in document.history()}
        assert all(edits[number].entries <= listed for number in shown)
        assert not document.rejected()
        leads = {number for number in shown if edits[number].leads}
        leads = leads.difference(*(edits[number].seen for number in leads))
        conflicts = document.conflicts()
        found = [document.get("shift", {}).get("lead"), *conflicts.pop(("shift", "lead"), [])]
        assert sorted(found) == (sorted(leads) or [None]), "a default hides a lead, or is a conflict"
        assert not conflicts

    async def converge(self):
        others = [name for name in self.nodes if name != FORWARDER]
        for name in others:
            await self.carry(name, FORWARDER, share=1)
        others.remove(STOLEN)
        for name in others:
            await self.carry(FORWARDER, name, share=1)
            assert self.maps[name] == self.maps[FORWARDER]
            assert self.documents[name] == self.documents[FORWARDER]
            assert all(self.model.readable(name) >= self.model.readable(other) for other in self.nodes)
        self.check()

    async def check_newcomer(self):
        """A member that joins last, and syncs by link, sees the same as those that saw it all happen."""
        self.join("e")
        async with self.mesh.open("e") as newcomer:
            await newcomer.sync((HOST, self.nodes[FORWARDER].port))
            assert await newcomer.map("m") == await self.nodes[FORWARDER].map("m")
            assert await newcomer.document("notes") == await self.nodes[FORWARDER].document("notes")

    async def play(self):
        for name in HONEST + STOLEN:
            await self.open(name)
        for name in HONEST:
            await self.back_up(name)
        weights = {
            self.write: 10,
            self.edit: 10,
            self.edit_old_version: 6,
            self.restart_with_bad_cache: 4,
            self.carry: 14,
            self.join_or_retire: 2,
            self.accept: 2,
            self.restart: 2,
            self.forward: 3,
            self.restore: 2,
            self.revoke: 2,
            self.back_up: 1,
        }
        for step in self.random.choices(list(weights), list(weights.values()), k=STEPS):
            await step()
            self.check()
        if VISITOR in self.nodes:
            await self.edit(VISITOR)  # Either late work, or a write that must be refused.
        await self.converge()
        await self.forward()
        # The receiver keeps what a restore has lost everywhere, and the forwarder says so.
        surplus, member = self.received - self.model.trusted(FORWARDER), self.model.members[FORWARDER]
        assert all(entry.author != STOLEN and entry.seq > member.height(entry.log_id) for entry in surplus)
        assert bool(surplus) == ("forwarded to server" in self.nodes[FORWARDER].status().errors)
        await self.check_newcomer()


@pytest.mark.parametrize("seed", seed_sweep(range(200), quick=0, in_ci=4))
def test_maps_gaps_and_the_receiver_match_the_model(seed, tmp_path, monkeypatch):
    monkeypatch.setattr(folder, "_SMALL_FILE_BYTES", 0)  # Each export adds a file, which a copy can omit.
    monkeypatch.setattr(snapshot, "_UNCACHED_CHANGES_MAX", 0)
    monkeypatch.setattr(forwarding, "_RETRY_S", 0)

    async def play():
        world = World(tmp_path, Random(seed))
        async with AsyncExitStack() as stack, asyncio.timeout(DEADLINE_S):
            for nodes in world.stacks.values():
                stack.push_async_callback(nodes.aclose)
            await world.play()

    asyncio.run(play())
