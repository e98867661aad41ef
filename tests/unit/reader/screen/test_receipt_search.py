"""Finding a receipt by its number on the touch screen, with a real register behind the page server."""

import json
from contextlib import asynccontextmanager

import pytest
import trio

from mesh.core.kinds import Role
from mesh.limits import SCREEN_REQUEST_S_MAX
from reader.payments.abilities import Abilities
from reader.screen.page_info import RECEIPTS_SHOWN, PageInfo
from reader.screen.page_protocol import KEY_HEADER
from reader.screen.page_server import PageServer, open_loopback_endpoint
from tests.support.network.http_clients import ask
from tests.support.register.receipts import bar

__all__ = ["bar"]


@asynccontextmanager
async def page_of(bar):
    """Yield a function that makes the page's requests."""
    async with bar.running(), trio.open_nursery() as nursery:
        info = PageInfo(bar.device, bar.register, lambda: Abilities(frozenset({Role.READER})))
        endpoint = await open_loopback_endpoint(bar.directory, 0)
        nursery.start_soon(PageServer(None, None, endpoint, info).run)

        async def get(path, key=endpoint.key):
            headers = {"Host": f"127.0.0.1:{endpoint.port}", KEY_HEADER: key}
            status, body = await ask(endpoint.port, "GET", path, headers)
            return json.loads(body) if status == 200 else status

        yield get
        nursery.cancel_scope.cancel()


async def test_sale_that_has_left_the_list_is_found_after_a_restart_and_can_be_refunded(bar):
    async with bar.running():
        for number in range(1, RECEIPTS_SHOWN + 6):
            await bar.sell(number)
    async with page_of(bar) as get:
        assert 2 not in [sale["number"] for sale in (await get("/receipts"))]
        sale = (await get("/receipts?number=2"))["sale"]
        assert (sale["receipt_id"], sale["total_minor"]) == ("2", 650)
        assert await bar.register.execute(f"back {sale['receipt_id']}") is not None
        assert (await get("/receipts?number=2", key="wrong")) == 403


@pytest.mark.parametrize(
    ("number", "problem"),
    [
        ("2", "Receipt 2 was not found at this register."),
        ("0", "Receipt 0 was not found at this register."),
        ("x", "Receipt x was not found at this register."),
        ("2-1", "Receipt 2-1 is from another register"),
    ],
)
async def test_unknown_number_finds_no_other_sale(bar, number, problem):
    async with page_of(bar) as get:
        await bar.sell(1)
        assert (await get(f"/receipts?number={number}"))["problem"].startswith(problem)


async def test_search_may_outlast_the_limit_for_other_requests(bar, monkeypatch):
    search, left_s = PageInfo.find_receipt, []

    async def find_receipt(info, receipt_id):
        left_s.append(trio.current_effective_deadline() - trio.current_time())
        return await search(info, receipt_id)

    monkeypatch.setattr(PageInfo, "find_receipt", find_receipt)
    async with page_of(bar) as get:
        await get("/receipts?number=1")
    assert left_s[0] > SCREEN_REQUEST_S_MAX
