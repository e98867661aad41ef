"""`tapmesh reader`: sell at a bar."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any, Final, Literal

import click

from mesh.commands.output import exit_on_error
from mesh.commands.running import run_interruptible
from mesh.shell.net.network import Endpoint
from mesh.shell.service.device_directory import DeviceDirectory
from mesh.shell.service.program import EndpointType, ProgramOptions, device_options
from mesh.shell.system.output import Output

SCREEN_PORT: Final = 7480
BY_HAND: Final = "by hand"
DEVICE_HELP: Final = (
    "NFC reader: usb finds one on USB; tty:USB0:pn532 is a PN532 on a serial line; none takes no wristbands."
)
TEXTS_HELP: Final = "A file with pages, receipts and reports in another language: see 'tapmesh reader texts'."


class CardTerminalType(EndpointType):
    """An address, or the words for a terminal that no cable joins to the register."""

    name = "HOST:PORT"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        return value if value == BY_HAND else super().convert(value, param, ctx)


@click.group()
def reader() -> None:
    """Run a reader: wristbands, orders, green or red."""


@reader.command()
@device_options
@click.option("--device", "device_path", default="usb", show_default=True, help=DEVICE_HELP)
@click.option(
    "--screen",
    "screen_port",
    type=click.IntRange(0, 65535),
    is_flag=False,
    flag_value=SCREEN_PORT,
    help=f"Show taps and take orders on a page for this machine's browser [port: {SCREEN_PORT}].",
)
@click.option(
    "--tablets",
    type=EndpointType(),
    help="With --screen: let tablets on the bar's network sell too, at this address of this machine.",
)
@click.option(
    "--card-terminal",
    type=CardTerminalType(),
    help="Charge bank cards with the terminal at HOST:PORT (Caisse-AP), or type amounts into one 'by hand'.",
)
@click.option("--printer", help="Print receipts at HOST:PORT, or on a device like /dev/usb/lp0.")
@click.option("--texts", help=TEXTS_HELP)
@click.option("--view", "fills_terminal", is_flag=True, help="Fill this terminal with what a screen would show.")
def run(
    options: ProgramOptions,
    device_path: str,
    screen_port: int | None,
    tablets: Endpoint | None,
    card_terminal: Endpoint | Literal["by hand"] | None,
    printer: str | None,
    texts: str | None,
    *,
    fills_terminal: bool,
) -> None:
    """Sell with the device in DIR until it is stopped.

    \b
    Orders come from standard input:
      sale 6.50    void    cancel    served    not-served    status    quit
    and at a till
      topup 20.00    refund 3.00    payout    issue    reissue 3f9a-77c2    correct
    An order waits until a wristband is held to the reader or it is cancelled. 'void' takes the last sale back, on the
    wristband that paid it. Without an order a wristband shows its balance, its number and its last five lines.
    """
    # Here, because nfcpy takes time to import, and asking for help should not.
    from reader.display.translation import ENGLISH, load_translator  # noqa: PLC0415
    from reader.program.app import EquipmentOptions, ScreenOptions  # noqa: PLC0415
    from reader.program.run import run_reader  # noqa: PLC0415

    if tablets is not None and screen_port is None:
        raise click.UsageError("--tablets needs --screen: a tablet is let in on the bar's own screen")
    beside = EquipmentOptions(card_terminal, printer, device_path != "none")
    with exit_on_error():
        spoken = ENGLISH if texts is None else load_translator(texts, options.directory)
        screens = ScreenOptions(screen_port, tablets, fills_terminal, texts=spoken)
        run_reader(options, device_path, screens, beside, Output(options.as_json))


@reader.command("texts")
def print_texts() -> None:
    """Print all that staff and guests read, to be translated.

    \b
      tapmesh reader texts > german.toml
      tapmesh reader run --texts german.toml ...
    What has no translation stays English.
    """
    from reader.display.translation import catalogue  # noqa: PLC0415

    click.echo(catalogue(), nl=False)


@reader.command()
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="Its directory.")
@click.option("--device", "device_path", default="usb", show_default=True, help=DEVICE_HELP)
@click.option("--json", "as_json", is_flag=True, help="As one JSON object.")
def warm(directory: Path, device_path: str, as_json: bool) -> None:
    """Check before doors that the device in DIR could sell now, and how fast.

    Loads and uses everything that a tap needs: stores, keys, the venue document, the antenna, and the whole way of a
    tap with wristbands that exist only in memory. No money moves. 'tapmesh reader run' does the same when it starts.
    """
    from reader.chips.radio import LazyRadio  # noqa: PLC0415
    from reader.program.app import check_readiness  # noqa: PLC0415

    with exit_on_error():
        run_interruptible(partial(check_readiness, directory, LazyRadio(device_path), Output(as_json)))
