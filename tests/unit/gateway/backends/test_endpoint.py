"""The `sales+` option, and taps and sales sharing one webhook receiver on loopback."""

import time
from contextlib import asynccontextmanager
from random import Random

import pytest
import trio

from gateway.backends.cursors import rewind_cursors
from gateway.backends.dead_letters import read_dead_letters
from gateway.backends.delivery import DeliveryPolicy
from gateway.backends.endpoint import BackendEndpoint
from gateway.backends.ledger_updater import open_ledger_updater
from gateway.backends.local_ledger import LOCAL_LEDGER_FILE
from gateway.backends.notices import BackendUnavailable, SaleRefused, SalesDelivered, TapsDelivered
from gateway.backends.secret import read_secrets
from gateway.upstreams.addresses import display_name, parse_upstreams
from gateway.upstreams.settlement import BadUpstream
from tests.support.backends.sale_events import Evening, post, runs, sell
from tests.support.backends.worker import Shop
from tests.support.factory import Wristband


class Receiver(Shop):
    """Responds with the status that `rule` returns for the receipt numbers of a batch."""

    def __init__(self, rule=lambda receipts: 204):
        super().__init__()
        self.rule, self.receipts, self.stored_taps, self.connections = rule, set(), set(), 0

    async def serve(self, stream):
        self.connections += 1
        await super().serve(stream)

    def _respond(self):
        receipts = {sale["receipt"] for sale in self.requests[-1][1].get("sales", ())}
        if (status := self.rule(receipts)) == 204:
            self.receipts |= receipts
            self.stored_taps.update(self.taps(-1))
        return status, {}


@asynccontextmanager
async def open_endpoint(directory, receiver, prefix="sales+"):
    """Yield an endpoint with 2 taps and 10 sales to deliver, its notices, and a function that runs its workers."""
    evening, notices = Evening(), []
    bar = evening.register()
    for number in range(1, 11):
        sell(bar, number)
    for number in range(2):
        Wristband(evening.venue, number).issue(bar, 100)
    receiver.secret = read_secrets(directory)[0]

    async def run(rounds=30):
        for _ in range(rounds):
            async with trio.open_nursery() as both:
                for worker in endpoint.workers:
                    both.start_soon(worker.run_round)

    path = directory / LOCAL_LEDGER_FILE
    async with (
        trio.open_nursery() as nursery,
        open_ledger_updater(path, evening.root, trio.lowlevel.checkpoint) as ledger,
    ):
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, receiver.serve, listeners)
        (address,) = parse_upstreams([f"{prefix}json+http://127.0.0.1:{listeners[0].socket.getsockname()[1]}/taps"])
        await ledger.use(lambda ledger: post(ledger, runs(*evening.logs, bar)))
        endpoint = BackendEndpoint(
            address, directory, ledger, lambda: DeliveryPolicy(Random(1), time.time), notices.append
        )
        yield endpoint, notices, run
        await endpoint.workers[0]._backend.close()
        nursery.cancel_scope.cancel()


async def test_backend_without_the_option_gets_only_taps(tmp_path):
    receiver = Receiver()
    async with open_endpoint(tmp_path, receiver, prefix="") as (_, notices, run):
        await run(3)
    assert [list(body) for _, body in receiver.requests] == [["version", "venue", "currency", "decimals", "events"]]
    assert notices == [TapsDelivered(2, remaining=0)]


async def test_taps_and_sales_share_a_connection_a_backlog_and_a_resend(tmp_path):
    receiver = Receiver()
    async with open_endpoint(tmp_path, receiver) as (endpoint, notices, run):
        assert await endpoint.undelivered() == 12
        await run(1)
        assert (len(receiver.receipts), len(receiver.stored_taps), receiver.connections) == (10, 2, 1)
        assert ({type(notice) for notice in notices}, notices[-1].remaining) == ({TapsDelivered, SalesDelivered}, 0)
        assert len(rewind_cursors([tmp_path / LOCAL_LEDGER_FILE], ())) == 1
        assert await endpoint.undelivered() == 12


@pytest.mark.parametrize("status", [413, 422, 500])
async def test_rejected_sale_is_a_dead_letter_and_blocks_nothing(tmp_path, status):
    receiver = Receiver(lambda receipts: status if 4 in receipts else 204)
    async with open_endpoint(tmp_path, receiver) as (endpoint, notices, run):
        await run()
        (refused,) = {notice.event.sale for notice in notices if isinstance(notice, SaleRefused)}
        assert (len(receiver.receipts), len(receiver.stored_taps)) == (9, 2)
        assert (await endpoint.dead_letter_ids(), await endpoint.undelivered()) == ([refused], 1)
        (letter,) = read_dead_letters(tmp_path / LOCAL_LEDGER_FILE)
        assert str(letter).startswith(f"sale {refused}: ") and f"returned {status}" in letter.reason
        receiver.rule, endpoint.workers[1]._dead_letters.due_s = lambda receipts: 204, 0
        await run(1)
        assert (len(receiver.receipts), await endpoint.undelivered()) == (10, 0)


async def test_receiver_that_rejects_all_sales_still_gets_taps_and_is_reported(tmp_path):
    receiver = Receiver(lambda receipts: 422 if receipts else 204)
    async with open_endpoint(tmp_path, receiver) as (endpoint, _, run):
        await run(10)
        assert (len(receiver.stored_taps), await endpoint.dead_letter_ids(), await endpoint.undelivered()) == (
            2,
            [],
            10,
        )
        assert "returned 422" in endpoint.last_error


async def test_outage_is_reported_once(tmp_path):
    async with open_endpoint(tmp_path, Receiver(lambda receipts: 503)) as (_, notices, run):
        await run(2)
    assert [type(notice) for notice in notices] == [BackendUnavailable]


@pytest.mark.parametrize(
    "text", ["json+https://shop.example/taps?key=hunter2", "postgres://taps:hunter2@db.example/shop"]
)
def test_prefix_keeps_the_cursor_for_taps_and_hides_secrets(text):
    (plain,), (address,) = parse_upstreams([text]), parse_upstreams([text, f"sales+{text}"])
    assert (address.key, address.secrets, address.wants_sales) == (plain.key, plain.secrets, True)
    assert str(address) == f"sales+{display_name(plain.key)}" and "hunter2" not in str(address)
    assert parse_upstreams([str(address)])[0].wants_sales


@pytest.mark.parametrize(
    "text", ["https://127.0.0.1:7443", "https://shop.example/taps?key=hunter2", "", "sales+json+https://a"]
)
def test_prefix_needs_a_backend(text):
    with pytest.raises(BadUpstream, match="is not a backend's address") as error:
        parse_upstreams([f"sales+{text}"])
    assert "hunter2" not in str(error.value)
