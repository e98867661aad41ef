"""The cluster in deploy/ keeps every confirmed write through network partitions, and after they heal.

Each machine is a network namespace. `pytest -s` prints how long writes paused, for docs/design/performance.md.
"""

import json
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from itertools import cycle

import pytest
import trio

from gateway.settlement.accounting.rows import LedgerUnavailable, OrderRow
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.audit import audit_ledger
from gateway.settlement.opening import locate_ledger
from gateway.settlement.reports.report import ledger_report
from gateway.upstreams.settlement import SettlementClient, parse_upstream
from mesh.errors import PeerError
from tests.support.deadline import DEADLINE_S
from tests.support.processes.commands import SETTLEMENT
from tests.support.processes.deployment import enrol, stop, use_database
from tests.support.settlement.cluster import HOST, SWITCH, PatroniCluster, poll
from tests.support.settlement.online_shop import Event
from tests.support.settlement.uploader import PRICE_MINOR, Uploader

BEERS = 50_000
PORT = 7451
PAUSE_S = 0.25
REQUEST_S = 5


class Service:
    """A settlement machine, with an online shop that repeats each order until it is confirmed."""

    def __init__(self, stack, host, directory):
        options = ("--dir", directory, "--listen", f"{host.address}:{PORT}", "--shop", "0", "--json")
        self.host, self.program = host, stack.enter_context(host.program(SETTLEMENT, "run", *options))
        self.port = self.program.until("shop")["port"]
        self.secret = (directory / "shop-secret").read_text(encoding="utf-8").strip()
        self.confirmed, self.confirmed_since = [], 0

    @property
    def next_order(self):
        return f"{self.host.name}-{len(self.confirmed)}"

    def place_orders(self, stopping):
        body = json.dumps({"bar": "Bar A", "product": "Beer", "number": 1})
        with self.host.namespace.entered():
            while not stopping.wait(PAUSE_S):
                began = time.monotonic()
                with (
                    suppress(OSError, HTTPException),
                    closing(HTTPConnection(HOST, self.port, timeout=REQUEST_S)) as shop,
                ):
                    shop.request(
                        "PUT", f"/v1/orders/{self.next_order}", body, {"Authorization": f"Bearer {self.secret}"}
                    )
                    if shop.getresponse().status == HTTPStatus.OK:
                        self.confirmed.append(self.next_order)
                        self.confirmed_since = began


class Traffic(ExitStack):
    """Continuous shop orders and uploads. Nothing that was confirmed is sent again, so a loss stays visible."""

    def __init__(self, services, uploader, host):
        super().__init__()
        self.services, self.uploader, self.host = services, uploader, host
        self.stopping, self.acknowledged_since = threading.Event(), 0
        threads = self.enter_context(ThreadPoolExecutor())
        self.callback(self.stopping.set)
        self.tasks = [threads.submit(service.place_orders, self.stopping) for service in services]
        self.tasks.append(threads.submit(trio.run, self._upload))

    async def _upload(self):
        with self.host.namespace.entered():
            for service in cycle(self.services):
                client = SettlementClient(
                    self.uploader.identity, parse_upstream(f"https://{service.host.address}:{PORT}")
                )
                with suppress(PeerError, trio.TooSlowError):
                    while not self.stopping.is_set():
                        began = time.monotonic()
                        with trio.fail_after(REQUEST_S):
                            await self.uploader.step(client)
                        self.acknowledged_since = began
                        await trio.sleep(PAUSE_S)
                await client.close()
                if self.stopping.is_set():
                    return
                await trio.sleep(PAUSE_S)

    def wait_for_writes(self):
        """Wait until an order and an upload that begin from now on are confirmed. Return the seconds taken."""
        began = time.monotonic()

        def has_written():
            for task in self.tasks:
                if task.done():
                    task.result()
            return min(self.acknowledged_since, self.active().confirmed_since) > began

        poll(has_written, 2 * DEADLINE_S)
        return round(time.monotonic() - began, 1)

    def active(self):
        return max(self.services, key=lambda service: service.confirmed_since)


def check_ledger(directory, uploader, services):
    """Return True if the ledger has exactly what was written, or None if the database is unavailable."""
    root = uploader.identity.root
    with suppress(LedgerUnavailable), locate_ledger(directory, root).read_rows() as rows:
        ledger, stored = VenueLedger(rows, root), {order.id for order in rows.held(OrderRow)}
        confirmed = {order for service in services for order in service.confirmed}
        assert confirmed <= stored <= confirmed | {service.next_order for service in services}
        assert [stock.left for stock in ledger.reports.stock()] == [BEERS - len(stored)]
        assert uploader.epochs == {ledger.epoch.hex()}
        unconfirmed = uploader.log.head_seq - uploader.acknowledged_seq  # Of an upload that the end interrupted.
        assert ledger_report(ledger)["sales_minor"] / PRICE_MINOR in {uploader.sales, uploader.sales - unconfirmed}
        assert not audit_ledger(ledger).differences
        return True
    return None


@pytest.mark.full
@pytest.mark.proves("C14")
def test_partitions_lose_and_duplicate_nothing(tmp_path, place, programs, require_program, record_property):
    require_program("nft")
    event, home = Event(tmp_path, f"Bar;Product;Number\nBar A;Beer;{BEERS}\n"), tmp_path / "settlement"
    event.deliver()
    event.enrol_all()
    uploader = Uploader(enrol(event.office, "Bar B", "reader", "till"))
    with event.service() as service:
        event.forward(service.until("ready")["address"], event.office / "manager")
        stop(service)

    cluster = programs.enter_context(PatroniCluster(require_program, place))
    cluster.start()
    use_database(home, cluster.address())
    gateway, *hosts = (place.host(name, SWITCH) for name in ("gateway", "a", "b"))

    def migrate():
        with gateway.program(SETTLEMENT, "migrate", "--replace", "--dir", home) as migration:
            return migration.wait() == 0

    poll(migrate)
    directories = home, shutil.copytree(home, tmp_path / "standby")
    services = [Service(programs, *machine) for machine in zip(hosts, directories, strict=True)]

    pauses_s = {}
    with Traffic(services, uploader, gateway) as traffic:
        for victim in ("primary", "replica", "service"):
            primary, replica, _ = cluster.roles()
            traffic.wait_for_writes()
            with {"primary": primary, "replica": replica, "service": traffic.active()}[victim].host.partitioned():
                pauses_s[victim] = traffic.wait_for_writes()
            pauses_s[f"{victim} healed"] = traffic.wait_for_writes()
        cluster.roles()
        traffic.wait_for_writes()
    record_property("pauses_s", pauses_s)
    print(pauses_s, sum(len(service.confirmed) for service in services), "orders,", uploader.sales, "sales")  # noqa: T201
    with gateway.namespace.entered():
        poll(lambda: check_ledger(home, uploader, services))
