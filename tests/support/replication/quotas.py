"""Small quotas, and helpers that feed logs to a node or a ledger."""

from gateway.settlement_api import OfferedBatch
from mesh import limits
from mesh.core.kinds import Kind, Lane, Role
from mesh.replication.events import BatchImported
from tests.support.factory import LogWriter, Venue
from tests.support.replication.batches import filled, genesis_of
from tests.support.replication.network import runs_of

LOGS = 3
SIZE_BYTES = 4000
VENUE = Venue()
FAULTY, BAR, OTHER, THIRD = (VENUE.device(name, Role.READER, Role.TILL) for name in ("faulty", "bar", "other", "third"))
OFFICE = VENUE.device("office", Role.MANAGER)


def shrink_quotas(monkeypatch):
    for name in dir(limits):
        if name.startswith("QUOTA_") and name.endswith("_MAX"):
            monkeypatch.setattr(limits, name, LOGS if "LOGS" in name else SIZE_BYTES)


def flood(count, entries=2, *, first=100, lane=Lane.MONEY):
    """Return logs of the faulty device; `entries` includes the genesis."""
    return [filled(FAULTY, entries, number=number, lane=lane) for number in range(first, first + count)]


def revocation(*cutoff, number=1):
    log = LogWriter(OFFICE, Lane.CONTROL, number=number)
    log.append(Kind.REVOCATION, VENUE.revocation(FAULTY, *cutoff, number=number))
    return log


def bring(node, *logs, length=4):
    for log in logs:
        for run in runs_of(log, length=length):
            node.post(BatchImported(genesis_of(log), run))
            while getattr(node, "questions", None):
                node.answer()


def offer(ledger, *logs, length=4):
    return ledger.accept([OfferedBatch(*run) for log in logs for run in log.runs(entries_max=length)])
