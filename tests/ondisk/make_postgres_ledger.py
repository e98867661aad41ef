"""Record a ledger in this version's PostgreSQL schema: `python -m tests.ondisk.make_postgres_ledger`.

Run it once per schema version, and commit `postgres_ledgers/VERSION.sql.gz`. Never regenerate it. The ledger is that
of the recorded event of 0.1b, so that `test_released_events.py` can continue the event.
"""

import gzip
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

from gateway.settlement.postgres.schema import SCHEMA_VERSION
from tests.ondisk.make_event import dump_ledger
from tests.support.processes.deployment import use_database
from tests.support.processes.event import unpack_event
from tests.support.settlement.postgres import postgres


def main():
    with TemporaryDirectory() as scratch, unpack_event("68aeeda", Path(scratch)) as event, postgres(shutil.which) as db:
        use_database(event.directory / "settlement", db.address())
        event.run("settlement", "migrate", "--dir", event.directory / "settlement")
        statements = dump_ledger(db).encode()
    with (Path(__file__).with_name("postgres_ledgers") / f"{SCHEMA_VERSION}.sql.gz").open("xb") as file:
        file.write(gzip.compress(statements, mtime=0))


if __name__ == "__main__":
    main()
