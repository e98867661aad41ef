"""Devices with real TLS and mDNS on loopback: duplicate identities, duplicate links, probes and reconnects."""

import gc
import shutil
import threading
from contextlib import asynccontextmanager, suppress
from copy import replace
from pathlib import Path

import pytest
import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.doctor.checks import ExaminedDevice, Severity
from mesh.payments.doctor.network import check_network
from mesh.payments.running.device import open_device
from mesh.replication import link_policy
from mesh.replication.close_reasons import Cause
from mesh.replication.messages import Bye, encode_message
from mesh.replication.overlay_state import DialCandidate
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.duplicate_identity import DUPLICATE_WARNING_S, DuplicateDetector
from mesh.shell.net.link import Link
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.net.probe import Prober, ProbeVerdict, answer_probe
from mesh.shell.net.tls import PROBE_PROTOCOL, client_context, server_context
from tests.support.deadline import DEADLINE_S
from tests.support.factory import Venue
from tests.support.processes.deployment import HOST
from tests.support.processes.nodes import Enrolled, own_venue


@pytest.fixture
def bars(tmp_path):
    venue = own_venue()
    return [Enrolled(venue, tmp_path, name, Role.READER) for name in ("A", "B")]


@pytest.fixture
def copy(bars, tmp_path):
    return shutil.copytree(bars[0].directory, tmp_path / "copy")


@asynccontextmanager
async def running(directory, *peers, mdns=False, report=lambda text: None):
    settings = NetworkSettings(Endpoint(HOST, 0), tuple(Endpoint(HOST, peer.port) for peer in peers), mdns, (HOST,))
    with trio.fail_after(DEADLINE_S):
        async with open_device(directory, zone="north") as device, trio.open_nursery() as nursery:
            network = Network(device, settings, report)
            await nursery.start(network.run)
            yield network
            nursery.cancel_scope.cancel()


async def until(condition):
    while not condition():  # noqa: ASYNC110
        await trio.sleep(0.01)


def duplicates(network):
    return [alert for alert in network.device.alerts.current() if alert.code == "duplicate"]


async def probe(bar, port, zone="north", **options):
    return await trio.to_thread.run_sync(Prober(load_identity(bar.directory), zone, **options).probe, HOST, port)


def peers_check(directory, *ports, name="peers"):
    peers = [f"{HOST}:{port}" for port in ports]
    (directory / "device.toml").write_text(f'zone = "north"\ninterface = "{HOST}"\npeer = {peers}\n', encoding="utf-8")
    return next(check for check in check_network(ExaminedDevice(directory, None, 0.0)) if check.name == name)


async def test_copy_that_dials_the_original_is_reported_on_both(bars, copy):
    notes = []
    async with running(bars[0].directory, report=notes.append) as one, running(copy, one) as other:
        await until(lambda: duplicates(one) and duplicates(other))
    assert len(notes) == 1
    assert "same identity, A" in notes[0]


@pytest.mark.full
async def test_copy_is_found_by_mdns_both_stopped_and_running(bars, copy):
    async with running(bars[0].directory, mdns=True) as one:
        check = await trio.to_thread.run_sync(lambda: peers_check(copy, name="duplicate"))
        assert check.severity is Severity.BAD
        assert not duplicates(one)
        async with running(copy, mdns=True) as other:
            await until(lambda: duplicates(one) and duplicates(other))


async def test_copies_that_meet_only_a_third_device_are_reported_on_all_three(bars, copy):
    async with running(bars[1].directory) as hub, running(bars[0].directory, hub) as one, running(copy, hub) as other:
        await until(lambda: all(map(duplicates, (hub, one, other))))
        assert [duplicates(network)[0].blocking for network in (hub, one, other)] == [False, True, True]


async def test_restarts_and_self_dials_are_not_duplicates(bars):
    async with running(bars[1].directory) as hub:
        hub.settings = replace(hub.settings, listen=Endpoint(HOST, hub.port), peers=(Endpoint(HOST, hub.port),))
        await hub.move("north")
        await until(lambda: hub._peer_manager.overlay._static_nodes())  # noqa: PLW0108
        for _ in range(3):
            async with running(bars[0].directory, hub) as bar:
                await until(lambda: bar.device.node.links)
                assert not duplicates(bar)
        assert not duplicates(hub)


