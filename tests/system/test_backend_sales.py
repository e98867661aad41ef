"""Sales delivered by real gateways to the manual's example receiver, and to a real PostgreSQL server."""

import json
import re

import pytest

from gateway.backends.postgres_tables import SALES, TAPS
from tests.support.backends.example_receiver import BAR, PAGE, shop
from tests.support.backends.gateway import gateway, secret_of
from tests.support.backends.sale_events import VOUCHER
from tests.support.backends.sales import OTHER_METHODS, options, register, until_delivered
from tests.support.processes.commands import GATEWAY, TAPMESH
from tests.support.processes.programs import Program, eventually, run_ok
from tests.support.settlement.postgres import postgres

__all__ = ["register"]  # Fixtures.


@pytest.fixture
def server(require_program):
    with postgres(require_program) as server:
        yield server


def documented_sql():
    """Return the queries and the table definition in the section on sales."""
    section = PAGE.read_text(encoding="utf-8").partition("\n## Sales\n")[2].partition("\n## ")[0]
    queries, definition = re.findall(r"^```sql\n(.*?)^```", section, re.DOTALL | re.MULTILINE)
    return queries.split(";")[:-1], definition


@pytest.mark.full
def test_receiver_gets_earlier_sales_once_the_option_is_added_despite_a_kill(register, tmp_path):
    register.sell_beers(35)
    with shop(tmp_path, secret_of(register.directory)) as backend:
        backend.open()
        with gateway(register, backend.address) as program:
            until_delivered(program)
        assert backend.sales() == []
        with gateway(register, f"sales+{backend.address}") as program:
            assert program.until("told")["taps"] == 0
            program.kill()
        register.sell_beers(1)
        with (register.directory / "device.toml").open("a", encoding="utf-8") as settings:
            settings.write(f'upstream = "sales+{backend.address}"\n')
        with Program(TAPMESH, "gateway", "run", *options(register)) as program:
            until_delivered(program)
            assert backend.accounts() == register.expected
            assert sorted(sale["receipt"] for sale in backend.sales()) == list(range(1, 109))
            assert VOUCHER.decode() not in json.dumps(backend.sales())


@pytest.mark.full
def test_documented_sums_hold_after_the_table_is_lost_and_with_a_rejected_sale(register, server):
    register.sell_beers(5)
    by_method, by_product = documented_sql()[0]
    with gateway(register, f"sales+{server.address()}") as program:
        until_delivered(program)
        assert not [line for line in program.seen if line["event"] == "unreachable"]
        server.execute("TRUNCATE tapmesh_sale; ALTER TABLE tapmesh_sale ADD CONSTRAINT unlucky CHECK (receipt <> 13)")
        assert program.until("rolled_back")["remaining"] == 15
        refused = program.until("refused")["sale"]
        (letter,) = run_ok(GATEWAY, "dead-letters", "--dir", register.directory, "--json").splitlines()
        assert json.loads(letter)["sale"] == refused and program.request("status", "status")["refused"] == [refused]
        server.execute("ALTER TABLE tapmesh_sale DROP CONSTRAINT unlucky")
        run_ok(GATEWAY, "resend", "--dir", register.directory, "--upstream", f"sales+{server.address()}")
        until_delivered(program)
    others = {method.name.lower() for method in OTHER_METHODS}
    assert set(server.execute(by_method)) == {(BAR, "wristband", 3000), *((BAR, method, 2000) for method in others)}
    assert set(server.execute(by_product)) == {
        (None, 2000, "wristband", 15, 3000, 510),
        (None, 2000, "cash", 0, 2000, 330),
        (None, 2000, "card", 0, 2000, 330),
        (None, 2000, "voucher", 0, 2000, 330),
    }
    linked = "SELECT sum(amount) FROM tapmesh_sale JOIN tapmesh_tap ON tap = payments -> 0 ->> 'tap'"
    assert server.execute(linked) == [(3000,)]


@pytest.mark.full
def test_role_that_may_not_create_the_table_gets_taps_and_the_documented_sql(register, server):
    grant = "GRANT SELECT, INSERT, UPDATE ON tapmesh_tap TO taps"
    server.execute("CREATE USER taps", "REVOKE CREATE ON SCHEMA public FROM PUBLIC", TAPS.definition, grant)
    register.sell_beers(1)
    with gateway(register, f"sales+{server.address('taps')}") as program:
        error = program.first("unreachable")["text"]
        assert SALES.definition in error and "GRANT SELECT, INSERT, UPDATE ON tapmesh_sale" in error
        eventually(lambda: server.count_taps() == 4)
        status = program.request("status", "status")
        assert not status["reached"] and status["remaining"] >= 3
        definition = documented_sql()[1]
        assert definition.startswith(SALES.definition)
        server.execute(definition)
        until_delivered(program)
    assert server.execute("SELECT count(*), sum(total) FROM tapmesh_sale") == [(3, 1800)]
