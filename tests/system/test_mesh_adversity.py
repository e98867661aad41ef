"""Nodes without a network, with a wrong clock or with a damaged store."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
import trio

from mesh.core.chain import validate_batch
from mesh.core.entry import NO_PREV, decode_entry
from mesh.core.kinds import Role
from mesh.limits import TIME_MS_MAX
from mesh.payments.running.device import Device, open_device
from mesh.payments.running.notices import PeerInSync
from mesh.payments.service.program import RELEASE_YEAR, clock_warning
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from tests.support.deadline import DEADLINE_S
from tests.support.factory import LogWriter, Wristband
from tests.support.processes.commands import NODE
from tests.support.processes.nodes import Enrolled, aborts, own_venue, status, stop, until_note, until_stored
from tests.support.processes.programs import Program, run, unwrap

YEAR_S = 365.2425 * 24 * 3600


@pytest.mark.full
def test_node_without_any_network_interface_runs_and_says_so(
    tmp_path: Path, require_program: Callable[[str], str], require_system: Callable[[bool, str], None]
) -> None:
    unshare = require_program("unshare")
    allowed = subprocess.run([unshare, "--net", "true"], check=False, capture_output=True).returncode == 0
    require_system(allowed, "this user may not make network namespaces (root may)")
    bar = Enrolled(own_venue(), tmp_path, "bar A", Role.READER)
    bar.append(*aborts(2))
    options = ["run", "--dir", str(bar.directory), "--zone", "north", "--json"]
    with Program("tests.support.processes.wrapper:enter", unshare, "--net", "--", NODE, *options) as program:
        assert program.until("ready")["entries"] == 3
        assert "sales continue" in until_note(program, "no network")
        assert status(program)["links"] == []
        stop([program])


def test_only_a_clock_before_the_release_is_remarked_upon() -> None:
    remark = clock_warning(0.0)
    assert remark is not None
    assert "1970" in remark
    assert "time-based prices do not apply" in remark
    assert clock_warning((RELEASE_YEAR - 1970 + 1) * YEAR_S) is None
    assert clock_warning((2099 - 1970) * YEAR_S) is None


@pytest.mark.proves("S1.19")
async def test_devices_whose_clocks_are_wrong_exchange_everything_and_agree_on_the_money(tmp_path: Path) -> None:
    venue = own_venue()
    till, bar = venue.device("till", Role.TILL), venue.device("bar", Role.READER)
    band, of_till, of_bar = Wristband(venue, 1), LogWriter(till), LogWriter(bar)
    of_till.time_ms = TIME_MS_MAX
    band.issue(of_till, 2000)
    for _ in range(3):
        of_bar.time_ms = 0
        band.sell(of_bar, 650)
    assert {decode_entry(entry).time_ms for entry in of_bar.entries[1:]} == {0}
    directories = [_store(log, tmp_path) for log in (of_till, of_bar)]
    with trio.fail_after(DEADLINE_S):
        async with open_device(directories[0], zone="n") as one, open_device(directories[1], zone="n") as other:
            await _until_in_sync(one, other)
            accounts = [device.cards.account(band.card) for device in (one, other)]
    assert accounts[0].balance_minor == accounts[1].balance_minor == 2000 - 3 * 650
    assert len(accounts[0].counted) == len(accounts[1].counted) == 4


def _store(log: LogWriter, directory: Path) -> Path:
    """Create a device directory that has this log, with its timestamps, as its own."""
    device = log.device.write_directory(directory / log.device.certificate.name)
    store = BatchStore(device / OWN_FILE, Durability.POWER_CUT)
    with store.transaction():
        store.add_log(log.log_id, log.entries[0])
        store.add_branch(log.log_id, 0, 0, NO_PREV, parent=None, attached=True)
        store.append_batch(validate_batch(log.log_id, log.entries), 0, verified=True)
    store.close()
    return device


async def _until_in_sync(one: Device, other: Device) -> None:
    loopback = Endpoint("127.0.0.1", 0)
    notices = other.subscribe()
    async with trio.open_nursery() as nursery:
        port = await nursery.start(Network(one, NetworkSettings(loopback, mdns=False)).run)
        peers = (Endpoint("127.0.0.1", port),)
        await nursery.start(Network(other, NetworkSettings(loopback, peers, mdns=False)).run)
        async for notice in notices:
            if isinstance(notice, PeerInSync):
                break
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("file", ["own.db", "replica.db"])
def test_damaged_store_is_named_and_left_as_it_is(tmp_path: Path, file: str) -> None:
    bar = Enrolled(own_venue(), tmp_path, "bar A", Role.READER)
    bar.append(*aborts(3))
    damaged = b"no database at all" * 1000
    (bar.directory / file).write_bytes(damaged)
    done = run(NODE, "run", "--dir", bar.directory, "--zone", "north")
    assert done.returncode == 4
    assert file in done.stderr
    assert "was not modified" in unwrap(done.stderr) or "left as it was" in done.stderr
    assert (bar.directory / file).read_bytes() == damaged


@pytest.mark.full
def test_device_without_its_replica_goes_on_and_gets_everything_back(tmp_path: Path) -> None:
    venue = own_venue()
    bar_a, bar_b = Enrolled(venue, tmp_path, "bar A", Role.READER), Enrolled(venue, tmp_path, "bar B", Role.READER)
    bar_a.append(*aborts(50))
    bar_b.append(*aborts(5))
    for _ in range(2):
        with bar_a.node() as a, bar_b.node() as b:
            until_stored(b, 57)
            until_stored(a, 57)
            stop([a, b])
        assert bar_a.logs() == bar_b.logs()
        for file in bar_b.directory.glob("replica.db*"):
            file.unlink()
