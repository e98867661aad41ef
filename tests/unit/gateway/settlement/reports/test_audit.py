"""Quarantine reasons are stored text that audits compare, so rewording one would fail a released ledger's audit."""

import pickle
import subprocess
import sys

import pytest

from gateway.settlement.audit import audit
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.core.codec import encode
from mesh.core.kinds import Kind, Lane, Role
from tests.support.factory import LogWriter, Venue
from tests.support.paths import TREE
from tests.support.releases import unpack

POST_WITH_RELEASE = """
import pathlib, pickle, sys
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedRun
from mesh.core.certificate import parse_venue_root

root, batches = pickle.load(sys.stdin.buffer)
ledger = SqliteLedger(pathlib.Path(sys.argv[1]), parse_venue_root(root))
ledger.accept([OfferedRun(*batch) for batch in batches])
print(len({entry.reason for entry in ledger.set_aside(1000)}))
ledger.close()
"""


def corpus(name):
    return [path.read_bytes() for path in sorted((TREE / "tests/fuzz/corpus" / name).iterdir())[:40]]


def corruptions(body, step=1):
    return [body[:at] + bytes([body[at] ^ 0x20]) + body[at + 1 :] for at in range(0, len(body), step)]


@pytest.mark.full
def test_released_ledger_with_quarantined_entries_passes_the_audit(tmp_path):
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

    distinct_reasons = subprocess.check_output(
        [sys.executable, "-c", POST_WITH_RELEASE, tmp_path / DATABASE_FILE],
        input=pickle.dumps((venue.root.der, money.runs() + control.runs())),
        cwd=unpack("68aeeda", tmp_path / "release"),
    )
    assert int(distinct_reasons) > 40
    assert audit(tmp_path, venue.root).differences == ()
