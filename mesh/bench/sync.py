"""`tapmesh bench sync`: how fast a node takes in everything another one holds, and how near that is to the ceiling.

Two processes on loopback over TLS. The clock runs in the receiver, from connect until the last card can be queried and
the last run is committed as replica.db promises. Sender, receiver and ceiling take turns in every round, so that they
see the same machine; medians are reported.
"""

from __future__ import annotations

import json
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from mesh.bench.machine import describe_machine
from mesh.bench.workload import BenchVenue, WorkloadSize
from mesh.errors import LocalError

_PROCESS = [sys.executable, "-m", "mesh.bench.sync_process"]


@dataclass(frozen=True, slots=True)
class SyncRound:
    """One measurement: what sender, receiver and ceiling printed."""

    sender: dict[str, Any]
    receiver: dict[str, Any]
    limit: dict[str, Any]

    @property
    def entries_per_s(self) -> float:
        return float(self.receiver["entries"] / self.receiver["synced_s"])


def measure_sync(scale: WorkloadSize, rounds: int, seed: int, say: Callable[[str], None]) -> dict[str, Any]:
    """Run the measurement; the result is what `--json` prints. LocalError if what arrived is not what was sent."""
    with tempfile.TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        say(f"signing {scale.entries} entries of {scale.logs} logs over {scale.cards} cards")
        track = SyncBenchmark(Path(scratch), scale, seed)
        results = []
        for number in range(rounds):
            results.append(track.run_round())
            say(f"round {number + 1} of {rounds}: {results[-1].entries_per_s:,.0f} entries/s")
        return track.summary(results)


class SyncBenchmark:
    """A device that holds `scale`, and one that takes it in anew in each round."""

    def __init__(self, directory: Path, scale: WorkloadSize, seed: int) -> None:
        bench = BenchVenue(directory)
        self._scale = scale
        self._sender, self._receiver = bench.device("sender"), bench.device("receiver")
        self._fresh = directory / "fresh"
        self._entry_bytes = bench.fill(self._sender, scale, seed).entry_bytes

    def run_round(self) -> SyncRound:
        """Take everything in once. LocalError if what arrived is not what was sent."""
        shutil.rmtree(self._fresh, ignore_errors=True)
        shutil.copytree(self._receiver, self._fresh)
        serving = subprocess.Popen(
            [*_PROCESS, "send", str(self._sender)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert serving.stdin is not None and serving.stdout is not None
        try:
            ready = json.loads(serving.stdout.readline())
            received = _run_worker("receive", str(self._fresh), str(ready["port"]), ready["digest"])
            serving.stdin.close()
            sent = json.loads(serving.stdout.readline())
        finally:
            serving.stdin.close()
            serving.wait()
        expected = {"entries": self._scale.entries, "cards": self._scale.cards, "conflicts": self._scale.clones}
        found = {key: received[key] for key in expected}
        if found != expected:
            raise LocalError(f"the measurement does not count: {expected} was sent, {found} was found")
        return SyncRound(sent, received, _run_worker("limit", str(self._sender)))

    def summary(self, rounds: list[SyncRound]) -> dict[str, Any]:
        """What `--json` prints."""
        return _summarise(self._scale, rounds, self._entry_bytes)


def _run_worker(*arguments: str) -> dict[str, Any]:
    done = subprocess.run([*_PROCESS, *arguments], stdout=subprocess.PIPE, text=True, check=True)
    result: dict[str, Any] = json.loads(done.stdout)
    return result


def _summarise(scale: WorkloadSize, rounds: list[SyncRound], entry_bytes: int) -> dict[str, Any]:
    def median(value: Callable[[SyncRound], float]) -> float:
        return statistics.median(map(value, rounds))

    limit = median(lambda each: each.limit["entries_per_s"])
    return {
        "entries_per_s": round(median(lambda each: each.entries_per_s)),
        "all_signatures_verified_s": round(median(lambda each: each.receiver["verified_s"]), 2),
        "wire_bytes_per_entry": round(median(lambda each: each.receiver["wire_bytes"]) / scale.entries, 1),
        "peak_rss_mb": {
            "sender": round(median(lambda each: each.sender["peak_rss_mb"]), 1),
            "receiver": round(median(lambda each: each.receiver["peak_rss_mb"]), 1),
        },
        "share_of_limit": round(median(lambda each: each.entries_per_s / each.limit["entries_per_s"]), 3),
        "limit_entries_per_s": round(limit),
        "entries": scale.entries,
        "logs": scale.logs,
        "cards": scale.cards,
        "conflicts_found": scale.clones,
        "entry_bytes": round(entry_bytes / scale.entries, 1),
        "body_bytes": rounds[0].receiver["body_bytes"],
        "receiver_cpu_s": round(median(lambda each: each.receiver["cpu_s"]), 2),
        "disk_bytes_per_entry": round(median(lambda each: each.receiver["disk_bytes"]) / scale.entries, 1),
        "rounds": [round(each.entries_per_s) for each in rounds],
        "machine": describe_machine(),
    }
