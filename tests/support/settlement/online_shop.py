"""An event with a settlement service, and an online shop that uses its API."""

import http.client
import json
from contextlib import closing
from pathlib import Path
from typing import Any, Final

import trio

from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.settlement import SettlementClient, parse_upstream
from mesh.core.chain import encode_batch
from mesh.core.kinds import Kind, Lane
from mesh.payments.running.device import open_device
from mesh.shell.identity.keys import load_identity
from tests.support.deadline import DEADLINE_S
from tests.support.devices.stored_logs import inspect_directory
from tests.support.network.openapi import check_shop
from tests.support.processes.commands import CATALOGUE, SETTLEMENT, STOCK
from tests.support.processes.deployment import create_office, enrol, publish_list, start_settlement
from tests.support.processes.programs import Program, run_ok
from tests.support.register.stock import cash_sale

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
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE_S)) as connection:
            headers = {"Authorization": f"Bearer {secret or self.secret}"}
            request = (method, f"/v1/orders/{order}", body, headers)
            connection.request(*request)
            response = connection.getresponse()
            data = response.read()
        check_shop(*request, response, data)
        return response.status, json.loads(data)

    def take(self, order: str, beers: int) -> tuple[int, Any]:
        return self.ask("PUT", order, json.dumps({"bar": "Bar A", "product": "Beer", "number": beers}))
