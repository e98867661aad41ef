"""`tapmesh stall`: a standalone cash register that needs no office or network."""

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import click
from click.core import ParameterSource

from mesh.commands.list_import import ImportDialogue, dry_run_option, yes_option
from mesh.commands.options import DIRECTORY, FILE
from mesh.commands.output import echo
from mesh.commands.venue_settings import setting_options
from mesh.payments.service.program import ProgramOptions, metrics_option
from mesh.payments.service.settings import BY_PARAMETER, read_settings
from mesh.payments.views.config.seller import SELLER_OPTIONS
from mesh.payments.views.config.settings import settings_in
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint
from mesh.shell.system.browser import open_in_browser
from mesh.shell.system.output import Json, Output
from reader.cli import DEVICE_HELP, SCREEN_PORT, TEXTS_HELP, keep_field_option
from reader.cli_options import CardTerminalType

_DEFAULT_CURRENCY: Final = "EUR"
_SAVED_OPTIONS: Final = ("device_path", "keep_field", "screen_port", "card_terminal", "printer", "texts")
"""Options that are saved as defaults for later runs."""


@click.group()
def stall() -> None:
    """Run a standalone register without an office or a network."""


def _load_saved_options(context: click.Context, _: click.Parameter, directory: Path) -> Path:
    """Use the stall's saved settings as defaults for the other options."""
    if not context.resilient_parsing:
        context.default_map = read_settings(directory).by_parameter()
    return directory


@stall.command("open")
@click.argument("directory", type=DIRECTORY, is_eager=True, callback=_load_saved_options)
@click.option("--name", help="Name printed on receipts; required for a new stall.")
@click.option("--prices", type=FILE, help="Price list: a CSV, .xlsx or .ods file with the columns product and price.")
@dry_run_option
@yes_option
@click.option("--currency", help=f"ISO 4217 currency code of a new stall [default: {_DEFAULT_CURRENCY}].")
@click.option(
    "--cash-rounding",
    "rounding",
    help="Smallest coin, to which cash payments are rounded, for example 0.05; or 'none' [default: depends on "
    "the currency].",
)
@setting_options(*settings_in("seller"))
@click.option("--card-terminal", type=CardTerminalType(), help="Bank card terminal: its address, or 'by hand'.")
@click.option("--printer", help="Receipt printer: HOST:PORT, or a device file such as /dev/usb/lp0.")
@click.option("--texts", help=TEXTS_HELP)
@click.option("--device", "device_path", default="none", show_default=True, help=DEVICE_HELP)
@keep_field_option
@click.option(
    "--screen",
    "screen_port",
    type=click.IntRange(0, 65535),
    default=SCREEN_PORT,
    show_default=True,
    help="Port of the register's web page.",
)
@click.option("--browser/--no-browser", default=True, help="Open the page in this machine's browser [default: yes].")
@metrics_option()
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON lines.")
@click.pass_context
def open_command(
    context: click.Context,
    /,
    directory: Path,
    *,
    dry_run: bool,
    yes: bool,
    browser: bool,
    as_json: bool,
    **settings: Any,
) -> None:
    """Run the stall in DIRECTORY until interrupted, creating it if necessary.

    The register is reachable only from this machine. Hardware, port and translation options are saved for next time.
    With --dry-run, the stall is neither created nor opened.

    \b
    Examples:
      tapmesh stall open ./crepes --name "Crêpes Marie" --prices prices.csv
      tapmesh stall open ./crepes
    """
    # Imported late to keep --help and the refusal of a list fast.
    from reader.display.translation import ENGLISH, load_translator  # noqa: PLC0415
    from reader.program.stall import drawer_is_open, is_stall, require_closed, save_settings, updated_settings  # noqa: PLC0415
    from reader.program.stall_setup import StallSetup, create_stall, update_stall  # noqa: PLC0415

    explicit = {key for key in _SAVED_OPTIONS if context.get_parameter_source(key) is ParameterSource.COMMANDLINE}
    seller = {field: settings[field] for field in SELLER_OPTIONS if settings[field] is not None}
    setup = StallSetup(settings["name"], settings["prices"], settings["currency"], settings["rounding"], seller)
    dialogue = ImportDialogue(dry_run, yes, use_stderr=as_json)
    translator = ENGLISH
    if settings["texts"] is not None:
        translator = load_translator(settings["texts"], directory)
        if (texts_file := Path(settings["texts"])).exists():
            settings["texts"] = str(texts_file.resolve())  # Later runs may have another working directory.
    if is_stall(directory):
        if not dry_run:
            require_closed(directory)
        update_stall(directory, setup, dialogue)
    else:
        create_stall(directory, setup, _DEFAULT_CURRENCY, dialogue)
        explicit = set(_SAVED_OPTIONS)
    settings_text = updated_settings(directory, _as_settings({key: settings[key] for key in explicit}))
    if dry_run:
        dialogue.end_dry_run()
        return
    from reader.program.app import ScreenOptions  # noqa: PLC0415
    from reader.program.equipment import EquipmentOptions  # noqa: PLC0415
    from reader.program.run import run_reader  # noqa: PLC0415

    greet = partial(_greet, load_identity(directory).certificate.name, drawer_is_open(directory), browser)

    def opened(address: str) -> None:
        save_settings(directory, settings_text)  # Saved only now that they are known to work.
        if not as_json:
            greet(address)

    options = ProgramOptions(
        directory,
        zone=None,
        listen=None,
        peers=(),
        mdns=False,
        interface=None,
        as_json=as_json,
        until_eof=False,
        network=False,
        metrics=settings["metrics"],
        program="stall",
    )
    device_path, card_terminal = settings["device_path"], settings["card_terminal"]
    screens = ScreenOptions(settings["screen_port"], opened=opened, texts=translator)
    is_saved = "device_path" not in explicit  # A saved NFC reader has worked before, so it is only unplugged.
    equipment = EquipmentOptions(
        card_terminal, settings["printer"], device_path != "none", is_saved, settings["keep_field"]
    )
    run_reader(options, device_path, screens, equipment, Output(as_json, shows_text=_is_relevant))
    if not as_json:
        echo(f"Stopped. To see the takings: tapmesh report {directory}")


