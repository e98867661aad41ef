"""Measure the convergence of twelve real readers in network namespaces, through partitions and crashes.

    sudo .venv/bin/python experiments/012_real_venue/run.py [RESULT]

Needs root, iproute2 and util-linux. The host's network is not affected. See README.md.
"""

import os
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

HERE = Path(__file__).parent
sys.path.insert(0, str(HERE.parents[1]))

from mesh.core.certificate import parse_venue_root  # noqa: E402 - needs the path set above
from mesh.core.kinds import Role  # noqa: E402
from mesh.payments.storage.verify import verify_store  # noqa: E402
from mesh.shell.identity.keys import ROOT_FILE, read_certificate  # noqa: E402
from mesh.testing.virtual.authority import VenueAuthority  # noqa: E402
from tests.support.hardware.wristbands import until_gone  # noqa: E402
from tests.support.network.lan import Host, Lan, lan  # noqa: E402
from tests.support.processes.commands import VENUE  # noqa: E402
from tests.support.processes.nodes import NODE, Enrolled  # noqa: E402
from tests.support.processes.programs import Program, run_ok  # noqa: E402
from tests.support.processes.readers import (  # noqa: E402
    Bar,
    clone,
    enrol_bar,
    make_venue,
    open_all,
    pay_at_all,
    present_all,
    snapshot_links,
    stop,
    stored_logs,
    stored_tap_ids,
    until_converged,
)
from tools.results import write_result  # noqa: E402

NODES: Final = 12
IDLE_S: Final = 60.0
PAIRS: Final = 4
PARTITION_S: Final = 60.0
"""Long enough for mDNS queries to back off."""
Result = dict[str, Any]


class Stopwatch:
    def __init__(self) -> None:
        self._began = time.monotonic()

    def read(self) -> float:
        return round(time.monotonic() - self._began, 2)


