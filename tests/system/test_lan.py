"""Real readers under partitions, crashes and address changes.

Each has its own network namespace, and finds its peers only by multicast.
"""

import json
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest

from mesh.core.kinds import Role
from tests.support.network.lan import Host, Lan
from tests.support.paths import TREE
from tests.support.processes.commands import NODE
from tests.support.processes.nodes import NO_HEARTBEATS, Enrolled, aborts, own_venue, until_stored
from tests.support.processes.programs import Program
from tests.support.processes.readers import (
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


@pytest.mark.proves("M1", "M3", "M4")
@pytest.mark.full
def test_bars_partitioned_killed_and_readdressed_end_byte_identical_with_every_tap_that_went_green(
    place: Lan, programs: ExitStack, tmp_path: Path
) -> None:
    venue = make_venue(tmp_path / "venue", "Riverside")
    bars = [enrol_bar(venue, place.host(f"bar {index}", "hall"), tmp_path, programs) for index in range(6)]
    first, killed, staying, moved, readdressed, late = bars
    open_all(bars[:5])
    present_all(bars[:5])
    until_converged(bars[:5])
    pay_at_all(bars[:5], "topup 20.00")
    until_converged(bars[:5])
    copy = clone(first.own_wristband, tmp_path / "copy")

    hall, yard = {bar.name for bar in bars[:3]}, {bar.name for bar in bars[3:]}
    before = [snapshot_links(bar) for bar in (first, staying, moved, readdressed)]
    for bar in (moved, readdressed, late):
        place.plug(bar.host, "yard")
    late.open()
    pay_at_all(bars[:5], "sale 0.50", times=4)
    killed.kill()
    moved.present(copy)
    moved.pay("sale 0.70")
    late.present(late.own_wristband)
    late.pay("topup 5.00")
    readdressed.host.take_address("10.88.7.7")
    alive = [first, staying, moved, readdressed, late]
    pay_at_all(alive, "sale 0.20", times=2)
    for snapshot in before:
        snapshot.until_parted(yard if snapshot.bar.name in hall else hall)

    for bar in (moved, readdressed, late):
        place.plug(bar.host, "hall")
    pay_at_all([staying, readdressed, late], "sale 0.10", times=2)  # These bars have no cloned wristband.
    killed.open()
    for bar in bars:  # Wait for the double-spend proofs, which add entries to the logs.
        bar.running.first("conflict")
    until_converged(bars)

    stop(bars)
    _assert_identical_logs(bars)
    for bar in bars:
        conflicts = [line for line in bar.running.seen if line["event"] == "conflict"]
        assert {frozenset(tap["reader"] for tap in line["taps"]) for line in conflicts} == {
            frozenset({first.name, moved.name})
        }


def _assert_identical_logs(bars: Sequence[Bar]) -> None:
    logs = stored_logs(bars[0])
    assert all(stored_logs(bar) == logs for bar in bars[1:])
    paid = {tap for bar in bars for tap in bar.paid}
    assert paid
    for bar in bars:
        assert paid <= stored_tap_ids(bar)


@pytest.mark.full
def test_node_that_hears_no_multicast_is_dialled_by_those_who_hear_it(
    place: Lan, programs: ExitStack, tmp_path: Path
) -> None:
    """Normally the node with the smaller id dials. Here that node receives no announcements."""
    venue = own_venue()
    devices = [Enrolled(venue, tmp_path, name, Role.READER) for name in ("bar A", "bar B")]
    deaf, hearing = sorted(devices, key=lambda device: device.device.certificate.node)
    hosts = [place.host(name, "hall") for name in ("deaf", "hearing")]
    place.block_multicast(hosts[0])
    running = []
    for host, device in zip(hosts, (deaf, hearing), strict=True):
        device.append(*aborts(3))
        options = ("--dir", device.directory, "--zone", "north", "--json", "--until-eof")
        running.append(programs.enter_context(host.program(NODE, "run", *options, NO_HEARTBEATS)))
    assert len({until_stored(program, 8)["digest"] for program in running}) == 1


@pytest.mark.full
def test_devices_without_a_dhcp_server_find_each_other_and_the_gateway_that_has_a_fixed_address(
    place: Lan, programs: ExitStack, tmp_path: Path
) -> None:
    venue, names = own_venue(), {"bar A", "bar B", "gate"}
    running = {}
    for name in sorted(names):
        host = place.host(name, "hall")
        if name != "gate":
            host.lose_address()
        options = ("--interface", host.address) if name == "gate" else ()
        device = Enrolled(venue, tmp_path, name, Role.READER)
        running[name] = programs.enter_context(_node(host, device, *options))
    for name, program in running.items():
        met = {name}
        while met != names:
            met.add(program.until("met")["peer"])


@pytest.mark.full
def test_device_whose_network_card_was_plugged_in_again_is_found_by_others(
    place: Lan, programs: ExitStack, tmp_path: Path
) -> None:
    """Multicast groups belong to the card, and the new one has the same address; an IPv6 one would name the card."""
    venue = own_venue()
    staying, other = (Enrolled(venue, tmp_path, name, Role.READER) for name in ("bar A", "bar B"))
    hosts = [place.host(name, "hall") for name in ("A", "B")]
    hosts[0].lose_ipv6()
    loose = programs.enter_context(_node(hosts[0], staying))
    with _node(hosts[1], other):
        loose.until("met")
    loose.until("parted")
    place.replace_interface(hosts[0], "hall")
    hosts[0].lose_ipv6()
    programs.enter_context(_node(hosts[1], other)).until("met")


def _node(host: Host, device: Enrolled, *options: str) -> Program:
    return host.program(
        NODE, "run", "--dir", device.directory, "--zone", "north", "--json", "--until-eof", NO_HEARTBEATS, *options
    )


@pytest.mark.soak
def test_evening_of_twelve_bars_ends_byte_identical_on_every_disk(place: Lan, tmp_path: Path) -> None:
    """Two partitions, kill -9, power lost, a clone: experiments/012_real_venue says what it measured."""
    assert place.hosts == []
    result = tmp_path / "result.json"
    evening = [sys.executable, str(TREE / "experiments/012_real_venue/run.py"), str(result)]
    done = subprocess.run(evening, check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    at_the_end = json.loads(result.read_text(encoding="utf-8"))["at_the_end"]
    assert at_the_end["byte_identical"]
    assert (at_the_end["taps_missing_anywhere"], at_the_end["findings_of_log_verify"]) == (0, 0)
    assert at_the_end["nodes_that_surfaced_the_clone"] == 12
