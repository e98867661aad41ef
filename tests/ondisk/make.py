"""Record this version's stores as a permanent fixture: `python -m tests.ondisk.make NUMBER_NAME`.

Run it once when a storage format changes, and commit the directory with that change. Never regenerate a fixture: it
would no longer test compatibility. Each directory has the files of a crashed device and of a settlement service, and in
`expected.json` what the recording version read from them.
"""

import hashlib
import json
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import serialization

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.codec import encode
from mesh.core.entry import find_bad_signatures
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.views.wristbands.evidence import make_proof
from mesh.shell.storage.store import BatchStore, Durability
from reader.orders.intent import IntentDraft
from reader.orders.saved_order import REGISTER_KEY
from reader.register.state import RegisterState, SignIns
from tests.ondisk.reading import DEVICE, LEDGER, OWN, REPLICA, ROOT, describe
from tests.support.devices.replicas import put
from tests.support.factory import NO_DOCUMENT, LogWriter, Venue, Wristband
from tests.support.replication.network import runs_of

HERE: Final = Path(__file__).parent


class SampleLogs:
    """Logs of a bar, a till, a bar with a cloned key, a revoked bar and a partly replicated bar."""

    def __init__(self) -> None:
        self.venue = Venue("On disk")
        self.bar = self.venue.device("bar A", Role.READER)
        self.yesterday = LogWriter(self.bar)
        self.today = LogWriter(self.bar, number=1, known=[self.yesterday])
        self.control = LogWriter(self.bar, Lane.CONTROL, known=[self.yesterday, self.today])
        self.till = LogWriter(self.venue.device("till", Role.TILL))
        self.copied = LogWriter(self.venue.device("bar B", Role.READER))
        self.far = LogWriter(self.venue.device("bar C", Role.READER))
        self.lost = LogWriter(self.venue.device("bar D", Role.READER))
        self.bands = [Wristband(self.venue, number) for number in range(7)]
        for band in self.bands:
            band.issue(self.till, 4000)
        self._sell()
        self.fork = self.copied.fork()
        self.bands[3].sell(self.copied, 120)
        self.bands[4].sell(self.copied, 130)
        self.bands[2].sell(self.fork, 140)
        proof = prove_fork(self.copied.entries[0], self.copied.entries[-2], self.fork.entries[-1], self.venue.root)
        assert proof is not None
        self.control.append(Kind.FORK_PROOF, proof.body)
        for amount in (210, 220, 230):
            self.bands[5].sell(self.lost, amount)
        self.statement = self.venue.revocation(self.lost.device, (self.lost, 2))
        self.control.append(Kind.REVOCATION, self.statement)

    def _sell(self) -> None:
        self.bands[0].sell(self.yesterday, 650)
        self.bands[6].sell(self.yesterday, 90)
        self.clone = self.bands[0].clone()
        self.bands[0].sell(self.today, 700)
        self.clone.sell(self.copied, 800)
        aborted = self.bands[1].sell(self.today, 300)
        self.today.abort(aborted.tap_id, self.bands[1].sealed)
        for _ in range(8):
            self.bands[2].sell(self.far, 50)
        self.today.append(200, b"a kind that nobody knows yet")

    def double_spend_proof(self) -> bytes:
        """The proof that wristband 0 was spent twice."""
        one, other = self.today, self.copied
        return make_proof(
            self.venue.root, [(one.entries[0], one.entries[1]), (other.entries[0], other.entries[1])]
        ).data

    def intents(self) -> list[tuple[bytes, bytes]]:
        """The register's state, and three taps whose wristbands have not come back, as the reader stores them."""
        rows = [(REGISTER_KEY, RegisterState(SignIns(1, {"0/aa": 0, "2/bb": 3}, "2/bb"), is_open=True).encode())]
        for order, committed, operation in (
            (1, True, Operation.SALE),
            (2, False, Operation.SALE),
            (3, False, Operation.REFUND),
        ):
            band = self.bands[order].clone()
            witness = band.sealed
            body = band.tap(LogWriter(self.bar, number=9), operation, 100 * order)
            draft = IntentDraft(
                body.tap_id,
                band.card,
                operation,
                100 * order,
                witness,
                decode_record(band.sealed[:-64]),
                1,
                NO_DOCUMENT,
                supplement=Supplement(cashier=3) if operation is Operation.REFUND else None,
            )
            rows.append((body.tap_id, encode([order, committed, draft.to_intent(band.sealed).encode()])))
        return rows


def write_own(path: Path, sample: SampleLogs) -> BatchStore:
    """own.db, still open: its newest part is in the write-ahead log only."""
    store = BatchStore(path, Durability.POWER_CUT)
    with store.transaction():
        for log in (sample.yesterday, sample.today):
            for run in runs_of(log, length=2):
                put(store, log, run.first_seq, run.last_seq)
        put(store, sample.control, 0, sample.control.head_seq)
    store._db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
    with store.transaction():
        for tap_id, body in sample.intents():
            store.put_intent(tap_id, body)
        store.put_evidence(hashlib.sha256(sample.double_spend_proof()).digest(), sample.double_spend_proof())
        store.put_statement(hashlib.sha256(sample.statement).digest(), sample.statement)
    return store


def write_replica(path: Path, sample: SampleLogs) -> None:
    store = BatchStore(path, Durability.PROCESS)
    with store.transaction():
        put(store, sample.till, 0, sample.till.head_seq)
        put(store, sample.copied, 0, 1)
        put(store, sample.copied, 2, sample.copied.head_seq)
        put(store, sample.fork, 2, sample.fork.head_seq, branch=1, parent=0)
        put(store, sample.lost, 0, sample.lost.head_seq)
        put(store, sample.far, 0, 2)
        put(store, sample.far, 5, sample.far.head_seq, branch=1)
    store.close()


def write_ledger(path: Path, sample: SampleLogs) -> None:
    ledger = SqliteLedger(path, sample.venue.root)
    logs = (sample.till, sample.yesterday, sample.today, sample.copied, sample.lost, sample.control)
    ledger.accept([OfferedBatch(*run) for log in logs for run in log.runs()])
    work = ledger.next_unverified(512)
    assert work is not None
    ledger.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))
    ledger.accept([OfferedBatch(*run) for run in sample.fork.runs(2)])
    ledger.close()


def make(target: Path) -> None:
    sample = SampleLogs()
    target.mkdir()
    with TemporaryDirectory() as scratch:
        own = write_own(Path(scratch) / OWN, sample)
        for name in (OWN, f"{OWN}-wal"):
            shutil.copy(Path(scratch) / name, target / name)
        own.close()
    write_replica(target / REPLICA, sample)
    write_ledger(target / LEDGER, sample)
    for name, der in ((ROOT, sample.venue.root.der), (DEVICE, sample.bar.certificate.der)):
        pem = x509.load_der_x509_certificate(der).public_bytes(serialization.Encoding.PEM)
        (target / name).write_bytes(pem)
    with TemporaryDirectory() as scratch:
        shutil.copytree(target, scratch, dirs_exist_ok=True)
        found = describe(Path(scratch))
    (target / "expected.json").write_text(json.dumps(found, indent=1, sort_keys=True) + "\n", encoding="utf-8")


if __name__ == "__main__":
    make(HERE / sys.argv[1])
