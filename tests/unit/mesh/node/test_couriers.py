"""Phones carry entries between members that have no link."""

import asyncio
import json
import re
import socket
from contextlib import asynccontextmanager
from random import Random
from urllib.parse import urlsplit

import pytest
import trio

from mesh.courier import capacity, load
from mesh.errors import LocalError
from mesh.node import APPLICATION_KINDS, Authority, Entry, Revocation, open_node
from tests.support.browser.layout import wrong
from tests.support.couriers.browser import open_phone
from tests.support.couriers.site import Phone, Place
from tests.support.library import HOST, forge
from tests.support.library_mesh import carry
from tests.support.network.http_clients import ask
from tests.support.wording import Courier

KIND = APPLICATION_KINDS[0]
LONG_NAME = "<b>Weather station</b> on the ridge"


@pytest.fixture
def authority(tmp_path):
    authority = Authority.create(tmp_path / "authority", "survey")
    for directory, name in {"a": "camp", "b": "hut", "c": LONG_NAME}.items():
        authority.enrol(tmp_path / directory, name)
    return authority


@pytest.fixture
def serving(authority, tmp_path):
    @asynccontextmanager
    async def serve(directory):
        async with open_node(tmp_path / directory, host=HOST) as node:
            node.url = await node.serve_couriers(host=HOST, port=0)
            node.place = Place(urlsplit(node.url).port)
            yield node

    return serve


@pytest.fixture
def browser(require_program, tmp_path):
    with open_phone(require_program("chromium"), tmp_path / "profile") as phone:
        yield phone


async def bodies(node, author):
    return [event.body async for event in node.read() if isinstance(event, Entry) and event.author == author]


async def write_runs(serving, directory, count):
    written = [b"run %d" % run for run in range(count)]
    for body in written:
        async with serving(directory) as node:
            await node.append(KIND, body)
    return written


def limit_chunks(monkeypatch, count):
    monkeypatch.setattr(capacity, "PARCELS_PER_PHONE_MAX", count)
    monkeypatch.setattr(load, "PARCELS_PER_PHONE_MAX", count + 1)  # A load stays below its limit.


async def visit(browser, *nodes):
    headlines = []
    for node in nodes:
        headlines.append(await trio.to_thread.run_sync(browser.visit, node.url))
        assert not wrong(browser.page, ".rows, #remark, #help, #place")
    return headlines


@pytest.mark.full
async def test_browser_carries_both_ways_until_every_member_has_everything(authority, serving, browser):
    async with serving("a") as a, serving("b") as b, serving("c") as c:
        await a.append_many(KIND, [b"a"] * 300)
        await b.append_many(KIND, [b"b"] * 2)
        assert await visit(browser, a, b) == ["Ready to carry", f"{Courier.GO_TO} camp"]
        assert re.search(r"camp\t.*\t2$", browser.text("#members"))
        assert await visit(browser, c, a) == [f"{Courier.GO_TO} camp", "Delivered"]
        for node in (a, b, c):
            assert (await bodies(node, "camp"), await bodies(node, "hut")) == ([b"a"] * 300, [b"b"] * 2)

        browser.page.run("summaries.forEach((one) => { one.taken -= 100 * 86400e3 })")
        await a.append(KIND, b"months later")
        assert (await visit(browser, a, b))[-1] == f"{Courier.GO_TO} {LONG_NAME}"

        await authority.revoke(LONG_NAME, a)
        await a.append(KIND, b"secret")
        assert (await visit(browser, a, c, b))[::2] == [f"{Courier.GO_TO} hut", "Delivered"]
        assert b"secret" in await bodies(b, "camp") and b"secret" not in await bodies(c, "camp")
        assert "revoked" in c.status().errors["phones"]


