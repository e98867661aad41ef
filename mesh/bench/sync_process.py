"""Worker processes of `tapmesh bench sync`. Run as a module; prints JSON.

sync_process send DIR                   serve DIR's logs; print the port, and exit when stdin closes
sync_process receive DIR PORT DIGEST    replicate until the frontier has DIGEST, verify signatures, print the timings
sync_process bare DIR PORT DIGEST       replicate with the node of :mod:`mesh.node`, which has no payment views
sync_process limit DIR                  baseline: decode, check links and insert, without network, views or TLS
"""

import json
import resource
import socket
import struct
import sys
import tempfile
import time
from functools import partial
from itertools import batched
from pathlib import Path

import click
import trio

from mesh.core.chain import encode_batch, split_batch, validate_batch
from mesh.core.entry import NO_PREV, decode_entry
from mesh.core.kinds import Kind
from mesh.node.host import IndexHost
from mesh.node.index import CHECKPOINT_FORMAT
from mesh.payments.entries.tap_body import decode_taps
from mesh.payments.running.device import Device, open_device
from mesh.shell.devices.host import Host, open_host
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.net.tls_stream import TlsStream
from mesh.shell.storage.store import REPLICA_FILE, BatchStore, Durability
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.runtime import SYSTEM_RUNTIME

LOOPBACK = "127.0.0.1"


def _peak_rss_mb() -> float:
    """Read VmHWM. `ru_maxrss` would include the parent's memory from before the exec."""
    status = Path("/proc/self/status").read_text(encoding="ascii")
    line = next(line for line in status.splitlines() if line.startswith("VmHWM:"))
    return int(line.split()[1]) / 1024


def _print_json(**values: object) -> None:
    click.echo(json.dumps(values))


def _wire_bytes(network: Network) -> int:
    """Sum the bytes received on all links, including TLS overhead (`tcpi_bytes_received` in Linux's `tcp_info`)."""
    total = 0
    for link in network.links.values():
        assert isinstance(link.stream, TlsStream), "the benchmark uses TLS links"
        info = link.stream.transport_stream.socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
        total += struct.unpack_from("Q", info, 128)[0]
    return total


async def send(directory: Path) -> None:
    async with open_device(directory) as device, trio.open_nursery() as nursery:
        freeze_loaded_objects()
        network = Network(device, NetworkSettings(Endpoint(LOOPBACK, 0), mdns=False))
        port = await nursery.start(network.run)
        _print_json(port=port, entries=device.entries_held, digest=device.node.frontier.digest().hex())
        await trio.to_thread.run_sync(sys.stdin.read, abandon_on_cancel=True)
        _print_json(peak_rss_mb=_peak_rss_mb())
        nursery.cancel_scope.cancel()


async def receive(directory: Path, port: int, digest: str) -> None:
    async with open_device(directory) as device, trio.open_nursery() as nursery:
        freeze_loaded_objects()
        entries_before = device.entries_held
        started = time.perf_counter()
        network = await _replicate(device, nursery, port, digest)
        synced_s = time.perf_counter() - started
        usage = resource.getrusage(resource.RUSAGE_SELF)
        wire_bytes = _wire_bytes(network)
        totals = _query_wristbands(device)
        await device.verifier.wait_idle()
        _print_json(
            synced_s=synced_s,
            verified_s=time.perf_counter() - started,
            cpu_s=usage.ru_utime + usage.ru_stime,
            wire_bytes=wire_bytes,
            peak_rss_mb=_peak_rss_mb(),
            entries=device.entries_held - entries_before,
            body_bytes=await _body_bytes(device),
            disk_bytes=_disk_bytes(directory),
            **totals,
        )
        nursery.cancel_scope.cancel()


async def receive_bare(directory: Path, port: int, digest: str) -> None:
    identity = load_identity(directory)
    create = partial(IndexHost, identity)
    opened = open_host(identity, create, program=CHECKPOINT_FORMAT, runtime=SYSTEM_RUNTIME, progress=None)
    async with opened as host, trio.open_nursery() as nursery:
        freeze_loaded_objects()
        entries_before = host.entries_held
        started = time.perf_counter()
        await _replicate(host, nursery, port, digest)
        _print_json(synced_s=time.perf_counter() - started, entries=host.entries_held - entries_before)
        nursery.cancel_scope.cancel()


def _disk_bytes(directory: Path) -> int:
    return sum(path.stat().st_size for path in directory.glob("replica.db*"))


async def _body_bytes(device: Device) -> int:
    """Return the size of a sample tap entry's body."""
    log = max(device.node.frontier.logs.values(), key=lambda log: log.branches[0].head.seq)
    (entry,) = await device.read_entry(log.log_id, log.branches[0].head.seq)
    return len(decode_entry(entry).body)


async def _replicate(host: Host, nursery: trio.Nursery, port: int, digest: str) -> Network:
    """Connect to the sender, and wait until all entries are received, applied and committed."""
    network = Network(host, NetworkSettings(Endpoint(LOOPBACK, 0), peers=(Endpoint(LOOPBACK, port),), mdns=False))
    await nursery.start(network.run)
    # Poll, because a completion hook would slow down production code.
    while host.node.pending_logs or host.node.frontier.digest().hex() != digest:  # noqa: ASYNC110
        await trio.sleep(0.002)
    await host.replica.flushed()
    return network


def _query_wristbands(device: Device) -> dict[str, int]:
    """Query every wristband, to confirm that the replicated data is usable."""
    wristbands = list(device.cards.cards())
    balance = sum(device.cards.account(wristband).balance_minor for wristband in wristbands)
    return {"cards": len(wristbands), "balance_minor": balance, "conflicts": len(device.cards.all_conflicts())}


def measure_baseline(directory: Path) -> None:
    """Time only decoding, hash link checks and inserts, in one thread."""
    source = BatchStore(directory / REPLICA_FILE, Durability.PROCESS, read_only=True)
    batches = [(log.log_id, entries) for log in source.logs() for entries in source.runs(log.log_id)]
    encoded = [(log_id, len(entries), encode_batch(entries)) for log_id, entries in batches]
    genesis = {log.log_id: log.genesis for log in source.logs()}
    with tempfile.TemporaryDirectory(dir=directory) as scratch:
        store = BatchStore(Path(scratch) / "limit.db", Durability.PROCESS)
        freeze_loaded_objects()
        started = time.perf_counter()
        count = 0
        for part in batched(encoded, 40):
            with store.transaction():
                for log_id, entries, blob in part:
                    batch = validate_batch(log_id, split_batch(entries, blob), blob)
                    decode_taps([fields[6] for fields in batch.fields if fields[5] == Kind.TAP])
                    if batch.first_seq == 0:
                        store.add_log(log_id, genesis[log_id])
                        store.add_branch(log_id, 0, 0, NO_PREV, parent=None, attached=True)
                    store.append_batch(batch, 0, verified=False)
                    count += entries
        elapsed_s = time.perf_counter() - started
        store.close()
    _print_json(entries_per_s=count / elapsed_s)


def main(arguments: list[str]) -> None:
    match arguments:
        case ["send", directory]:
            trio.run(send, Path(directory))
        case ["receive", directory, port, digest]:
            trio.run(receive, Path(directory), int(port), digest)
        case ["bare", directory, port, digest]:
            trio.run(receive_bare, Path(directory), int(port), digest)
        case ["limit", directory]:
            measure_baseline(Path(directory))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
