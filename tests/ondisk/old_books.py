"""Logs for which the ledger of 0.1a disagreed with the readers. Its ledger is in `003_old_books/`.

It was recorded in a checkout of 0.1a, with the version of this file that is in 0.1b::

    python -m tests.ondisk.old_books DIRECTORY
"""

import ssl
import sys
from pathlib import Path
from typing import Final

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.entry import find_bad_signatures
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest
from tests.support.factory import LogWriter, Venue, Wristband

EPOCH: Final = b"an old ledger..."


def build_logs() -> tuple[Venue, list[LogWriter]]:
    """Build logs with a sale in the control lane, a fork proof, a spent aborted record and a bad signature."""
    venue = Venue("Old books")
    till = LogWriter(venue.device("till", Role.TILL))
    bars = [LogWriter(venue.device(f"bar {number}", Role.READER)) for number in range(3)]
    control = LogWriter(bars[0].device, Lane.CONTROL)
    misplaced, forked, copied = (Wristband(venue, number) for number in range(3))
    for band in (misplaced, forked, copied):
        band.issue(till, 5000)
    misplaced.sell(control, 300)

    forked.sell(bars[0], 100)
    rival = bars[0].fork()
    forked.sell(bars[0], 200)
    Wristband(venue, 9).sell(rival, 0)
    proof = prove_fork(bars[0].entries[0], bars[0].entries[2], rival.entries[2], venue.root)
    assert proof is not None
    control.append(Kind.FORK_PROOF, proof.body)

    aborted = copied.propose(bars[1].device, Operation.SALE, 500)
    bars[1].abort(aborted.tap_id, aborted.written)
    copied.sealed = aborted.written
    copy = copied.clone()
    copied.sell(bars[1], 4500)
    copy.sell(bars[2], 4500)
    bars[2].append_forged(Kind.TAP, forked.propose(bars[2].device, Operation.SALE, 50).encode())
    bars[2].append(999, b"")
    question = CheckRequest(forked.card, record_hash(forked.sealed), Limit.CEILING)
    control.append(Kind.CHECK_REQUEST, question.encode())
    return venue, [till, *bars, control]


def build_ledger(path: Path) -> SqliteLedger:
    """Post the logs to a new ledger, and verify every signature."""
    venue, logs = build_logs()
    ledger = SqliteLedger(path, venue.root, random_bytes=lambda count: EPOCH[:count])
    ledger.accept([OfferedBatch(*run) for log in logs for run in log.runs()])
    while (work := ledger.next_unverified(512)) is not None:
        ledger.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))
    return ledger


if __name__ == "__main__":
    directory = Path(sys.argv[1])
    directory.mkdir()
    build_ledger(directory / "settlement.db").close()
    pem = ssl.DER_cert_to_PEM_cert(build_logs()[0].root.der)
    (directory / "root.pem").write_text(pem, encoding="ascii")
