"""`tapmesh bench sync`: throughput of a full replication, compared with a decode-and-insert baseline.

Two processes connect over TLS on loopback. The receiver measures from connecting until every wristband can be queried
and the last batch is committed. The baseline runs in every round, so that it sees the same load. So does a bare node,
which receives the same entries without payment views. Medians are reported.
"""

import json
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from mesh.bench.machine import describe_machine
from mesh.bench.workload import BenchVenue, WorkloadSize
from mesh.errors import LocalError

_PROCESS = ("-m", "mesh.bench.sync_process")


@dataclass(frozen=True, slots=True)
class SyncRound:
    """The JSON output of the sender, the receiver, the bare node and the baseline (`limit`) in one round."""

    sender: dict[str, Any]
    receiver: dict[str, Any]
    bare: dict[str, Any]
    limit: dict[str, Any]

    @property
    def entries_per_s(self) -> float:
        return float(self.receiver["entries"] / self.receiver["synced_s"])

    @property
    def bare_entries_per_s(self) -> float:
        return float(self.bare["entries"] / self.bare["synced_s"])


def measure_sync(size: WorkloadSize, rounds: int, seed: int, report: Callable[[str], None]) -> dict[str, Any]:
    """Run the benchmark and return its JSON result. Raise `LocalError` if the replicated data is wrong."""
    with tempfile.TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        report(f"signing {size.entries} entries of {size.logs} logs over {size.cards} wristbands")
        venue = BenchVenue(Path(scratch))
        sender, receiver, bare_node = map(venue.device, ("sender", "receiver", "bare node"))
        venue.publish(sender, receiver, bare_node)
        entry_bytes = venue.fill(sender, size, seed).entry_bytes
        results = []
        for number in range(rounds):
            results.append(_run_round(size, sender, receiver, bare_node))
            report(f"round {number + 1} of {rounds}: {results[-1].entries_per_s:,.0f} entries/s")
        return _summarise(size, results, entry_bytes)


def _run_round(size: WorkloadSize, sender: Path, receiver: Path, bare_node: Path) -> SyncRound:
    """Replicate everything once. Raise `LocalError` if the receiver's counts differ from the workload's."""
    with serve_logs(sender) as sent:
        received, bare = _receive("receive", receiver, sent), _receive("bare", bare_node, sent)
    expected = {"entries": size.entries, "cards": size.cards, "conflicts": size.clones}
    actual = {key: received[key] for key in expected}
    if actual != expected:
        raise LocalError(f"the measurement is invalid: {expected} was sent, {actual} was found")
    return SyncRound(sent, received, bare, _run_worker("limit", str(sender)))


def _receive(mode: str, device: Path, sender: dict[str, Any]) -> dict[str, Any]:
    """Replicate into a copy of the device, so that it starts each round empty."""
    with tempfile.TemporaryDirectory(dir=device.parent) as scratch:
        return _run_worker(mode, shutil.copytree(device, f"{scratch}/copy"), str(sender["port"]), sender["digest"])


@contextmanager
def serve_logs(directory: Path) -> Iterator[dict[str, Any]]:
    """Run a peer that serves the logs in `directory`. Yield its report, which gains its peak memory after the block."""
    command = [sys.executable, *_PROCESS, "send", str(directory)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as peer:
        assert peer.stdin is not None and peer.stdout is not None
        report = json.loads(peer.stdout.readline())
        try:
            yield report
        finally:
            peer.stdin.close()
            last_line = peer.stdout.read()
        report.update(json.loads(last_line))


def _run_worker(*arguments: str) -> dict[str, Any]:
    process = subprocess.run([sys.executable, *_PROCESS, *arguments], stdout=subprocess.PIPE, text=True, check=True)
    result: dict[str, Any] = json.loads(process.stdout)
    return result


def _summarise(size: WorkloadSize, rounds: list[SyncRound], entry_bytes: int) -> dict[str, Any]:
    def median(value: Callable[[SyncRound], float]) -> float:
        return statistics.median(map(value, rounds))

    limit = median(lambda sample: sample.limit["entries_per_s"])
    bare_share = median(lambda sample: sample.bare_entries_per_s / sample.limit["entries_per_s"])
    return {
        "entries_per_s": round(median(lambda sample: sample.entries_per_s)),
        "all_signatures_verified_s": round(median(lambda sample: sample.receiver["verified_s"]), 2),
        "wire_bytes_per_entry": round(median(lambda sample: sample.receiver["wire_bytes"]) / size.entries, 1),
        "peak_rss_mb": {
            "sender": round(median(lambda sample: sample.sender["peak_rss_mb"]), 1),
            "receiver": round(median(lambda sample: sample.receiver["peak_rss_mb"]), 1),
        },
        "share_of_limit": round(median(lambda sample: sample.entries_per_s / sample.limit["entries_per_s"]), 3),
        "bare_entries_per_s": round(median(lambda sample: sample.bare_entries_per_s)),
        "bare_share_of_limit": round(bare_share, 3),
        "limit_entries_per_s": round(limit),
        "entries": size.entries,
        "logs": size.logs,
        "cards": size.cards,
        "conflicts_found": size.clones,
        "entry_bytes": round(entry_bytes / size.entries, 1),
        "body_bytes": rounds[0].receiver["body_bytes"],
        "receiver_cpu_s": round(median(lambda sample: sample.receiver["cpu_s"]), 2),
        "disk_bytes_per_entry": round(median(lambda sample: sample.receiver["disk_bytes"]) / size.entries, 1),
        "rounds": [round(sample.entries_per_s) for sample in rounds],
        "machine": describe_machine(),
    }
