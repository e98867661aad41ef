"""`tapmesh reader`: run a point of sale, check its readiness and hardware, and export its texts for translation."""

import sys
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import Final, Literal

import click

from mesh.commands.options import DIRECTORY, FILE, dir_option, interface_option, json_option
from mesh.commands.output import EXIT_LOCAL, EXIT_OTHER, echo
from mesh.commands.reopen import reopen_page
from mesh.commands.running import run_interruptible
from mesh.core.join_code import parse_code
from mesh.payments.service.laptop import register_options, upright_address
from mesh.payments.service.program import EndpointType, ProgramOptions, device_options
from mesh.shell.net.network import Endpoint
from mesh.shell.system.browser import open_in_browser, record_page
from mesh.shell.system.garbage_collector import importing_without_collection
from mesh.shell.system.lock import ALREADY_RUNNING_ADVICE, StoreInUse, read_lock_owner
from mesh.shell.system.output import Output
from mesh.values import replace
from reader.cli_options import CardTerminalType
from reader.program.requirements import require_screen_for_tablets

SCREEN_PORT: Final = 7480
PULLS: Final = 2
DEVICE_HELP: Final = (
    "NFC reader: 'pcsc' (ACR1252U and similar), 'pcsc:NAME' (one of several), 'tty:USB0:pn532' (serial PN532), 'usb' "
    "(older USB readers) or 'none' (no wristbands)."
)
TEXTS_HELP: Final = "Language of the page, receipts and reports: en, de, fr, or a translation file (.po or .toml)."

_device_option: Final = click.option("--device", "device_path", help=f"{DEVICE_HELP[:-1]} [default: detected].")
keep_field_option: Final = click.option(
    "--keep-field/--no-keep-field",
    default=True,
    envvar="TAPMESH_KEEP_FIELD",
    help="Keep a PN532's field on while an order waits for a wristband, for faster taps [default: yes].",
)


@click.group()
def reader() -> None:
    """Run a wristband reader and its cash register."""


@reader.command()
@device_options
@_device_option
@click.option(
    "--detect-device",
    is_flag=True,
    help="With --wait-for-device, and if no NFC reader is configured: raise no alarm until one has been found.",
)
@click.option(
    "--wait-for-device/--no-wait-for-device",
    default=False,
    help="Start even if the NFC reader is missing, and take other payments until it is connected.",
)
@keep_field_option
@click.option(
    "--screen",
    "screen_port",
    type=click.IntRange(0, 65535),
    is_flag=False,
    flag_value=SCREEN_PORT,
    help=f"Serve the register's web page to this machine's browser [port: {SCREEN_PORT}].",
)
@click.option("--browser/--no-browser", help="With --screen: open the page, upright, in this machine's browser.")
@click.option("--tablets", type=EndpointType(), help="With --screen: also serve tablets at this local address.")
@click.option(
    "--card-terminal",
    type=CardTerminalType(),
    help="Caisse-AP card terminal, 'by hand' if standalone, or 'none' [default: as the office chooses].",
)
@click.option("--printer", help="Receipt printer: HOST:PORT, or a device file such as /dev/usb/lp0.")
@click.option("--texts", help=TEXTS_HELP)
@click.option("--view", "fills_terminal", is_flag=True, help="Show a full-screen view in this terminal.")
def run(  # noqa: PLR0913 - one for each option
    options: ProgramOptions,
    device_path: str | None,
    screen_port: int | None,
    tablets: Endpoint | None,
    card_terminal: Endpoint | Literal["by hand", "none"] | None,
    printer: str | None,
    texts: str | None,
    *,
    fills_terminal: bool,
    browser: bool,
    detect_device: bool,
    wait_for_device: bool,
    keep_field: bool,
) -> None:
    """Take orders and payments until stopped.

    \b
    Commands on standard input:
      sale 6.50    void    cancel    served    not-served    status    quit
    At a till (top-up station):
      topup 20.00    void topup    correct topup 20.00    payout
      refund 3.00    issue    reissue 3f9a-77c2    correct

    An order stays open until a wristband is tapped or the order is cancelled. 'void' reverses the last sale and
    needs the wristband that paid. With no order open, a tap shows the wristband's balance, number and last five
    transactions. 'refund' is a credit without receipt: it raises the balance.
    """
    if browser:
        _refuse_if_running(options)
    with importing_without_collection():  # Imported late to keep --help fast.
        from reader.display.translation import ENGLISH, load_translator  # noqa: PLC0415
        from reader.program.app import ScreenOptions  # noqa: PLC0415
        from reader.program.equipment import EquipmentOptions  # noqa: PLC0415
        from reader.program.run import run_reader  # noqa: PLC0415

    require_screen_for_tablets(tablets, screen_port)
    equipment = EquipmentOptions(
        card_terminal, printer, device_path != "none", wait_for_device, keep_field, remembers_antenna=detect_device
    )
    translator = ENGLISH if texts is None else load_translator(texts, options.directory)
    screens = ScreenOptions(screen_port, tablets, fills_terminal, texts=translator)
    if browser:
        screens = replace(screens, opened=partial(_open_page, click.get_current_context(), options))
    options = replace(options, program="reader", own_catalogue=translator.own_catalogue)
    run_reader(options, device_path, screens, equipment, Output(options.as_json))


