"""`tapmesh stall`: a standalone cash register that needs no office or network."""

from __future__ import annotations

import os
import threading
import webbrowser
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias

import click
import trio
from click.core import ParameterSource

from mesh.commands.options import DIRECTORY, FILE
from mesh.commands.output import echo, exit_on_error
from mesh.core.cash_rounding import NO_ROUNDING, default_increment, parse_increment
from mesh.core.currencies import known_currency
from mesh.core.currency import Currency
from mesh.core.device_name import plain_name
from mesh.errors import LocalError
from mesh.limits import PRICES_CSV_BYTES_MAX
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint
from mesh.shell.service.program import ProgramOptions, metrics_option
from mesh.shell.service.settings import BY_PARAMETER, read_settings
from mesh.shell.system.files import read_file
from mesh.shell.system.output import Json, Output
from mesh.spreadsheets.prices import read_prices
from reader.cli import DEVICE_HELP, SCREEN_PORT, TEXTS_HELP, CardTerminalType

_CHANGES_SHOWN_MAX: Final = 40
_DEFAULT_CURRENCY: Final = "EUR"
_SAVED_OPTIONS: Final = ("device_path", "screen_port", "card_terminal", "printer", "texts")
"""Options that are saved as defaults for later runs."""
_Notify: TypeAlias = Callable[[str], None]


class StallMismatch(LocalError):
    """The given name or currency differs from the existing stall's; nothing was changed."""


@click.group()
def stall() -> None:
    """Run a standalone register without an office or a network."""


def _load_saved_options(context: click.Context, _: click.Parameter, directory: Path) -> Path:
    """Use the stall's saved settings as defaults for the other options."""
    if not context.resilient_parsing:
        with exit_on_error():
            context.default_map = read_settings(directory).by_parameter()
    return directory


@stall.command("open")
@click.argument("directory", type=DIRECTORY, is_eager=True, callback=_load_saved_options)
@click.option("--name", help="Name printed on receipts; required for a new stall.")
@click.option("--prices", type=FILE, help="Price list: a CSV file with the columns product and price.")
@click.option("--currency", help=f"ISO 4217 currency code of a new stall [default: {_DEFAULT_CURRENCY}].")
@click.option(
    "--cash-rounding",
    "rounding",
    help="Smallest coin, to which cash payments are rounded, for example 0.05; or 'none' [default: as is usual for "
    "the currency].",
)
@click.option("--card-terminal", type=CardTerminalType(), help="Bank card terminal: its address, or 'by hand'.")
@click.option("--printer", help="Receipt printer: HOST:PORT, or a device file such as /dev/usb/lp0.")
@click.option("--texts", help=TEXTS_HELP)
@click.option("--device", "device_path", default="none", show_default=True, help=DEVICE_HELP)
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
    name: str | None,
    prices: Path | None,
    currency: str | None,
    rounding: str | None,
    *,
    browser: bool,
    as_json: bool,
    **settings: Any,
) -> None:
    """Run the stall in DIRECTORY until interrupted, creating it if necessary.

    The register is reachable only from this machine. Hardware, port and translation options are saved for next time.

    \b
    Examples:
      tapmesh stall open ./crepes --name "Crêpes Marie" --prices prices.csv
      tapmesh stall open ./crepes
    """
    # Imported late to keep --help fast.
    from reader.display.translation import ENGLISH, load_translator  # noqa: PLC0415
    from reader.program.app import ScreenOptions  # noqa: PLC0415
    from reader.program.equipment import EquipmentOptions  # noqa: PLC0415
    from reader.program.run import run_reader  # noqa: PLC0415
    from reader.program.stall import drawer_is_open, is_stall, require_closed, save_settings, updated_settings  # noqa: PLC0415

    explicit = {key for key in _SAVED_OPTIONS if context.get_parameter_source(key) is ParameterSource.COMMANDLINE}
    notify = partial(click.echo, err=as_json)  # With --json, standard output carries only JSON.
    with exit_on_error():
        translator = ENGLISH
        if settings["texts"] is not None:
            translator = load_translator(settings["texts"], directory)
            if (texts_file := Path(settings["texts"])).exists():
                settings["texts"] = str(texts_file.resolve())  # Later runs may have another working directory.
        if is_stall(directory):
            require_closed(directory)
            _reopen(directory, name, prices, currency, rounding, notify)
        else:
            _create(directory, name, prices, currency or _DEFAULT_CURRENCY, rounding, notify)
            explicit = set(_SAVED_OPTIONS)
        settings_text = updated_settings(directory, _as_settings({key: settings[key] for key in explicit}))
        greeting = _Greeting(directory, load_identity(directory).certificate.name, drawer_is_open(directory), browser)

        def opened(address: str) -> None:
            save_settings(directory, settings_text)  # Saved only now that they are known to work.
            if not as_json:
                greeting.opened(address)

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
        equipment = EquipmentOptions(card_terminal, settings["printer"], device_path != "none")
        run_reader(options, device_path, screens, equipment, Output(as_json, shows_text=_is_relevant))
    if not as_json:
        echo(f"Closed. To see the takings: tapmesh report {directory}")


def _as_settings(settings: Mapping[str, str | int | Endpoint | None]) -> dict[str, str | bool]:
    """Convert option values to entries of the settings file."""
    return {BY_PARAMETER[key].key: str(value) for key, value in settings.items() if value is not None}


