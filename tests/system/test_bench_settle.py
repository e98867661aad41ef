"""`tapmesh bench settle` checks the ledgers that it times, and leaves nothing in the database."""

import json

import psycopg
import pytest
from click.testing import CliRunner

from mesh.cli import main


@pytest.mark.full
@pytest.mark.parametrize("options", [("--venues", "2"), ("--live", "200")], ids=" ".join)
def test_both_stores_are_measured_in_temporary_schemas(database_address, options):
    run = CliRunner().invoke(
        main, ["bench", "settle", "--entries", "1000", "--ledger", database_address, "--json", *options]
    )
    assert run.exit_code == 0, run.output
    result = json.loads(run.stdout)
    rates = {"entries_per_s", "last_batch_entries_per_s", "verified_entries_per_s", "cpu_us_per_entry"}
    assert rates <= result.keys() & result["postgresql"].keys()
    assert result["entries"] >= 1000
    assert result.get("venues", {}).get("count") == (2 if "--venues" in options else None)
    with psycopg.connect(database_address) as connection:
        assert not connection.execute("SELECT FROM pg_namespace WHERE nspname LIKE 'tapmesh%'").fetchall()