def _refuse_if_running(options: ProgramOptions) -> None:
    """Replace the lock's own refusal, whose advice to use another directory is wrong for a repeated command."""
    if owner := read_lock_owner(options.directory):
        reopen_page(options.directory, as_json=options.as_json)
        raise StoreInUse(f"this register is already in use by process {owner}. {ALREADY_RUNNING_ADVICE}")


def _open_page(context: click.Context, options: ProgramOptions, address: str) -> None:
    address = upright_address(address)
    context.with_resource(record_page(options.directory, address))
    if not options.as_json:
        echo("The register is open. If no browser shows it, use this address on this computer:")
        echo(f"  {address}")
        echo("Keep this window open. To start the register again, repeat the same command.")
        echo(f"Its sales are stored in {options.directory}")
    open_in_browser(address)


@reader.command("open", context_settings={"ignore_unknown_options": True})
@click.argument("words", metavar="CODE...", nargs=-1, required=True, type=click.UNPROCESSED)
@click.option("--dir", "directory", type=DIRECTORY, help="Device directory [default: one for each code, in your home].")
@click.option("--at", type=EndpointType(), help="Address of the office, if mDNS does not find it.")
@interface_option
@click.pass_context
def open_command(
    context: click.Context, words: tuple[str, ...], directory: Path | None, at: Endpoint | None, interface: str | None
) -> None:
    """Use this laptop as the register that the join code CODE is for.

    The first time, this enrols the laptop, so the office must be running on the same network. Afterwards the same
    command works without the office, from any directory. It detects the NFC reader, and opens the register in the
    browser. The options of 'tapmesh reader run' may follow the code.

    \b
    Examples:
      tapmesh reader open 6APD5-JFDCC-90NR6-D7GJ1-358BN
    """
    from reader.program.laptop import enrol_once  # noqa: PLC0415

    groups = list(takewhile(lambda word: not word.startswith("--"), words))
    directory = enrol_once(parse_code(" ".join(groups)), directory, at, interface)
    arguments = [f"--dir={directory}", *register_options(SCREEN_PORT), "--browser", *words[len(groups) :]]
    if interface is not None:
        arguments.append(f"--interface={interface}")
    with run.make_context("run", arguments, parent=context.parent) as run_context:
        run.invoke(run_context)


@reader.command("texts")
@click.option("--po", is_flag=True, expose_value=False, help="Print a gettext PO file, which is the default.")
@click.option("--from", "source", metavar="FILE", help="Fill in the translations of this file.")
def print_texts(source: str | None) -> None:
    """Print a gettext PO file with all texts for staff and guests.

    \b
    Examples:
      tapmesh reader texts > de.po
      tapmesh reader texts --from de > own.po
      tapmesh reader texts --from german.toml > de.po
      tapmesh reader run --texts de.po ...

    Untranslated texts are shown in English.
    """
    from reader.display.translation import ENGLISH, export_po, load_translator  # noqa: PLC0415

    translator = ENGLISH if source is None else load_translator(source, Path())
    click.echo(export_po(translator), nl=False)


@reader.command()
@dir_option
@_device_option
@json_option
def warm(directory: Path, device_path: str | None, as_json: bool) -> None:
    """Check that a reader is ready to sell, and time a dry run.

    Exercises the stores, keys, venue configuration and NFC reader, and runs complete taps with in-memory wristbands. No
    money moves. 'tapmesh reader run' does the same at startup.
    """
    from reader.chips.radio import LazyRadio  # noqa: PLC0415
    from reader.program.app import check_readiness  # noqa: PLC0415
    from reader.program.detection import open_reader  # noqa: PLC0415

    radio = LazyRadio(device_path or (lambda: open_reader(None, directory)[1]))
    run_interruptible(partial(check_readiness, directory, radio, Output(as_json)))


@reader.command("hardware-test")
@_device_option
@click.option(
    "--wristbands", type=click.IntRange(1, 100), default=1, show_default=True, help="Samples to test in turn."
)
@click.option(
    "--pulls",
    type=click.IntRange(0, 20),
    help="Times to pull each wristband away by hand, without and with keys. A PN532 waits for its return with "
    f"--keep-field and --no-keep-field in turn [default: {PULLS} on a terminal, else 0].",
)
@click.option("--report", type=FILE, help="File for the report [default: hardware-test-DATE-TIME.json].")
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON lines.")
def hardware_test(
    device_path: str | None, wristbands: int, pulls: int | None, report: Path | None, as_json: bool
) -> None:
    """Test an NFC reader with blank sample wristbands.

    Runs top-ups, sales and torn taps in a throwaway event, without and with keys, and then resets each wristband. It
    needs no event or network, and refuses wristbands that are in use. If it is interrupted, run it again on the same
    wristband. The report has models, timings and APDUs, but no keys.

    Exit code 0: passed. 1: failed. 2: incomplete.

    \b
    Examples:
      tapmesh reader hardware-test
      tapmesh reader hardware-test --device tty:USB0:pn532 --wristbands 10
    """
    from reader.hardware_test.procedure import run_hardware_test  # noqa: PLC0415
    from reader.hardware_test.report import Verdict  # noqa: PLC0415

    if pulls is None:
        pulls = PULLS if sys.stdout.isatty() else 0
    verdict = run_hardware_test(device_path, report, wristbands, pulls, Output(as_json))
    if verdict is not Verdict.PASSED:
        raise click.exceptions.Exit(EXIT_OTHER if verdict is Verdict.FAILED else EXIT_LOCAL)
