"""The prefix `accounts+`: a backend's sums equal the ledger's after bank payouts and adjustments."""

from collections import Counter
from contextlib import closing
from random import Random

import psycopg
import pytest

from gateway.backends.delivery import DeliveryStatus
from gateway.backends.local_ledger import ACCOUNTS_LEDGER_FILE, LOCAL_LEDGER_FILE, open_local_ledger
from gateway.backends.postgres import PostgresBackend
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from gateway.upstreams.addresses import parse_upstreams
from gateway.upstreams.postgres import PostgresAddress
from mesh.core.chain import encode_batch
from mesh.core.kinds import Kind, Role
from mesh.payments.entries.bank_payout import ReversalReason
from mesh.payments.entries.manager_adjustment import Reason
from tests.support.backends.postgres import SUMS, tell
from tests.support.factory import LogWriter
from tests.support.histories.adjustments import AdjustedHistory, ReplacedHistory, adjust, fill
from tests.support.histories.clone_case import VENUE, uploads
from tests.support.histories.payouts import PayoutScene
from tests.support.settlement.stores import PostgresLedgers

ACCOUNTS = {
    "sales": Account.VENUE_SALES,
    "cash": Account.TOP_UP_CASH,
    "loss": Account.LOSS,
    "borne": Account.BORNE_BY_VENUE,
    "bank": Account.BANK_PAYOUTS,
    "donations": Account.DONATIONS,
    "paid_by_hand": Account.PAID_BY_HAND,
    "expired": Account.EXPIRED,
    "traders": Account.TRADER_CORRECTIONS,
}


def deliver(ledger, batches):
    ledger.accept(batches)
    page = ledger.next_page("shop", 10_000)
    if page.events:
        ledger.mark_delivered("shop", page)
    return page.events


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3))
def test_sums_equal_the_ledgers_in_any_order_and_with_a_lagging_gateway(tmp_path, seed):
    logs, rng, events = (ReplacedHistory if seed % 2 else AdjustedHistory)(seed).logs, Random(seed), []
    for share in (0.8, 1):
        (directory := tmp_path / str(share)).mkdir()
        turns = [(log.log_id, entries) for log in logs for entries in [iter(log.entries)] * len(log.entries)]
        with closing(open_local_ledger(directory / ACCOUNTS_LEDGER_FILE, VENUE.root)) as gateway:
            for log_id, entries in rng.sample(turns, int(share * len(turns))):
                events += deliver(gateway, [OfferedBatch(log_id, 1, encode_batch([next(entries)]))])
    events.reverse()  # Of two events with one revision, a backend keeps the first.
    totals, balances = Counter(), Counter()
    for event in {one.tap: one for one in sorted(events, key=lambda one: one.revision)}.values():
        totals[event.account] += (debit := -event.amount if event.account == "sales" else event.amount)
        if event.against == "card" and event.account != "loss":
            balances[bytes.fromhex(event.wristband)] += debit
    with closing(SqliteLedger(tmp_path / "settlement.db", VENUE.root)) as ledger:
        ledger.accept(uploads(logs))
        expected = ledger.totals().accounts
        assert {name: totals[name] for name in ACCOUNTS} == {name: expected[one] for name, one in ACCOUNTS.items()}
        assert balances == Counter(ledger.reports.wristband_balances())


@pytest.mark.full
async def test_postgresql_backend_has_the_sums_of_a_postgresql_ledger(tmp_path, database_address):
    batches = uploads(AdjustedHistory(1).logs)
    with closing(open_local_ledger(tmp_path / ACCOUNTS_LEDGER_FILE, VENUE.root)) as gateway:
        events = [event for batch in batches for event in deliver(gateway, [batch])]
    assert {"adjustment", "bank_payout"} <= {event.type for event in events}
    backend = PostgresBackend(PostgresAddress(database_address))
    response = await tell(backend, *events)
    await backend.close()
    assert response.kind is DeliveryStatus.ACCEPTED
    with psycopg.connect(database_address) as database, PostgresLedgers(database_address).new(VENUE.root) as ledger:
        ledger.accept(batches)
        totals, expected = Counter(dict(database.execute(SUMS).fetchall())), ledger.totals().accounts
    totals["sales"] *= -1
    assert {name: totals[name] for name in ACCOUNTS} == {name: expected[one] for name, one in ACCOUNTS.items()}


def test_returns_lapses_and_late_names_are_sent_again(tmp_path):
    scene, dead = PayoutScene(), LogWriter(VENUE.device("Dead bar", Role.READER))

    def changes():
        with closing(open_local_ledger(tmp_path / ACCOUNTS_LEDGER_FILE, VENUE.root)) as gateway:
            events = deliver(gateway, uploads(scene.logs))
        return {(one.type, one.account): (one.amount, one.reason, one.bar) for one in events}

    scene.release(payout := scene.pay(scene.guest))
    assert changes()["bank_payout", "bank"][:2] == (-8000, None)
    scene.reverse(payout, ReversalReason.RETURNED)
    assert changes()["bank_payout", "bank"][:2] == (0, "returned")
    sale, certificate = scene.guest.sell(dead, 300), dead.device.certificate
    fill(scene.office, [sale], serial=certificate.serial, wristband_minor=-300, sales_minor=300)
    assert changes()["adjustment", "sales"] == (300, None, "")
    scene.office.append(Kind.DEVICE, certificate.der)
    assert changes()["adjustment", "sales"] == (300, None, "Dead bar")
    scene.logs.append(dead)
    assert changes()["adjustment", "sales"] == (0, "lapsed", "Dead bar")
    assert not changes()


def test_other_backends_get_nothing(tmp_path):
    scene = PayoutScene()
    with closing(open_local_ledger(tmp_path / LOCAL_LEDGER_FILE, VENUE.root)) as gateway:
        assert deliver(gateway, uploads(scene.logs))
        scene.pay(scene.guest)
        adjust(scene.office, Reason.CORRECTION, card=scene.band.card, wristband_minor=-50_000)
        adjust(scene.office, Reason.CORRECTION, sales_minor=100)
        assert not deliver(gateway, uploads(scene.logs))


@pytest.mark.parametrize("rest", ["json+https://shop.example/taps", "postgresql://taps@db.example/shop"])
@pytest.mark.parametrize("prefixes", [["accounts+sales+"], ["sales+accounts+"], ["", "sales+", "accounts+"]])
def test_prefixes_combine(prefixes, rest):
    (address,) = parse_upstreams(prefix + rest for prefix in prefixes)
    assert (str(address), address.key) == (f"accounts+sales+{rest}", rest)