async def test_duplicate_warning_ends_after_the_copy_is_gone(mock_clock):
    own = Venue().device("A", Role.READER).certificate
    detector = DuplicateDetector(own, lambda text: None)
    detector.connected(own, bytes(16))
    assert detector.alerts()
    mock_clock.jump(DUPLICATE_WARNING_S)
    assert not detector.alerts()


@pytest.mark.parametrize("is_first_preferred", [True, False])
async def test_duplicate_of_two_crossing_dials_ends_with_a_bye(bars, monkeypatch, is_first_preferred):
    monkeypatch.setattr(link_policy, "CROSSING_S", DEADLINE_S)
    dialler, listener = sorted(bars, key=lambda bar: bar.device.certificate.serial, reverse=not is_first_preferred)
    notes = []
    async with (
        running(listener.directory, report=notes.append) as one,
        running(dialler.directory, one, report=notes.append) as other,
    ):
        await until(lambda: one.device.node.links and other.device.node.links)
        (first,) = one.links.values()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(one._peer_manager.dial, other.device.certificate.node, (HOST, other.port))
            await until(lambda: first.closing or not nursery.child_tasks)
            assert first.closing is None if is_first_preferred else first.closing.cause is Cause.NEWER_LINK
            assert not notes + duplicates(one) + duplicates(other)
            nursery.cancel_scope.cancel()


@asynccontextmanager
async def outdated_peer(bar, protocols):
    """Listen as `bar` with other ALPN names. Yield its endpoint."""
    identity = load_identity(bar.directory)
    context = server_context(identity)
    context.set_alpn_protocols(protocols)

    async def serve(stream):
        with suppress(trio.BrokenResourceError):
            await stream.do_handshake()
            if stream.selected_alpn_protocol() == PROBE_PROTOCOL:
                await answer_probe(stream, identity.root.venue_id, "north")

    listeners = await trio.open_ssl_over_tcp_listeners(0, context, host=HOST, https_compatible=True)
    async with trio.open_nursery() as nursery:
        await nursery.start(trio.serve_listeners, serve, listeners)
        yield Endpoint(*listeners[0].transport_listener.socket.getsockname())
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("protocols", [[], ["tapmesh/3+instance", PROBE_PROTOCOL]], ids=["none", "other"])
async def test_dialled_peer_without_the_link_protocol_is_named_and_backed_off_from(bars, protocols, monkeypatch):
    notes, failed = [], []
    record_failure = DialCandidate.record_failure

    def count_failure(candidate, now, jitter):
        record_failure(candidate, now, jitter)
        failed.append(candidate.failures)

    monkeypatch.setattr(DialCandidate, "record_failure", count_failure)
    async with outdated_peer(bars[1], protocols) as peer, running(bars[0].directory, peer, report=notes.append) as bar:
        await until(lambda: len(failed) >= 2)
        assert failed[:2] == [1, 2] and not bar.links
        assert notes[0].startswith("B needs an update")
        check = await trio.to_thread.run_sync(peers_check, bars[0].directory, peer.port)
    assert check.severity is Severity.BAD and "B needs an update" in check.found


async def test_peer_that_dials_without_the_link_protocol_is_named(bars):
    notes = []
    async with running(bars[1].directory, report=notes.append) as hub:
        context = client_context(load_identity(bars[0].directory))
        async with await trio.open_tcp_stream(HOST, hub.port) as connection:
            await trio.SSLStream(connection, context).do_handshake()
            await until(lambda: notes)
        assert notes[0].startswith("A needs an update") and not hub.links


async def test_probe_leaves_the_running_link_alone(bars):
    notes = []
    async with running(bars[1].directory, report=notes.append) as hub, running(bars[0].directory, hub) as bar:
        await until(lambda: hub.device.node.links)
        before = hub.device.node.links
        assert (await probe(bars[0], hub.port)).verdict is ProbeVerdict.OK
        assert hub.device.node.links == before
        assert not notes + duplicates(hub) + duplicates(bar)


