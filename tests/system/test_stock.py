"""Stock from delivery to overselling, with real commands, the settlement service and an online shop."""

from __future__ import annotations

import http.client
import json
from contextlib import closing
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

import pytest
import trio

from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.settlement import SettlementClient, parse_upstream
from mesh.core.chain import encode_batch
from mesh.core.kinds import Kind, Lane
from mesh.shell.devices.device import open_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.read_only import inspect_directory
from tests.openapi import check_shop
from tests.programs import PATIENCE_S, Program, run_ok
from tests.stocked import cash_sale
from tests.system.commands import CATALOGUE, SETTLEMENT, STOCK
from tests.system.deployment import create_office, enrol, publish_list, start_settlement

PRICES: Final = "product;price\nBeer;6,50\nFries;4\nBeer 50 cl;7\n"
DELIVERY: Final = "Bar;Product;Number\nbar a;beer;3\nBar A;Fries;10\n"


class Event:
    """An office, a bar, and a settlement service on disk."""

    def __init__(self, directory: Path, delivery: str = DELIVERY) -> None:
        self.directory, self.office = directory, directory / "event"
        (directory / "stock.csv").write_text(delivery, encoding="utf-8")
        publish_list(create_office(self.office), CATALOGUE, PRICES)

    def deliver(self, *options: str) -> str:
        return run_ok(STOCK, "deliver", self.directory / "stock.csv", "--venue", self.office, *options)

    def enrol_all(self) -> None:
        for name, role in (("Bar A", "reader"), ("gate", "gateway"), ("settlement", "settlement")):
            enrol(self.office, name, role)

    def service(self) -> Program:
        return start_settlement(self.directory / "settlement", "--shop", "0")

    def stock(self) -> Any:
        return json.loads(run_ok(SETTLEMENT, "stock", "--dir", self.directory / "settlement", "--json"))["stock"]

    def forward(self, address: str, directory: Path) -> None:
        """Upload a device's logs, as a gateway would."""
        stores = inspect_directory(directory)
        batches = [
            OfferedBatch(batch.log_id, len(batch.ids), encode_batch(batch.entries))
            for log in stores.logs()
            for batch in stores.batches(log)
        ]

        async def post() -> None:
            client = SettlementClient(load_identity(self.directory / "gate"), parse_upstream(address))
            answer = await client.post_runs(batches)
            assert {outcome.code for outcome in answer.outcomes} == {BatchStatus.ACCEPTED}
            await client.close()

        trio.run(post)

    def sell(self, number: int, beers: int) -> None:
        """Record an offline sale at Bar A."""

        async def sign() -> None:
            async with open_device(self.directory / "bar-a") as device:
                await device.append(Lane.MONEY, Kind.SALE, cash_sale("Bar A", number, {1: beers}).encode())

        trio.run(sign)


class Shop:
    """An online shop on the service's machine. Every exchange must match the OpenAPI description."""

    def __init__(self, opened: dict[str, Any]) -> None:
        self.port = opened["port"]
        self.secret = Path(opened["secret"]).read_text(encoding="utf-8").strip()

    def ask(self, method: str, order: str, body: str = "", secret: str = "") -> tuple[int, Any]:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)) as connection:
            headers = {"Authorization": f"Bearer {secret or self.secret}"}
            request = (method, f"/v1/orders/{order}", body, headers)
            connection.request(*request)
            response = connection.getresponse()
            data = response.read()
        check_shop(*request, response, data)
        return response.status, json.loads(data)

    def take(self, order: str, beers: int) -> tuple[int, Any]:
        return self.ask("PUT", order, json.dumps({"bar": "Bar A", "product": "Beer", "number": beers}))


@pytest.mark.full
def test_repeated_delivery_is_recorded_only_with_the_again_flag(tmp_path: Path) -> None:
    event = Event(tmp_path)
    assert "Recorded 2 lines, for bar a." in event.deliver()
    assert "each gets the deliveries when it joins" in event.deliver("--again")
    enrol(event.office, "Bar A", "reader")
    assert "recorded before" in event.deliver()
    shown = run_ok(STOCK, "show", "--venue", event.office).split()
    assert shown == ["Bar", "A", "Beer", "6", "Bar", "A", "Fries", "20"]


@pytest.mark.proves("S3.9", "S3.17")
@pytest.mark.full
def test_overselling_is_reported_with_the_online_order(tmp_path: Path) -> None:
    event = Event(tmp_path)
    event.deliver()
    event.enrol_all()
    with event.service() as service:
        shop, address = Shop(service.until("shop")), service.until("ready")["address"]
        event.forward(address, event.office / "manager")
        event.sell(1, beers=2)
        event.forward(address, tmp_path / "bar-a")
        event.sell(2, beers=1)
        taken = shop.take("web-7", 1)
        assert taken == (
            HTTPStatus.OK,
            {"order": "web-7", "taken": True, "bar": "Bar A", "product": "Beer", "number": 1, "left": 0},
        )
        refused = shop.take("web-8", 1)
        assert (refused[0], refused[1]["taken"], refused[1]["left"]) == (HTTPStatus.CONFLICT, False, 0)
        service.kill()
    with event.service() as service:
        shop, address = Shop(service.until("shop")), service.until("ready")["address"]
        event.forward(address, tmp_path / "bar-a")
        assert (shop.take("web-7", 1), shop.take("web-8", 1)) == (taken, refused), "the same answers as before"
        beer, _ = event.stock()
        assert (beer["left"], beer["oversold"], beer["oversold_by"]) == (0, 1, [{"order": "web-7", "number": 1}])
        assert shop.ask("DELETE", "web-7") == (HTTPStatus.OK, {"order": "web-7", "taken": False})
        assert shop.take("web-7", 1)[0] == HTTPStatus.GONE
    beer, fries = event.stock()
    assert (beer["sold"], beer["left"], beer["oversold"], fries["left"]) == (3, 0, 0, 10)
    files = [tmp_path / "stock-left.csv", tmp_path / "sales.csv"]
    run_ok(SETTLEMENT, "stock", "--dir", tmp_path / "settlement", "--csv", files[0], "--sales", files[1])
    assert files[0].read_text("utf-8-sig").splitlines()[1] == "Bar A,Beer,3,3,0,0,0,,waiting for Bar A"
    assert files[1].read_text("utf-8-sig").splitlines()[1:] == [
        "Bar A,Beer,1,,2,0,waiting for Bar A",
        "Bar A,Beer,2,,1,0,waiting for Bar A",
    ]
