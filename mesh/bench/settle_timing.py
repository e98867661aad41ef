"""Times the posting of the same uploads to one or more ledgers."""

import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.api.service import check_signatures
from gateway.settlement_api import OfferedBatch
from mesh.bench.settle_traffic import Traffic
from mesh.errors import LocalError
from mesh.limits import VERIFY_ENTRIES_PER_STEP_MAX
from mesh.shell.system.garbage_collector import freeze_loaded_objects


@dataclass(slots=True)
class TimedLedger:
    ledger: VenueLedger
    cpu_s: float = 0.0
    verifying_s: float = 0.0
    uploads: list[tuple[int, float]] = field(default_factory=list)
    """Each upload's number of entries and seconds."""

    def post(self, upload: Sequence[OfferedBatch]) -> None:
        began, cpu_began = time.perf_counter(), time.process_time()
        self.ledger.accept(upload)
        elapsed_s = time.perf_counter() - began
        self.cpu_s += time.process_time() - cpu_began
        self.uploads.append((sum(batch.count for batch in upload), elapsed_s))

    def verify(self) -> None:
        began = time.perf_counter()
        while work := self.ledger.next_unverified_logs(VERIFY_ENTRIES_PER_STEP_MAX):
            self.ledger.mark_all_verified(check_signatures(work))
        self.verifying_s += time.perf_counter() - began

    def figures(self, traffic: Traffic) -> dict[str, Any]:
        """Return the rates, or raise `LocalError` if the ledger does not match the traffic."""
        totals, entries = self.ledger.totals(), traffic.entries
        if (totals.entries, totals.verified, totals.cards, totals.balanced) != (entries, entries, traffic.cards, True):
            raise LocalError(
                f"the measurement is invalid: the ledger has {totals}, and {entries} entries of {traffic.cards} "
                f"wristbands were sent"
            )
        count, posting_s = len(self.uploads), sum(seconds for _, seconds in self.uploads)
        fifths = (self.uploads[part * count // 5 : (part + 1) * count // 5] for part in range(5))
        return {
            "entries_per_s": round(entries / posting_s),
            "last_batch_entries_per_s": _rate(self.uploads[-1:]),
            "entries_per_s_by_fifth": [_rate(part) for part in fifths if part],
            "verified_entries_per_s": round(entries / (posting_s + self.verifying_s)),
            "cpu_us_per_entry": round(1e6 * self.cpu_s / entries, 1),
        }


def _rate(uploads: Sequence[tuple[int, float]]) -> int:
    return round(sum(entries for entries, _ in uploads) / sum(seconds for _, seconds in uploads))


def time_ledgers(traffic: Traffic, ledgers: Sequence[VenueLedger]) -> list[dict[str, Any]]:
    """Return each ledger's figures. The ledgers take turns at every upload, so that other load affects all alike."""
    freeze_loaded_objects()  # As the service does.
    timed = [TimedLedger(ledger) for ledger in ledgers]
    for upload in traffic.uploads:
        for ledger in timed:
            ledger.post(upload)
            if traffic.is_live:
                ledger.verify()
    for ledger in timed:
        ledger.verify()
    return [ledger.figures(traffic) for ledger in timed]
