"""Any number of members can share a hub, and they can have any valid name."""

import heapq
import random
from contextlib import AsyncExitStack
from itertools import count

import pytest
import trio

from mesh.limits import DIAL_S_MAX
from mesh.node import Authority, open_node
from mesh.replication import overlay_events as events
from mesh.replication.close_reasons import Cause
from mesh.replication.overlay_polling import PollingOverlay
from tests.support.deadline import DEADLINE_S
from tests.support.library import HOST


@pytest.mark.full
@pytest.mark.parametrize(("members", "dead", "is_busy"), [(240, 0, False), (200, 0, True), (100, 90, False)])
def test_hub_that_dials_its_members_reaches_the_last_in_its_list(members, dead, is_busy):
    names, numbers, now = tuple(map(str, range(members))), count(), 0.0
    hub = PollingOverlay("hub", "mesh", random.Random(1).uniform, now, static_peers=names, discovers=False)
    waiting, queue = set(names[dead:]), []

    def schedule(delay_s, event):
        heapq.heappush(queue, (now + delay_s, next(numbers), event))

    while waiting and now < 300:
        due = max(now, hub.deadline())
        now, _, event = heapq.heappop(queue) if queue and queue[0][0] <= due else (due, 0, events.Tick())
        for effect in hub.handle(event, now):
            match effect:
                case events.Dial(name) if int(name) < dead:
                    schedule(DIAL_S_MAX, events.DialFailed(name, None))
                case events.Dial(name):
                    waiting.discard(name)
                    schedule(0.1, events.LinkOpened(link := next(numbers), f"node {name}", False, name))
                    schedule(0.1, events.LinkReady(link, "mesh"))
                    if not is_busy:
                        schedule(0.1, events.LinkInSync(link))
                case events.Drop(link, reason):
                    schedule(0.1, events.LinkClosed(link, False, reason == Cause.TAKE_TURNS))
    assert not waiting


@pytest.mark.full
async def test_members_with_unusual_names_discover_each_other(tmp_path):
    names = ["é" * 32, "x" * 64, "..", "*.a.local.", "倉庫 🚚", 'CN=a,O="b"+\\/%s{0}']
    authority, nodes = Authority.create(tmp_path / "authority", names[0]), []
    async with AsyncExitStack() as stack:
        for number, name in enumerate(names):
            authority.enrol(tmp_path / str(number), name)
            nodes.append(await stack.enter_async_context(open_node(tmp_path / str(number), host=HOST, discover=True)))
            await nodes[-1].append(1000, b"")
        with trio.fail_after(DEADLINE_S):
            for entries in (node.follow() for node in nodes):
                assert {(await anext(entries)).author for _ in names} == set(names)


@pytest.mark.full
async def test_consumer_that_is_behind_still_hears_the_member_that_writes_most_often(tmp_path):
    authority = Authority.create(tmp_path / "authority", "Test")
    for name in ("hub", "a", "b"):
        authority.enrol(tmp_path / name, name)
    async with (
        open_node(tmp_path / "hub", host=HOST) as hub,
        open_node(tmp_path / "a", host=HOST, peers=[(HOST, hub.port)]) as a,
        open_node(tmp_path / "b", host=HOST, peers=[(HOST, hub.port)]) as b,
    ):
        prompt, slow, authors = hub.follow(), hub.follow(), set()
        with trio.fail_after(DEADLINE_S):
            for _ in range(6):
                for writer in (a, b, hub):
                    assert await writer.append(1000, b"") == await anext(prompt)
                authors.add((await anext(slow)).author)
        assert authors == {"hub", "a", "b"}
