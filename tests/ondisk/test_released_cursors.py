"""An upgraded gateway continues each backend from the cursor that an earlier version stored.

In a round, a register issued a wristband with 6.00, and made three sales that each took 2.00 from it.
"""

import sqlite3
from contextlib import closing

import pytest

from gateway.upstreams.postgres import parse_postgres_address
from mesh.shell.identity.keys import load_identity
from tests.support.backends.example_receiver import shop
from tests.support.backends.gateway import secret_of
from tests.support.backends.sales import until_delivered
from tests.support.processes.deployment import LOCAL_OPTIONS
from tests.support.processes.event import unpack_event
from tests.support.processes.programs import eventually
from tests.support.settlement.postgres import postgres

pytestmark = pytest.mark.full
TABLE_FILES = {"tapmesh_tap": "16384/16385/16385", "tapmesh_sale": "16384/16400/16400"}


def move_backend(directory, key):
    """Give the stored cursors the key of this test's backend, because its address identifies it."""
    with closing(sqlite3.connect(directory / "backends.db")) as store, store:
        ((recorded,),) = store.execute("SELECT min(address) FROM backend")
        query = "SELECT t.name FROM sqlite_schema t, pragma_table_info(t.name) c WHERE c.name = 'address'"
        for (table,) in store.execute(query).fetchall():
            store.execute(f"UPDATE {table} SET address = replace(address, ?, ?)", (recorded, key))


def move_tables(directory, server):
    """Name the restored tables' files in the checkpoints, since other files would count as a loss of rows."""
    with closing(sqlite3.connect(directory / "backends.db")) as store, store:
        for table, recorded in TABLE_FILES.items():
            ((restored,),) = server.execute(
                f"SELECT concat_ws('/', oid, '{table}'::regclass::oid, pg_relation_filenode('{table}')) "
                "FROM pg_database WHERE datname = current_database()"
            )
            change = f"checkpoint = replace(checkpoint, '{recorded}', '{restored}')"
            store.execute(f"UPDATE delivered_batch SET {change}")
            server.execute(f"UPDATE tapmesh_cursor SET {change}")


def start_gateway(event, address):
    program, _ = event.start("gateway", "gateway", "--zone=north", *LOCAL_OPTIONS, f"--upstream=sales+{address}")
    return program


def test_upgrade_resends_no_tap_and_sends_the_earlier_sales(tmp_path):
    """0.1b delivered the taps of the first of two rounds to the manual's example receiver."""
    with unpack_event("68aeeda-webhook", tmp_path) as event, shop(tmp_path, secret_of(tmp_path / "gateway")) as backend:
        move_backend(tmp_path / "gateway", backend.address)
        backend.open()
        program = start_gateway(event, backend.address)
        program.first("told")
        eventually(lambda: backend.accounts() == {"cash": 1200, "sales": 1200})
        until_delivered(program)
        assert sum(line["taps"] for line in program.seen if line["event"] == "told") <= 4
        assert len(backend.sales()) == 6
        assert len(backend.select("SELECT DISTINCT revision FROM tap")) == 1


def test_upgrade_fills_the_venue_id_of_earlier_rows(tmp_path, require_program):
    """A version without that column delivered the taps and sales of one round to PostgreSQL."""
    with postgres(require_program) as server, unpack_event("0a54e663-tables", tmp_path) as event:
        server.execute((tmp_path / "backend.sql").read_text(encoding="utf-8"))
        move_backend(tmp_path / "gateway", parse_postgres_address(server.address()).key)
        move_tables(tmp_path / "gateway", server)
        program = start_gateway(event, server.address())
        for _ in ("taps", "sales"):
            assert program.until("backfilling", "rolled_back")["event"] == "backfilling"
        until_delivered(program)
        assert not {"rolled_back", "unreachable"} & {line["event"] for line in program.seen}
        venue_id = load_identity(tmp_path / "gateway").root.venue_id.hex()
        for table, rows in (("tapmesh_tap", 4), ("tapmesh_sale", 3)):
            assert server.execute(f"SELECT venue_id, count(*) FROM {table} GROUP BY venue_id") == [(venue_id, rows)]