def _create(
    directory: Path, name: str | None, prices: Path | None, code: str, rounding: str | None, notify: _Notify
) -> None:
    from reader.program.stall import NoStall, make_stall  # noqa: PLC0415

    if name is None:
        raise NoStall(
            f"there is no stall in {directory} yet. To create one, give its name: tapmesh stall open {directory} "
            "--name 'Crêpes Marie'. Nothing was created"
        )
    currency = known_currency(code)
    products = [] if prices is None else read_prices(_read_price_file(prices), currency)
    increment = default_increment(currency) if rounding is None else parse_increment(rounding, currency)
    trio.run(make_stall, directory, plain_name(name), currency, products, increment)
    summary = f"products: {len(products)}" if products else "without a price list you enter amounts manually"
    notify(f"{plain_name(name)} is ready in {directory}; {summary}.")
    notify(f"Its currency is {currency.code} and cannot be changed later. For a different one, close the stall now,")
    notify(f"delete {directory}, and open it again with --currency.")
    if increment != NO_ROUNDING:
        notify(_describe_rounding(increment, currency))


def _describe_rounding(increment: int, currency: Currency) -> str:
    return "Cash is not rounded." if increment == NO_ROUNDING else f"Cash is rounded to {currency.format(increment)}."


def _reopen(
    directory: Path, name: str | None, prices: Path | None, currency: str | None, rounding: str | None, notify: _Notify
) -> None:
    """Check the name and currency against an existing stall, and update the prices and rounding that were given."""
    from reader.program.stall import change_cash_rounding, current_prices  # noqa: PLC0415

    stall_name = load_identity(directory).certificate.name
    if name is not None and plain_name(name) != stall_name:
        raise StallMismatch(
            f"the stall in {directory} is called {stall_name!r} and cannot be renamed; nothing was changed. Use "
            "another directory for a new stall"
        )
    if currency is not None and known_currency(currency) != (stall_currency := trio.run(current_prices, directory)[0]):
        raise StallMismatch(
            f"{stall_name} sells in {stall_currency.code}, which cannot be changed; nothing was changed. For another "
            "currency make a new stall, in another directory"
        )
    if rounding is not None:
        stall_currency = trio.run(current_prices, directory)[0]
        increment = parse_increment(rounding, stall_currency)
        trio.run(change_cash_rounding, directory, increment)
        notify(_describe_rounding(increment, stall_currency))
    if prices is not None:
        _change_prices(directory, prices, notify)


@stall.command("prices")
@click.argument("prices", type=FILE)
@click.argument("directory", type=DIRECTORY)
def prices_command(prices: Path, directory: Path) -> None:
    """Replace the stall's price list with the CSV file PRICES.

    The header row must have the columns product and price; vat and category are optional. This works while the stall
    is running. Open orders keep their prices.

    \b
    Example:
      tapmesh stall prices new.csv ./crepes
    """
    from reader.program.stall import require_stall  # noqa: PLC0415

    with exit_on_error():
        require_stall(directory)
        _change_prices(directory, prices, echo)


def _change_prices(directory: Path, prices: Path, notify: _Notify) -> None:
    from mesh.shell.office.lists import stranded_stock_warnings  # noqa: PLC0415
    from reader.program.stall import OFFICE, change_prices, current_prices, price_changes  # noqa: PLC0415

    currency, before = trio.run(current_prices, directory)
    after = trio.run(change_prices, directory, read_prices(_read_price_file(prices), currency))
    changes = list(price_changes(before, after, currency))
    for line in changes[:_CHANGES_SHOWN_MAX]:
        notify(line)
    if len(changes) > _CHANGES_SHOWN_MAX:
        notify(f"and {len(changes) - _CHANGES_SHOWN_MAX} more changes")
    for warning in trio.run(stranded_stock_warnings, directory / OFFICE, [before] if before else [], after):
        notify(warning)
    if changes:
        notify(f"The stall uses {prices} from now on. Products: {len(after.products)}.")
    else:
        notify(f"Nothing changed: the stall uses this list already. Products: {len(after.products)}.")


def _read_price_file(prices: Path) -> bytes:
    return read_file(prices, bytes_max=PRICES_CSV_BYTES_MAX, meaning="the price list")


def _is_relevant(event: str, fields: Mapping[str, Json]) -> bool:
    """Hide startup events that matter only in a mesh, and the warm-up result unless it found a problem."""
    return event not in {"ready", "screen", "loaded"} and (event != "warm" or fields["obstacle"] is not None)


class _Greeting:
    """Prints first steps and launches the browser once the page is available."""

    def __init__(self, directory: Path, name: str, has_open_drawer: bool, browser: bool) -> None:
        self._directory, self._name, self._has_open_drawer, self._browser = directory, name, has_open_drawer, browser

    def opened(self, address: str) -> None:
        from reader.screen.page_server import LAUNCH_FILE  # noqa: PLC0415

        echo(f"{self._name} is open. Its page, for this machine's browser:")
        echo(f"  {address}")
        if self._has_open_drawer:
            echo("The drawer has no closing count, so the previous day continues. You can sell.")
        else:
            echo("First count the money in the drawer, and type it here, for example:  float 100")
        echo("In the evening count it again, and type:  count 82.50      Then Ctrl-C closes the register.")
        if self._browser:
            # Pass the launch file because the URL contains the access key and other users can see command lines. Use a
            # thread because some browsers block until their window is closed.
            page = (self._directory / LAUNCH_FILE).absolute().as_uri()
            threading.Thread(target=_browse, args=(page,), daemon=True).start()


def _browse(page: str) -> None:
    """Open the page, unless the default is a text-mode browser, which would capture the register's input."""
    with suppress(webbrowser.Error):
        controller = webbrowser.get()
        if os.environ.get("BROWSER") or type(controller) is not webbrowser.GenericBrowser:
            controller.open(page)