async def test_probe_names_the_cause(bars, tmp_path):
    bar, other = bars
    stranger = Enrolled(Venue("last week"), tmp_path, "C", Role.READER)
    async with running(other.directory) as hub:
        assert (await probe(stranger, hub.port)).verdict is ProbeVerdict.OTHER_EVENT
        assert (await probe(bar, hub.port, "south")).verdict is ProbeVerdict.OK
        assert (await probe(bar, hub.port, "south", zone_bound=True)).verdict is ProbeVerdict.OTHER_ZONE
        hub.device.node.zone_bound = True
        assert (await probe(bar, hub.port, "south")).verdict is ProbeVerdict.OTHER_ZONE
        assert (await probe(bar, hub.port, revoked={other.device.certificate.serial})).detail == "B was revoked"
        await hub.device.append(Lane.CONTROL, Kind.REVOCATION, bar.device.venue.revocation(bar.device))
        assert "A was revoked" in (await probe(bar, hub.port)).detail
    assert (await probe(bar, hub.port)).verdict is ProbeVerdict.UNREACHABLE


async def test_probe_recognises_other_programs(bars):
    async def greet(stream):
        await stream.send_all(b"220 mail service ready\r\n")

    (listener,) = await trio.open_tcp_listeners(0, host=HOST)
    port = listener.socket.getsockname()[1]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.serve_listeners, greet, [listener])
        assert (await probe(bars[0], port)).verdict is ProbeVerdict.OTHER_PROGRAM
        nursery.cancel_scope.cancel()
    (silent,) = await trio.open_tcp_listeners(0, host=HOST)
    async with silent:
        assert (await probe(bars[0], silent.socket.getsockname()[1], timeout_s=0.05)).verdict is ProbeVerdict.STALLED


def is_in_sync(network):
    return any(peer.in_step for peer in network.device.node.status(trio.current_time()).peers)


def task_names(task=None):
    task = task or trio.lowlevel.current_root_task()
    yield task.name
    for nursery in task.child_nurseries:
        for child in nursery.child_tasks:
            yield from task_names(child)


def resources():
    gc.collect()
    return {
        "descriptors": len(list(Path("/proc/self/fd").iterdir())),
        "tasks": trio.lowlevel.current_statistics().tasks_living,
        "links": sum(type(one) is Link for one in gc.get_objects()),
        "threads": sum(thread.name.startswith("zeroconf") for thread in threading.enumerate()),
    }


@pytest.mark.full
async def test_zone_changes_and_reconnects_leak_nothing(bars):
    async with running(bars[1].directory) as hub, running(bars[0].directory, hub, mdns=True) as bar:
        # The baseline must not be taken while either end is still starting its tasks.
        await until(lambda: is_in_sync(hub) and is_in_sync(bar) and any("_announce" in name for name in task_names()))
        before = resources()
        for _ in range(5):
            await bar.move("north")
            await until(lambda: bar.device.node.links)
        await until(lambda: all(count <= before[name] for name, count in resources().items()))


async def test_unsigned_report_only_warns_and_a_signed_revocation_is_kept(bars):
    async with running(bars[0].directory) as bar, running(bars[1].directory, bar) as peer:
        await until(lambda: peer.device.node.links)
        peer.send(next(iter(peer.links)), encode_message(Bye("A was revoked by the venue's authority")))
        await until(bar.device.alerts.current)
        assert [(alert.code, alert.blocking) for alert in bar.device.alerts.current()] == [("reported_revoked", False)]
        assert not bar.device.is_revoked
        await peer.device.apply_revocation(bars[0].device.venue.revocation(bars[0].device))
        await until(lambda: bar.device.is_revoked)
    async with open_device(bars[0].directory) as device:
        assert [(alert.code, alert.blocking) for alert in device.alerts.current()] == [("revoked", True)]