def _as_settings(settings: Mapping[str, str | int | Endpoint | None]) -> dict[str, str | bool]:
    """Convert option values to entries of the settings file."""
    return {
        BY_PARAMETER[key].key: value if isinstance(value, bool) else str(value)
        for key, value in settings.items()
        if value is not None
    }


@stall.command("prices")
@click.argument("prices", type=FILE)
@click.argument("directory", type=DIRECTORY)
@dry_run_option
@yes_option
def prices_command(prices: Path, directory: Path, *, dry_run: bool, yes: bool) -> None:
    """Replace the stall's price list with PRICES, a CSV, .xlsx or .ods file.

    The header row must have the columns product and price; vat and category are optional. This works while the stall
    is running. Open orders keep their prices.

    Every change is printed. A tenfold price causes a warning, which you must confirm on a terminal.

    \b
    Examples:
      tapmesh stall prices new.xlsx ./crepes --dry-run
      tapmesh stall prices new.csv ./crepes
    """
    from reader.program.stall import require_stall  # noqa: PLC0415
    from reader.program.stall_setup import StallSetup, update_stall  # noqa: PLC0415

    dialogue = ImportDialogue(dry_run, yes)
    require_stall(directory)
    update_stall(directory, StallSetup(prices=prices), dialogue)
    if dry_run:
        dialogue.end_dry_run()


def _is_relevant(event: str, fields: Mapping[str, Json]) -> bool:
    """Hide startup events that matter only in a mesh, and the warm-up result unless it found a problem."""
    return event not in {"ready", "screen", "loaded"} and (event != "warm" or fields["obstacle"] is not None)


def _greet(name: str, has_open_drawer: bool, browser: bool, address: str) -> None:
    """Print first steps and launch the browser, once the page is available."""
    echo(f"{name} is open. Use this address in a browser on this machine:")
    echo(f"  {address}")
    if has_open_drawer:
        echo("The drawer has no closing count, so the previous day continues. You can sell.")
    else:
        echo("Count the cash in the drawer and enter the float, for example:  float 100")
    echo("At closing time, count it again and enter the total:  count 82.50")
    echo("The count closes the night. Ctrl-C only stops this program.")
    if browser:
        open_in_browser(address)
