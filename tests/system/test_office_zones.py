"""The office keeps syncing with the devices that it was given by address, in every zone."""

from contextlib import ExitStack

import pytest

from mesh.shell.net.network import Endpoint
from tests.support.office import running_office
from tests.support.processes.deployment import HOST, Reader, create_office, enrol, port_of, start_gateway
from tests.support.processes.programs import free_tcp_ports


@pytest.mark.soak
def test_bars_unknown_to_the_gateway_keep_syncing(tmp_path):
    venue, zones = create_office(tmp_path / "event", "--zone", "south"), ("north", "south")
    with ExitStack() as stack:
        gate = start_gateway(enrol(venue, "Gate", "gateway"), *free_tcp_ports(1), "--zone=north")
        bars = [Reader(enrol(venue, f"Bar {zone}", "reader"), stack) for zone in zones]
        programs = [bar.start(f"--zone={zone}", nfc=False) for bar, zone in zip(bars, zones, strict=True)]
        peers = [Endpoint(HOST, port_of(program)) for program in (stack.enter_context(gate), *programs)]
        browser = stack.enter_context(running_office(venue, peers))
        assert "Synced with 3 devices" in browser.submit(browser.get("/lists"), "/publish").text
        for bar in bars:
            bar.request("float 100")
        for zone in zones:
            browser.wait_for("/sales", f"Bar {zone} Open 100.00")
