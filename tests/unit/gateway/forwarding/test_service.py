"""What a real gateway reports about its upstreams while it shuts down, on a virtual clock."""

import socket
from copy import replace

import pytest
import trio

from gateway.forwarding.service import forward
from gateway.upstreams.addresses import parse_upstreams
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.backend import BackendRequest
from mesh.payments.running.device import open_device
from mesh.payments.service.program import Program, ProgramOptions, report_state
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.shell.net.network import Network
from mesh.shell.system.output import Output
from tests.support.devices.checkpoints import GATEWAY, MANAGER, deliver, office_log, run_virtually, runtime
from tests.support.factory import LogWriter
from tests.support.replication.network import runs_of
from tests.support.rules import make_config


def reported(device):
    """Return the codes of the published faults, and whether the last heartbeat reports a failed uplink."""
    (log,) = device.views.heartbeats.logs()
    faults, uplink = device.views.health.of(GATEWAY.certificate.serial).faults, log.newest.uplink
    return [fault.code for fault in faults], uplink is not None and uplink.down_s is not None


def test_slow_shutdown_does_not_report_failed_upstreams_as_recovered(tmp_path):
    async def scenario(port):
        directory, office = GATEWAY.write_directory(tmp_path / "gate"), office_log([])
        urls = f"https://127.0.0.1:{port}", f"json+http://127.0.0.1:{port}/taps"
        options = ProgramOptions(directory, None, None, (), False, None, True, False)
        async with (
            open_device(directory, zone="north", surroundings=runtime(10**6)) as device,
            trio.open_nursery() as tasks,
        ):
            for batch in runs_of(office):
                deliver(device, office, batch)
            program = Program(device, Network(device, options.settings()), Output(as_json=True), options, None)
            tasks.start_soon(report_state, program)
            async with forward(program, parse_upstreams(urls)):
                await trio.sleep(60)
                assert reported(device) == (["backend_down"], True)
            await trio.sleep(60)
            assert reported(device) == (["backend_down"], True)
            tasks.cancel_scope.cancel()

    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        run_virtually(scenario, refusing.getsockname()[1])


@pytest.mark.parametrize("uplink", [True, False])
def test_setting_keeps_a_gateway_off_the_configured_address(tmp_path, uplink):
    async def scenario(port):
        directory, office = GATEWAY.write_directory(tmp_path / "gate"), LogWriter(MANAGER, Lane.CONTROL)
        fields = make_config(per_tap_cap_minor=9000)
        fields = replace(fields, ledger=f"https://127.0.0.1:{port}")
        office.append(Kind.VENUE_CHANGE, make_initial_change(office.log_id, fields))
        options = ProgramOptions(directory, None, None, (), False, None, True, False, uplink=uplink)
        async with open_device(directory, zone="north", surroundings=runtime(10**6)) as device:
            deliver(device, office, *runs_of(office))
            program = Program(device, Network(device, options.settings()), Output(as_json=True), options, None)
            async with forward(program, []) as upstreams:
                assert len(await upstreams.statuses()) == len(device.uplinks) == uplink
                assert "no_ledger" not in [alert.code for alert in device.alerts.current()]

    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        run_virtually(scenario, refusing.getsockname()[1])


def test_backend_is_reported_without_heartbeats_and_again_after_a_mistaken_removal(tmp_path):
    async def scenario(port):
        directory = GATEWAY.write_directory(tmp_path / "gate")
        options = replace(ProgramOptions(directory, None, None, (), False, None, True, False), heartbeats=False)
        async with open_device(directory, zone="north", surroundings=runtime(10**6)) as device:
            program = Program(device, Network(device, options.settings()), Output(as_json=True), options, None)
            async with forward(program, parse_upstreams([f"json+http://127.0.0.1:{port}/taps"])):
                await trio.sleep(10)
                (removed,) = device.views.backends.reports()
                office = LogWriter(MANAGER, Lane.CONTROL)
                office.append(
                    Kind.BACKEND_REQUEST, BackendRequest(removed.progress.backend, "remove", 1, (removed.tag,)).encode()
                )
                for batch in runs_of(office):
                    deliver(device, office, batch)
                await trio.sleep(40)
                (report,) = device.views.backends.reports()
                assert report.progress.epoch == removed.progress.epoch + 1

    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        run_virtually(scenario, refusing.getsockname()[1])
