"""What a real gateway reports about its upstreams while it shuts down, on a virtual clock."""

import socket

import trio

from gateway.forwarding.plan import plan_upstreams
from gateway.forwarding.service import forward
from mesh.payments.running.device import open_device
from mesh.payments.service.program import Program, ProgramOptions, report_state
from mesh.shell.system.output import Output
from tests.support.devices.checkpoints import GATEWAY, deliver, office_log, run_virtually, runtime
from tests.support.replication.network import runs_of


def reported(device):
    """Return the codes of the published faults, and whether the last heartbeat reports a failed uplink."""
    (log,) = device.views.heartbeats.logs()
    faults, uplink = device.views.health.of(GATEWAY.certificate.serial).health.faults, log.newest.uplink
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
            program = Program(device, None, Output(as_json=True), options, None)
            tasks.start_soon(report_state, program)
            async with forward(program, plan_upstreams(urls, GATEWAY.certificate.roles, None, mdns=False)):
                await trio.sleep(60)
                assert reported(device) == (["backend_down"], True)
            await trio.sleep(60)
            assert reported(device) == (["backend_down"], True)
            tasks.cancel_scope.cancel()

    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        run_virtually(scenario, refusing.getsockname()[1])
