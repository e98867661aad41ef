"""Start, run and stop a reader. Shared by `tapmesh reader run` and `tapmesh stall open`."""

from contextlib import closing
from functools import partial

import mesh.shell.net.discovery  # noqa: F401  (loading it on first use could delay a tap)
from mesh.payments.running.device import Device
from mesh.payments.service.laptop import has_had_reader, remember_reader
from mesh.payments.service.program import Program, ProgramOptions, run_program
from mesh.payments.views.config.own_settings import OwnSettings
from mesh.shell.system.alerts import Alert
from mesh.shell.system.output import Output
from mesh.shell.system.standard_input import take_fifo_backlog
from mesh.values import replace
from reader.chips.link import BadDevicePath
from reader.chips.profile import Antenna, NoReaderDevice
from reader.chips.radio import NO_DEVICE, LazyRadio, open_radio
from reader.program.app import ScreenOptions, serve, warm_up
from reader.program.detection import create_detector
from reader.program.equipment import EquipmentOptions
from reader.register.printer import Printer
from reader.screen.closed_page import show_storage_failures
from reader.screen.page_server import open_loopback_endpoint
from reader.screen.tablets import check_tablets


def run_reader(
    options: ProgramOptions,
    device_path: str | None,
    screens: ScreenOptions,
    equipment: EquipmentOptions,
    output: Output,
) -> None:
    """Run until stopped. Errors propagate, possibly in groups; storage failures are also shown on the web page.

    Without `device_path`, the NFC reader is detected.
    """
    port = screens.page_port
    options = replace(options, own_settings=OwnSettings(equipment.terminal, screens.texts.language))
    if equipment.printer is not None:
        Printer(equipment.printer)  # Refuse an invalid address before announcing READY.
    if screens.tablets is not None:
        check_tablets(options.directory, screens.tablets)
    stale_orders: list[str] = []
    detector = create_detector(equipment.printer)
    is_optional = equipment.remembers_antenna and device_path is None and not has_had_reader(options.directory)

    def open_antenna() -> Antenna:
        nonlocal is_optional
        antenna = detector.open()[1] if device_path is None else open_radio(device_path)
        is_optional = False
        if equipment.remembers_antenna and device_path != NO_DEVICE:
            remember_reader(options.directory)
        return announce(antenna)

    def open_better() -> Antenna | None:
        antenna = detector.open_better()
        return None if antenna is None else announce(antenna)

    def announce(antenna: Antenna) -> Antenna:
        if model := getattr(antenna, "model", None):
            output.emit("nfc_opened", None, model=model)
        return antenna

    with (
        show_storage_failures(options.directory, port, output, screens.texts, until_eof=options.until_eof) as startup,
        closing(LazyRadio(open_antenna, open_better)) as radio,
    ):

        async def prepare(device: Device, output: Output) -> None:
            if port:  # Fail before announcing READY if the port is in use.
                for listener in (await open_loopback_endpoint(options.directory, port)).listeners:
                    await listener.aclose()
            is_missing = equipment.waits_for_antenna and await device.surroundings.in_thread(
                partial(_is_missing, radio)
            )
            await warm_up(device, output, radio=None if is_missing else radio)
            stale_orders.extend(take_fifo_backlog())

        async def body(program: Program) -> None:
            startup.has_started = True
            program.device.alerts.add_source(lambda: [Alert("nfc", text, remedy) for text, remedy in radio.warnings])
            await serve(program, radio, screens, equipment, stale_orders, is_antenna_optional=lambda: is_optional)

        run_program(options, body, prepare=prepare, output=output)


def _is_missing(radio: Antenna) -> bool:
    try:
        radio.poll()
    except BadDevicePath:
        raise
    except NoReaderDevice:
        return True
    return False
