"""Profile the receive path of a full sync and print JSON. See README.md.

    python experiments/001_sync_ceiling/run.py [--entries 200000] [--rounds 5] > result.json

Each stage is timed in isolation on the same batches. `tapmesh bench sync` then measures the whole path. Results are
median microseconds per entry.
"""

from __future__ import annotations

import argparse
import json
import ssl
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import cast

from mesh.bench.sync import measure_sync
from mesh.bench.workload import BenchVenue, WorkloadSize
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis, encode_batch, parse_genesis, split_batch, validate_batch, verify_tip
from mesh.core.codec import are_canonical, decode_all_unchecked
from mesh.core.entry import NO_PREV, SIGNATURE_BYTES, check_fields, entry_id
from mesh.core.kinds import Kind
from mesh.entries.tap_body import decode_taps
from mesh.replication.messages import BatchMessage, decode_message, encode_message
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.tls import client_context, server_context
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.views.wristbands.view import WristbandsView

PAYLOAD_HEADER = 0x87
TLS_RECORD_BYTES = 16 * 1024


class Stopwatch:
    """Adds up seconds by stage."""

    def __init__(self) -> None:
        self.seconds: dict[str, float] = {}

    @contextmanager
    def stage(self, name: str) -> Iterator[None]:
        started = time.perf_counter()
        yield
        self.seconds[name] = self.seconds.get(name, 0.0) + time.perf_counter() - started


def time_stages(frames: list[bytes], genesis: dict[bytes, Genesis], directory: Path) -> dict[str, float]:
    """Return the seconds that each receive stage takes for all frames."""
    watch = Stopwatch()
    view = WristbandsView()
    for log_id, first in genesis.items():
        view.open_log(log_id, first)
    batches: list[EntryBatch] = []
    for frame in frames:
        with watch.stage("frame: decode the message"):
            message = cast(BatchMessage, decode_message(frame))
        with watch.stage("entries: split the run"):
            entries = split_batch(message.count, message.blob)
        with watch.stage("entries: decode, types, canonical, hash, links"):
            batch = validate_batch(message.log_id, entries, message.blob)
        with watch.stage("signature of the last entry"):
            verify_tip(batch, genesis[batch.log_id].certificate.log_key)
        with watch.stage("view: decode taps, apply the rules, find conflicts"):
            view.fold(batch)
        batches.append(batch)
    with watch.stage("store: insert runs"):
        _insert(batches, genesis, directory)
    _time_validation_steps(batches, watch)
    _time_tap_decoding(batches, watch)
    return watch.seconds


def _time_validation_steps(batches: list[EntryBatch], watch: Stopwatch) -> None:
    for batch in batches:
        payloads = [entry[:-SIGNATURE_BYTES] for entry in batch.entries]
        with watch.stage("  of which CBOR decode"):
            fields = decode_all_unchecked(payloads)
        with watch.stage("  of which types and ranges"):
            for entry_fields in fields:
                check_fields(entry_fields)
        with watch.stage("  of which re-encode and compare"):
            are_canonical(batch.fields, payloads, PAYLOAD_HEADER)
        with watch.stage("  of which SHA-256 of the entry"):
            for entry in batch.entries:
                entry_id(entry)


def _time_tap_decoding(batches: list[EntryBatch], watch: Stopwatch) -> None:
    for batch in batches:
        bodies = [fields[6] for fields in batch.fields if fields[5] == Kind.TAP]
        with watch.stage("  of which decode and re-encode the taps' bodies"):
            decode_taps(bodies)


def _insert(batches: list[EntryBatch], genesis: dict[bytes, Genesis], directory: Path) -> None:
    with tempfile.TemporaryDirectory(dir=directory) as scratch:
        store = BatchStore(Path(scratch) / "alone.db", Durability.PROCESS)
        for offset in range(0, len(batches), 20):
            with store.transaction():
                for batch in batches[offset : offset + 20]:
                    if batch.first_seq == 0:
                        store.add_log(batch.log_id, genesis[batch.log_id].entry)
                        store.add_branch(batch.log_id, 0, 0, NO_PREV, parent=None, attached=True)
                    store.append_batch(batch, 0, verified=False)
        store.close()


def tls_seconds(data: bytes, sender: Path, receiver: Path) -> float:
    """Time TLS decryption in memory, without sockets or an event loop."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = server_context(load_identity(sender)).wrap_bio(outgoing, incoming, server_side=True)
    client = client_context(load_identity(receiver)).wrap_bio(incoming, outgoing)
    for _ in range(4):
        for end in (client, server):
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue
    elapsed = 0.0
    for offset in range(0, len(data), TLS_RECORD_BYTES):
        server.write(data[offset : offset + TLS_RECORD_BYTES])
        started = time.perf_counter()
        client.read(TLS_RECORD_BYTES)
        elapsed += time.perf_counter() - started
    return elapsed


def load(directory: Path, root: VenueRoot) -> tuple[list[bytes], dict[bytes, Genesis]]:
    """Return the sender's frames without length prefixes, and each log's genesis."""
    store = BatchStore(directory / REPLICA_FILE, Durability.PROCESS, read_only=True)
    frames: list[bytes] = []
    genesis: dict[bytes, Genesis] = {}
    for log in store.logs():
        genesis[log.log_id] = parse_genesis(log.genesis, root)
        batches = store.runs(log.log_id)
        frames += [encode_message(BatchMessage(log.log_id, len(batch), encode_batch(batch)))[4:] for batch in batches]
    store.close()
    return frames, genesis


def measure(scale: WorkloadSize, rounds: int, report: Callable[[str], None]) -> dict[str, object]:
    samples: list[dict[str, float]] = []
    with tempfile.TemporaryDirectory(prefix="tapmesh-ceiling-") as scratch:
        bench = BenchVenue(Path(scratch))
        sender, receiver = bench.device("sender"), bench.device("receiver")
        bench.fill(sender, scale, seed=1)
        frames, genesis = load(sender, bench.root)
        for number in range(rounds):
            seconds = time_stages(frames, genesis, bench.directory)
            seconds["TLS: decrypt records"] = tls_seconds(b"".join(frames), sender, receiver)
            samples.append(seconds)
            report(f"stages, round {number + 1} of {rounds}")
    isolated = {
        name: round(statistics.median(seconds[name] for seconds in samples) / scale.entries * 1e6, 2)
        for name in samples[0]
    }
    bench_result = measure_sync(scale, rounds, 1, report)
    whole = 1e6 / bench_result["entries_per_s"]
    summed = sum(cost for name, cost in isolated.items() if not name.startswith("  "))
    return {
        "us_per_entry_alone": isolated,
        "us_per_entry_sum_of_stages": round(summed, 2),
        "us_per_entry_whole_path": round(whole, 2),
        "us_per_entry_left": round(whole - summed, 2),
        "bench_sync": bench_result,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--entries", type=int, default=200_000)
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    freeze_loaded_objects()
    scale = WorkloadSize(args.entries, 50, args.entries * 2 // 5, 100)
    result = measure(scale, args.rounds, lambda text: print(text, file=sys.stderr))
    print(json.dumps(result, indent=2))


if __name__ == "__main__":
    main()
