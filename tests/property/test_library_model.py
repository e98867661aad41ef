"""Nodes under asyncio match a plain model, through concurrent writes, partial folders, restores and revocations.

The model knows only which entries each member has been given, and what each writer read before it wrote.
"""

import asyncio
import json
import shutil
from contextlib import AsyncExitStack
from copy import deepcopy
from dataclasses import dataclass, field
from itertools import count
from random import Random

import pytest

from mesh.node import Entry, folder, forwarding
from tests.support.deadline import DEADLINE_S
from tests.support.library_mesh import Mesh
from tests.support.tiers import seed_sweep

HONEST, STOLEN, FORWARDER, KEYS = "ab", "c", "a", "xy"
STEPS, RECEIVER_EVENTS_MAX, REFUSALS_MAX = 30, 3, 20
DERIVED_FILES = ("maps.db*", "forward-*")
RENAMINGS = ("{directory}/{name}", "{directory} (1)/{name}", "old/{directory}/Copy of {name}")


@dataclass
class Knowledge:
    """What one member stores: positions in logs, and the number of the newest revocation, from 1."""

    positions: set = field(default_factory=set)
    revocation: int = 0

    def height(self, log_id):
        return next(seq for seq in count() if (log_id, seq + 1) not in self.positions)


class Model:
    def __init__(self):
        self.members = {name: Knowledge() for name in HONEST + STOLEN}
        self.writes = {}  # Entry -> its key, its value, and the values that its caller had read.
        self.cutoffs = [None]  # By revocation: the last kept seq of each log.

    def is_revoked(self, name, entry):
        return entry.author == STOLEN and self.members[name].revocation > 0

    def trusted(self, name):
        member = self.members[name]

        def is_trusted(entry):
            cutoff = self.cutoffs[member.revocation].get(entry.log_id, 0) if self.is_revoked(name, entry) else entry.seq
            return entry.seq <= cutoff <= member.height(entry.log_id)

        return set(filter(is_trusted, self.writes))

    def versions(self, name, key):
        writes = [self.writes[entry] for entry in self.trusted(name) if self.writes[entry][0] == key]
        return {value for _, value, _ in writes}.difference(*(read for *_, read in writes))

    def logs_with_holes(self, name):
        member = self.members[name]
        stored = (entry for entry in self.writes if (entry.log_id, entry.seq) in member.positions)
        return {one.log_id for one in stored if one.seq > member.height(one.log_id) and not self.is_revoked(name, one)}