@pytest.mark.full
async def test_browser_with_little_room_uploads_oldest_first_and_returns_for_the_rest(serving, browser, monkeypatch):
    written = await write_runs(serving, "a", 10)
    limit_chunks(monkeypatch, 8)
    async with serving("a") as a, serving("b") as b, trio.open_nursery() as nursery:

        async def follow():
            events = b.follow()
            assert [(await anext(events)).body for _ in written] == written

        nursery.start_soon(follow)
        assert await visit(browser, a, b) == ["Ready to carry", f"{Courier.GO_TO} camp"]
        browser.page.run("IDBObjectStore.prototype.put = () => { throw new DOMException('', 'QuotaExceededError') }")
        assert await visit(browser, a) == [f"{Courier.GO_TO} hut"]
        assert "This phone is full" in browser.text("#remark")
        assert await visit(browser, b) == ["Delivered"]


async def test_full_phone_drops_nothing_undelivered_and_leaves_no_hole(authority, serving, monkeypatch):
    written, _ = [await write_runs(serving, directory, 8) for directory in "ab"]
    limit_chunks(monkeypatch, 6)
    async with serving("a") as a, serving("b") as b:
        await authority.revoke(LONG_NAME, b)
        phone, counts = Phone(), []
        for node, author in [(a, "hut"), (b, "camp")] * 4:
            plan = await phone.exchange(node.place)
            assert not set(plan["want"]) & set(plan["drop"])
            await phone.visit(node.place)
            received = await bodies(node, author)
            assert received == written[: len(received)] and len(phone.parcels) <= 6
            counts.append(len(received))
        assert 0 < counts[1] < 8 and counts[-2:] == [8, 8]


@pytest.mark.parametrize("has_fork_proof", [False, True])
async def test_revocation_overtakes_a_backlog(authority, serving, tmp_path, has_fork_proof):
    async with serving("a") as a, serving("b") as b, serving("c") as c:
        entry = await c.append(KIND, b"original")
        await Phone().visit(c.place, a.place)
        if has_fork_proof:
            await forge(a, tmp_path / "c", entry, b"forged")
        await a.append_many(KIND, [Random(number).randbytes(260) for number in range(500)])
        await authority.revoke(LONG_NAME, a)
        phone = Phone(budget=100_000)
        await phone.visit(a.place)
        assert phone.downloaded[0]["urgent"]
        await phone.visit(b.place)
        assert any([isinstance(event, Revocation) async for event in b.read()])
        assert 0 < len(await bodies(b, "camp")) < 500


@pytest.mark.parametrize("language", ["de", "fr"])
async def test_page_has_no_payment_words(serving, language):
    async with serving("a") as a:
        _, script = await ask(
            a.place.port,
            "GET",
            "/",
            {"host": HOST, "accept-language": language, "connection": "close"},
            b"",
        )
    texts = dict(json.loads(re.search(rb"TRANSLATIONS = new Map\((.*)\)", script)[1]))
    words = r"(?i)\b(sale|money|bars?\b|gate|wristband|venue|office|tapmesh|verk[aä]uf|geld|vente|argent|passerelle)"
    assert "Member" in texts and not re.findall(words, str(texts))


async def test_bad_address_is_reported_and_the_node_carries_on(serving):
    async with serving("a") as a:
        for host, port in ((HOST, 70_000), (HOST, "80"), ("", 0), (None, 0)):
            with pytest.raises(ValueError, match="is not an IP address"):
                await a.serve_couriers(host=host, port=port)
        with pytest.raises(LocalError, match=r"cannot serve couriers at .* in use"):
            await a.serve_couriers(host=HOST, port=a.place.port)
        assert (await a.place.here())["place"] == "camp"


def test_page_is_served_under_asyncio_until_the_node_closes(serving):
    async def main():
        async with serving("a") as a:
            assert (await asyncio.to_thread(trio.run, a.place.here))["place"] == "camp"
        socket.create_server((HOST, a.place.port)).close()

    asyncio.run(main())


async def test_refused_untrusted_entries_are_not_awaited_until_a_revocation_keeps_them(authority, serving, browser):
    async with serving("a") as a, serving("b") as b, serving("c") as c:
        entries = await c.append_many(KIND, [bytes(30_000)] * 60)
        await carry(c, a)
        for kept in ([], entries):
            await authority.revoke(LONG_NAME, a, keep=kept)
            assert (await visit(browser, a, b))[-1] == "Delivered"
            assert len(await bodies(b, LONG_NAME)) == len(kept)
