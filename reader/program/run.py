"""A reader from its first look at itself to its end, for every command that sells."""

from __future__ import annotations

from contextlib import closing

from mesh.shell.devices.device import Device
from mesh.shell.service.program import Program, ProgramOptions, run_program
from mesh.shell.system.output import Output
from mesh.shell.system.standard_input import take_fifo_backlog
from reader.chips.radio import LazyRadio
from reader.program.app import EquipmentOptions, ScreenOptions, serve, warm_up
from reader.screen.closed_page import show_storage_failures
from reader.screen.page_server import open_loopback_endpoint


def run_reader(
    options: ProgramOptions, device_path: str, screens: ScreenOptions, beside: EquipmentOptions, output: Output
) -> None:
    """Sell until it is stopped. Errors of ours come out, alone or in groups; the page says why a store fails."""
    port = screens.page_port
    stale_orders: list[str] = []
    with (
        show_storage_failures(options.directory, port, output, screens.texts) as doors,
        closing(LazyRadio(device_path)) as radio,
    ):

        async def prepare(device: Device, output: Output) -> None:
            if port:  # a port that is taken is told before anybody hears READY
                for listener in (await open_loopback_endpoint(options.directory, port)).listeners:
                    await listener.aclose()
            await warm_up(device, output, radio=radio)
            stale_orders.extend(take_fifo_backlog())

        async def body(program: Program) -> None:
            doors.has_started = True
            await serve(program, radio, screens, beside, stale_orders)

        run_program(options, body, prepare=prepare, output=output)
