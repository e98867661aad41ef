"""The venue's id in PostgreSQL rows, and the migration of the tables that released versions created."""

import psycopg
import pytest

from gateway.backends import postgres_venue_column
from gateway.backends.notices import BackendBackfilling, BackendRolledBack, BackendUnavailable, BackendWarning
from tests.support.backends.recovery import gateway, shared_server
from tests.support.paths import TREE

__all__ = ["shared_server"]
pytestmark = pytest.mark.full
RELEASED = {path.stem: path.read_text("utf-8") for path in (TREE / "tests/ondisk/backend_tables").glob("*.sql")}
"""The tables of each release that changed them."""
ROWS = "SELECT venue_id, count(*) FROM tapmesh_tap GROUP BY venue_id"
GRANT = "GRANT SELECT, INSERT, UPDATE ON tapmesh_tap, tapmesh_cursor TO taps"
COLUMNS = "tap, revision, type, account, against, amount, currency, bar, wristband, at, about, reason, entry, received"
ALARMS = BackendRolledBack | BackendUnavailable


@pytest.fixture
def server(shared_server):
    shared_server.execute("DROP SCHEMA public CASCADE", "CREATE SCHEMA public", "GRANT USAGE ON SCHEMA public TO taps")
    return shared_server


def venue_id(source):
    return source.venue.root.venue_id.hex()


@pytest.mark.parametrize("release", sorted(RELEASED))
async def test_released_table_gets_the_column_and_keeps_its_rows_and_views(server, tmp_path, release):
    other_venue = "INSERT INTO tapmesh_tap VALUES ('x', 1, '', '', '', 7, 'EUR', '', '', now(), NULL, NULL, '')"
    server.execute(RELEASED[release], other_venue, "CREATE VIEW report AS SELECT * FROM tapmesh_tap")
    table_file = server.execute("SELECT pg_relation_filenode('tapmesh_tap')")
    async with gateway(tmp_path / "a", server.address()) as gate:
        await gate.deliver(1, 2)
        assert not gate.noticed(ALARMS | BackendWarning | BackendBackfilling)
    assert dict(server.execute(ROWS)) == {None: 1, venue_id(gate): 2}
    assert server.execute("SELECT sum(amount) FROM report") == [(10,)]
    assert server.execute("SELECT pg_relation_filenode('tapmesh_tap')") == table_file


@pytest.mark.parametrize(
    ("user", "setup", "cause", "manual_step"),
    [
        ("taps", [GRANT], "this user may not add", ""),
        ("taps", [f"GRANT SELECT, INSERT ({COLUMNS}), UPDATE ({COLUMNS}) ON tapmesh_tap TO taps"], "may not add", ""),
        (
            "taps",
            [
                "ALTER TABLE tapmesh_tap ADD venue_id text",
                f"GRANT SELECT, INSERT, UPDATE ({COLUMNS}) ON tapmesh_tap TO taps",
            ],
            "may not write its column",
            "",
        ),
        (
            "taps",
            ["ALTER TABLE tapmesh_tap RENAME TO taps", "CREATE VIEW tapmesh_tap AS SELECT * FROM taps", GRANT],
            "is a view",
            "ALTER TABLE taps ADD venue_id text; CREATE OR REPLACE VIEW tapmesh_tap AS SELECT * FROM taps",
        ),
        (
            "owner",
            ["ALTER TABLE tapmesh_tap ADD venue_id int DEFAULT 7"],
            "is not text",
            "ALTER TABLE tapmesh_tap RENAME venue_id TO festival",
        ),
        (
            "owner",
            [
                "CREATE TABLE history (LIKE tapmesh_tap)",
                (
                    "CREATE FUNCTION copy() RETURNS trigger LANGUAGE plpgsql AS "
                    "$$ BEGIN INSERT INTO history SELECT NEW.*; RETURN NEW; END $$"
                ),
                "CREATE TRIGGER copy AFTER INSERT ON tapmesh_tap FOR EACH ROW EXECUTE FUNCTION copy()",
            ],
            "has triggers",
            "ALTER TABLE history ADD venue_id text",
        ),
        ("owner", ["CREATE PUBLICATION warehouse FOR TABLE tapmesh_tap"], "logical replication", ""),
    ],
    ids=["not the owner", "column grants", "column not granted", "view", "name taken", "trigger", "publication"],
)
async def test_delivery_continues_with_one_warning_whose_statements_start_the_backfill(
    server, tmp_path, user, setup, cause, manual_step
):
    server.execute(RELEASED["ecbf8007"], *setup)
    async with gateway(tmp_path / "a", server.address(user)) as gate:
        await gate.deliver(1, 2)
        await gate.deliver(3)
        (warning,) = gate.noticed(BackendWarning)
        assert cause in warning.text and gate.worker.warning == warning.text
        before = set(server.execute(f"SELECT {COLUMNS} FROM tapmesh_tap"))
        server.execute(f"{manual_step};" + warning.text.partition("\n")[2])
        await gate.deliver()
        assert len(before) == 3 and set(server.execute(f"SELECT {COLUMNS} FROM tapmesh_tap")) == before
        await gate.deliver(4)
        assert server.execute(ROWS) == [(venue_id(gate), 4)]
        assert gate.noticed(ALARMS | BackendWarning | BackendBackfilling) == [warning, BackendBackfilling(3)]
        assert not gate.worker.warning


async def test_long_report_postpones_the_migration_but_not_delivery(server, tmp_path, monkeypatch):
    server.execute(RELEASED["ecbf8007"])
    async with gateway(tmp_path / "a", server.address()) as gate:
        with psycopg.connect(server.address()) as report:
            report.execute("SELECT FROM tapmesh_tap")
            await gate.deliver(1)
        await gate.deliver(2)
        assert "is retried" in gate.worker.warning, "not at every batch"
        server.execute("UPDATE tapmesh_tap SET revision = 9, amount = 0 WHERE amount = 1")  # By another gateway.
        monkeypatch.setattr(postgres_venue_column, "RETRY_S", 0)
        await gate.deliver(3)
        assert not gate.noticed(ALARMS)
    assert server.execute(ROWS) == [(venue_id(gate), 3)]
    assert server.execute("SELECT sum(amount) FROM tapmesh_tap") == [(5,)]


async def test_two_venues_share_a_table_without_disturbing_each_other(server, tmp_path):
    address = server.address()
    async with gateway(tmp_path / "a", address) as first, gateway(tmp_path / "b", address, "Hillside") as second:
        second.wristbands = 100
        for gate in (first, second, first):
            await gate.deliver(1, 2)
        assert dict(server.execute(ROWS)) == {venue_id(first): 4, venue_id(second): 2}
        server.execute(f"DELETE FROM tapmesh_tap WHERE venue_id = '{venue_id(first)}'")
        await second.deliver(3)
        assert server.execute(ROWS) == [(venue_id(second), 3)] and not second.noticed(ALARMS)