def log_progress(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')}  {text}", file=sys.stderr, flush=True)


def median(values: Sequence[float]) -> float:
    return sorted(values)[len(values) // 2]


def cpu_s(program: Program) -> float:
    """User and system time of a running process (proc(5))."""
    fields = Path(f"/proc/{program.process.pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def peak_mib(program: Program) -> float:
    for line in Path(f"/proc/{program.process.pid}/status").read_text(encoding="utf-8").splitlines():
        if line.startswith("VmHWM:"):
            return round(int(line.split()[1]) / 1024, 1)
    raise AssertionError("the process status has no VmHWM")


def bytes_sent(bars: Sequence[Bar]) -> list[int]:
    return [bar.host.bytes_moved()["sent"] for bar in bars]


def partition(network: Lan, segments: dict[str, list[Bar]]) -> None:
    """Move each segment to its own switch, make sales, and wait until all links between segments time out."""
    live = [bar for bars in segments.values() for bar in bars]
    before = [snapshot_links(bar) for bar in live]
    names = {segment: {bar.name for bar in bars} for segment, bars in segments.items()}
    for segment, bars in segments.items():
        for bar in bars:
            network.plug(bar.host, segment)
    pay_at_all(live, "sale 0.10", times=5)
    for links in before:
        for inside in names.values():
            if links.bar.name not in inside:
                links.until_parted(inside)
    pay_at_all(live, "sale 0.20")


def heal(network: Lan, bars: Sequence[Bar], switch: str) -> Result:
    """Reconnect all readers to one switch, and measure the time and traffic until they converge."""
    before = bytes_sent(bars)
    watch = Stopwatch()
    for bar in bars:
        network.plug(bar.host, switch)
    until_converged(bars)
    elapsed = watch.read()
    moved = [after - earlier for after, earlier in zip(bytes_sent(bars), before, strict=True)]
    return {"identical_s": elapsed, "bytes_sent_per_node": {"median": median(moved), "most": max(moved)}}


def measure_failure_detection(network: Lan, peers: Sequence[Bar], gone: Bar, *, power_lost: bool) -> Result:
    """Kill a node and measure the time until all its peers have dropped their links to it."""
    before = [snapshot_links(bar) for bar in peers]
    watch = Stopwatch()
    if power_lost:
        network.cut(gone.host)
    gone.kill()
    for links in before:
        links.until_parted({gone.name})
    return {"peers_linked": sum(gone.name in links.names for links in before), "all_noticed_s": watch.read()}


def measure_discovery(network: Lan, directory: Path, programs: ExitStack) -> float:
    """Start pairs of nodes on separate networks, join these after a minute, and time the discovery."""
    pairs: list[list[tuple[Host, Program]]] = []
    for number in range(PAIRS):
        venue = VenueAuthority(f"Strangers {number}")
        pairs.append([])
        for side in ("left", "right"):
            host = network.host(f"{side} {number}", f"{side}{number}")
            device = Enrolled(venue, directory / str(number), host.name, Role.READER)
            options = ("--dir", device.directory, "--zone", "field", "--json")
            pairs[-1].append((host, programs.enter_context(host.program(NODE, "run", *options))))
    for pair in pairs:
        for _, program in pair:
            program.until("ready")
    time.sleep(PARTITION_S)
    watch = Stopwatch()
    for number, (_, (right, _)) in enumerate(pairs):
        network.plug(right, f"left{number}")
    for (_, left), _ in pairs:
        left.until_within(300, "met")
    elapsed = watch.read()
    for pair in pairs:
        for _, program in pair:
            program.kill()
    return elapsed


def measure_idle(bars: Sequence[Bar]) -> Result:
    """Measure the traffic and CPU use of converged nodes without sales."""
    bytes_before, cpu_before, watch = bytes_sent(bars), [cpu_s(bar.running) for bar in bars], Stopwatch()
    time.sleep(IDLE_S)
    elapsed = watch.read()
    rates = [(after - before) / elapsed for after, before in zip(bytes_sent(bars), bytes_before, strict=True)]
    cpu = [(cpu_s(bar.running) - before) / elapsed for bar, before in zip(bars, cpu_before, strict=True)]
    return {
        "links_per_node": {"median": median([len(snapshot_links(bar).names) for bar in bars])},
        "bytes_sent_per_node_s": {"median": round(median(rates)), "most": round(max(rates))},
        "cpu_share_per_node": {"median": round(median(cpu), 4), "most": round(max(cpu), 4)},
    }


def run_scenario(network: Lan, directory: Path, programs: ExitStack) -> tuple[list[Bar], Result]:
    """Run the fault scenario, which ends with all readers in sync."""
    venue = make_venue(directory / "venue", "Riverside")
    run_ok(VENUE, "limits", "--venue", venue, "--taps=60", "--velocity=60/10m")  # There is no ledger to renew them.
    bars = [enrol_bar(venue, network.host(f"bar {index}", "hall"), directory, programs) for index in range(NODES)]
    early, late = bars[:-1], bars[-1]
    result: Result = {}
    watch = Stopwatch()
    open_all(early)
    result["all_ready_s"] = watch.read()
    until_converged(early)
    result["all_ready_and_identical_s"] = watch.read()
    present_all(early)
    log_progress("top-ups and sales")
    pay_at_all(early, "topup 30.00")
    pay_at_all(early, "sale 0.10", times=20)
    watch = Stopwatch()
    until_converged(early)
    result["identical_after_the_last_tap_s"] = watch.read()
    copy = clone(early[0].own_wristband, directory / "copy")

    log_progress("process kill and power loss")
    result["killed"] = measure_failure_detection(network, early[:-1], early[10], power_lost=False)
    result["power_lost"] = measure_failure_detection(network, early[:-2], early[9], power_lost=True)

    log_progress("three partitions, a clone and a new node")
    network.plug(late.host, "hill")
    network.plug(early[9].host, "hall")
    segments = {"hall": early[:4], "yard": early[4:7], "hill": early[7:9]}
    open_all([late])
    present_all([late])
    partition(network, segments)
    early[5].present(copy)
    early[5].pay("sale 0.70")
    late.pay("topup 5.00")
    early[6].host.take_address("10.88.7.7")
    live = [*early[:9], late]
    result["healed_from_three_islands"] = heal(network, live, "hall")
    for bar in (early[0], early[5]):
        # The wristband and its clone are now blocked everywhere, so use new ones.
        bar.present(bar.images / f"{bar.directory.name}-next")
        bar.pay("topup 30.00")

    log_progress("two partitions, with the restarted nodes in one")
    restarted = [early[9], early[10]]
    open_all(restarted)
    for bar in restarted:
        # A wristband that stayed on the reader may have paid just before the crash, so it must be removed first.
        bar.remove_wristband()
        until_gone(bar.running)
    present_all(restarted)
    everyone = [*early, late]
    until_converged(everyone)
    partition(network, {"hall": everyone[:6], "yard": everyone[6:]})
    result["healed_from_two_halves"] = heal(network, everyone, "yard")

    log_progress("idle for a minute")
    result["idle"] = measure_idle(everyone)
    return everyone, result


def audit_stores(bars: Sequence[Bar], root: Path) -> Result:
    """Check that the stores are identical and valid, and contain every approved tap."""
    reference = stored_logs(bars[0])
    paid = {tap for bar in bars for tap in bar.paid}
    venue = parse_venue_root(read_certificate(root, "the root"))
    verdicts = [verify_store(bar.directory, venue) for bar in bars]
    conflicts = [{line["card"] for line in bar.running.seen if line["event"] == "conflict"} for bar in bars]
    return {
        "byte_identical": all(stored_logs(bar) == reference for bar in bars[1:]),
        "logs": len(reference),
        "entries": sum(map(len, reference.values())),
        "entry_bytes": sum(len(entry) // 2 for log in reference.values() for entry in log),
        "taps_paid": len(paid),
        "taps_missing_anywhere": sum(len(paid - stored_tap_ids(bar)) for bar in bars),
        "findings_of_log_verify": sum(len(verdict.findings) for verdict in verdicts),
        "nodes_that_surfaced_the_clone": sum(len(cards) == 1 for cards in conflicts),
    }


def main(target: Path) -> None:
    watch = Stopwatch()
    with TemporaryDirectory() as directory, lan() as network, ExitStack() as programs:
        apart = measure_discovery(network, Path(directory), programs)
        bars, result = run_scenario(network, Path(directory), programs)
        moved = [bar.host.bytes_moved() for bar in bars]
        cpu = [round(cpu_s(bar.running), 2) for bar in bars]
        peaks = [peak_mib(bar.running) for bar in bars]
        stop(bars)
        at_the_end = audit_stores(bars, bars[0].directory / ROOT_FILE)
    result = {
        "nodes": NODES,
        "at_the_end": at_the_end,
        "strangers": {"pairs": PAIRS, "apart_s": PARTITION_S, "all_met_s": apart},
        **result,
        "bytes_per_node": {
            direction: {"median": median(v), "most": max(v)} for direction, v in _by_direction(moved).items()
        },
        "cpu_s_per_node": {"median": median(cpu), "most": max(cpu)},
        "peak_mib_per_node": {"median": median(peaks), "most": max(peaks)},
        "wall_s": round(watch.read()),
    }
    write_result(target, result)
    assert at_the_end["byte_identical"] and not at_the_end["taps_missing_anywhere"]
    assert not at_the_end["findings_of_log_verify"]


def _by_direction(moved: Sequence[dict[str, int]]) -> dict[str, list[int]]:
    return {direction: [counters[direction] for counters in moved] for direction in ("sent", "received")}


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else HERE / "result.json")