class World:
    def __init__(self, directory, random):
        self.mesh, self.directory, self.random, self.model = Mesh(directory), directory, random, Model()
        self.stacks = {name: AsyncExitStack() for name in self.model.members}
        self.nodes, self.maps, self.backups, self.received, self.numbers = {}, {}, {}, set(), count()

    async def open(self, name):
        self.nodes[name] = await self.stacks[name].enter_async_context(self.mesh.open(name))
        self.maps[name] = await self.nodes[name].map("m")

    async def write(self, name=None):
        name = name or self.random.choice(HONEST + STOLEN)
        items, calls, latest = self.maps[name], {}, {}

        async def request(key, value):
            read = {version.value for version in items.versions(key)}
            assert key not in latest or read == {latest[key]}, "a read missed a pending write"
            calls[value], latest[key] = (key, value, read), value
            await items.set(key, value)

        keys = self.random.choices(KEYS, k=self.random.randint(1, 4))
        await asyncio.gather(*(request(key, next(self.numbers)) for key in keys))
        async for event in self.nodes[name].read():
            if isinstance(event, Entry) and (value := json.loads(event.body)["value"]) in calls:
                self.model.writes[event] = calls.pop(value)
                self.model.members[name].positions.add((event.log_id, event.seq))
        assert not calls, "an acknowledged write is in no log"
        await self.nodes[name].exchange(self.directory / f"from-{name}")

    async def carry(self, source=None, target=None, share=0.6):
        """Copy a share of the files with entries, some under other names. Revocations always arrive."""
        target = target or self.random.choice(HONEST if self.model.cutoffs[1:] else HONEST + STOLEN)
        source = source or self.random.choice([name for name in self.nodes if name != target])
        original, copy = self.directory / f"from-{source}", self.directory / f"copy-{next(self.numbers)}"
        await self.nodes[source].exchange(original)
        member, order = self.model.members[target], {entry.log_id: None for entry in self.model.writes}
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
        assert (await self.nodes[target].exchange(copy)).problems == ()

    def copy(self, path, into, renaming):
        destination = into / renaming.format(directory=path.parent.name, name=path.name)
        destination.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, destination)

    async def back_up(self, name=None):
        name = name or self.random.choice(HONEST)
        await self.stacks[name].aclose()
        path, ignore = self.directory / f"backup-{next(self.numbers)}", shutil.ignore_patterns(*DERIVED_FILES)
        self.backups[name] = (
            shutil.copytree(self.directory / name, path, ignore=ignore),
            deepcopy(self.model.members[name]),
        )
        await self.open(name)

    async def restore(self):
        """Return to a backup that reached the derived files only now."""
        name = self.random.choice(HONEST)
        (backup, knowledge), live = self.backups[name], self.directory / name
        await self.stacks[name].aclose()
        lost = live.rename(self.directory / f"lost-{next(self.numbers)}")
        shutil.copytree(backup, live)
        for pattern in DERIVED_FILES:
            for path in lost.glob(pattern):
                shutil.copy(path, live)
        shutil.rmtree(self.directory / f"from-{name}", ignore_errors=True)
        self.model.members[name] = deepcopy(knowledge)
        await self.open(name)

    async def revoke(self):
        name, written = self.random.choice(HONEST), [entry for entry in self.model.writes if entry.author == STOLEN]
        kept = written[: self.random.randint(0, len(written))]
        await self.mesh.authority.revoke(STOLEN, self.nodes[name], keep=kept)
        self.model.members[name].revocation = len(self.model.cutoffs)
        self.model.cutoffs.append({entry.log_id: entry.seq for entry in kept})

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
            gaps = self.nodes[name].status().gaps
            assert {gap.log_id for gap in gaps} >= self.model.logs_with_holes(name)
            assert not {(gap.log_id, gap.from_seq) for gap in gaps} & self.model.members[name].positions

    async def play(self):
        for name in self.stacks:
            await self.open(name)
        for name in HONEST:
            await self.back_up(name)
        weights = {self.write: 10, self.carry: 8, self.forward: 3, self.restore: 2, self.revoke: 2, self.back_up: 1}
        for step in self.random.choices(list(weights), list(weights.values()), k=STEPS):
            await step()
            self.check()
        for source, target in ("ca", "ba", "ab"):
            await self.carry(source, target, share=1)
        self.check()
        assert self.maps["a"] == self.maps["b"]
        await self.forward()
        # The receiver keeps what a restore has lost everywhere, and the forwarder says so.
        surplus, member = self.received - self.model.trusted(FORWARDER), self.model.members[FORWARDER]
        assert all(entry.author != STOLEN and entry.seq > member.height(entry.log_id) for entry in surplus)
        assert bool(surplus) == ("forwarded to server" in self.nodes[FORWARDER].status().errors)


@pytest.mark.parametrize("seed", seed_sweep(range(200), quick=0, in_ci=4))
def test_maps_gaps_and_the_receiver_match_the_model(seed, tmp_path, monkeypatch):
    monkeypatch.setattr(folder, "_SMALL_FILE_BYTES", 0)  # Each export adds a file, which a copy can omit.
    monkeypatch.setattr(forwarding, "_RETRY_S", 0)

    async def play():
        world = World(tmp_path, Random(seed))
        async with AsyncExitStack() as stack, asyncio.timeout(DEADLINE_S):
            for nodes in world.stacks.values():
                stack.push_async_callback(nodes.aclose)
            await world.play()

    asyncio.run(play())
