"""Record stores that later versions correct or extend: `python -m tests.ondisk.make_upgrade_stores`.

It needs PostgreSQL. The results in `events/` are committed. Never regenerate them. Their keys protect nothing.
"""

import os
import pickle
import shutil
import subprocess
import sys
import tarfile
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from gateway.settlement.storage.database import DATABASE_FILE
from mesh.core.codec import encode
from mesh.core.kinds import Kind, Lane, Role
from tests.ondisk.make_event import dump_database, dump_ledger, without_owner
from tests.ondisk.test_released_supplements import test_supplements_pass_through_a_released_gateway_and_ledger
from tests.ondisk.test_stale_balances import VENUE, late_abort, manager_refund, post_with_release, timely_abort
from tests.support.backends.example_receiver import shop
from tests.support.backends.gateway import secret_of
from tests.support.backends.sales import Register, options, until_delivered
from tests.support.factory import LogWriter, Venue
from tests.support.processes.commands import GATEWAY, TAPMESH
from tests.support.processes.deployment import stop
from tests.support.processes.programs import Program, eventually, run_ok
from tests.support.releases import unpack
from tests.support.settlement.postgres import postgres
from tests.support.settlement.stores import PostgresLedgers, SqliteLedgers
from tests.unit.gateway.fiscal.test_export import Books
from tests.unit.gateway.settlement.reports.test_audit import POST_WITH_RELEASE, corpus, corruptions


def record_stale_balances(out, scratch):
    (out / "root.der").write_bytes(VENUE.root.der)
    for history in (late_abort, timely_abort, manager_refund):
        uploads, home, other = history(), out / history.__name__, scratch / history.__name__
        home.mkdir()
        post_with_release(SqliteLedgers(), home, uploads)
        (home / "source").unlink()
        other.mkdir()
        with postgres(shutil.which) as server:
            post_with_release(PostgresLedgers(server.address()), other, uploads)
            (home / "ledger.sql").write_text(dump_ledger(server), encoding="utf-8")


def record_quarantine(out, scratch):
    venue = Venue()
    author, forker = venue.device("author", Role.READER, Role.TILL, Role.MANAGER), venue.device("forker", Role.READER)
    money, control, forked = LogWriter(author, Lane.MONEY), LogWriter(author, Lane.CONTROL), LogWriter(forker)
    fork_proof = encode([forked.entries[0], *sorted([forked.fork().append(99, b"a"), forked.append(99, b"b")])])
    for log, kind, bodies in [
        *((money, kind, corpus(kind.name.lower())) for kind in (Kind.TAP, Kind.ABORT, Kind.BORNE, Kind.SALE)),
        *((control, kind, corpus(kind.name.lower())) for kind in (Kind.CHECK_REQUEST, Kind.STOCK)),
        (control, Kind.VENUE_CHANGE, corpus("change")),
        (control, Kind.CATALOGUE, corpus("value")),
        (control, Kind.REVOCATION, corruptions(venue.revocation(forker, (forked, 1)))),
        (control, Kind.FORK_PROOF, corruptions(fork_proof, step=3)),
    ]:
        for body in bodies:
            log.append(kind, body)
    subprocess.run(
        [sys.executable, "-c", POST_WITH_RELEASE, out / DATABASE_FILE],
        input=pickle.dumps((venue.root.der, money.runs() + control.runs())),
        cwd=unpack("68aeeda", scratch / "release"),
        check=True,
    )
    (out / "root.der").write_bytes(venue.root.der)


def record_export(out, scratch):
    books = Books(scratch / "books")
    books.venue.device("books", Role.SETTLEMENT).write_directory(books.directory)
    for _ in range(2):
        books.sell(books.register("=Bar"), 1200)
    books.export()
    release = unpack("68aeeda", scratch / "release")
    run_ok(TAPMESH, "fiscal", "export", out / "export.zip", "--dir", books.directory, tree=release)
    (out / "root.der").write_bytes(books.venue.root.der)


def deliver(register, address, release, is_delivered):
    register.sell_beers(1)
    with Program(GATEWAY, "run", *options(register), "--upstream", address, tree=release) as program:
        program.until("told")
        eventually(is_delivered)
        until_delivered(program)
        stop(program)


def open_register(out):
    register = Register(Venue(), out, "gateway")
    register.open_event()
    return register


def record_webhook(out, scratch):
    """The second round of sales is still to be delivered."""
    register, release = open_register(out), unpack("68aeeda", scratch / "release")
    with shop(scratch, secret_of(register.directory)) as backend:
        backend.open()
        deliver(register, backend.address, release, lambda: backend.accounts() == register.expected)
    register.sell_beers(1)
    for file in scratch.glob("taps.db*"):
        shutil.copy(file, out)


def record_tables(out, scratch):
    register, release = open_register(out), unpack("0a54e663", scratch / "release")
    with postgres(shutil.which) as server:
        deliver(register, f"sales+{server.address()}", release, lambda: server.count_taps() == 4)
        (out / "backend.sql").write_text(dump_database(server), encoding="utf-8")


def record_supplements(release, out, scratch):
    test_supplements_pass_through_a_released_gateway_and_ledger(scratch, release)
    shutil.copytree(scratch / "ledger", out / "ledger", ignore=shutil.ignore_patterns("*.sock"))


RECORDERS = {
    "13490da-supplements": partial(record_supplements, "13490da"),
    "68aeeda-supplements": partial(record_supplements, "68aeeda"),
    "24ce76de-balances": record_stale_balances,
    "68aeeda-quarantine": record_quarantine,
    "68aeeda-export": record_export,
    "68aeeda-webhook": record_webhook,
    "0a54e663-tables": record_tables,
}

if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    for name in sys.argv[1:] or RECORDERS:
        with TemporaryDirectory() as result, TemporaryDirectory() as temporary:
            RECORDERS[name](Path(result), Path(temporary))
            for file in [*Path(result).rglob("*-shm"), *Path(result).rglob("*lock")]:
                file.unlink()
            with tarfile.open(Path(__file__).parent / "events" / f"{name}.tar.gz", "x:gz") as archive:
                archive.add(result, ".", filter=without_owner)
