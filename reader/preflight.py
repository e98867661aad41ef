"""The start-up checks of `tapmesh reader run`, for `doctor`. :mod:`reader.program.nfc_check` tests the NFC reader."""

from pathlib import Path
from typing import Final

from mesh.payments.service.preflight import Parameters, Port, Preflight, check_device_program
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.net.network import Endpoint
from mesh.web.access import check_token
from reader import cli
from reader.chips.radio import check_device_path
from reader.program.requirements import require_screen_for_tablets, require_selling_role
from reader.register.printer import Printer
from reader.screen.loopback import KEY_FILE, KEY_MEANING, LOOPBACK


def _check(parameters: Parameters) -> list[Port]:
    directory, screen_port, tablets = parameters["directory"], parameters["screen_port"], parameters["tablets"]
    require_screen_for_tablets(tablets, screen_port)
    require_selling_role(read_device_certificates(directory)[1])
    ports = check_device_program(parameters)
    if screen_port is not None:
        check_token(directory / KEY_FILE, KEY_MEANING)
        ports.append(Port("screen", Endpoint(LOOPBACK, screen_port)))
    return ports if tablets is None else [*ports, Port("tablets", tablets)]


def _check_tablets(address: Endpoint, directory: Path) -> None:
    from reader.screen.tablets import check_tablets  # noqa: PLC0415 - slow to import, and optional

    check_tablets(directory, address)


def _check_texts(name: str, directory: Path) -> None:
    from reader.display.translation import load_translator  # noqa: PLC0415 - slow to import, and optional

    load_translator(name, directory)


PREFLIGHT: Final = Preflight(
    cli.run,
    _check,
    {
        "device_path": lambda path, directory: check_device_path(path),
        "printer": lambda location, directory: Printer(location),
        "tablets": _check_tablets,
        "texts": _check_texts,
    },
)
