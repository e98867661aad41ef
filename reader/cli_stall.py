"""`tapmesh stall`: one register that needs nobody else."""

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

from mesh.commands.output import echo, exit_on_error
from mesh.core.currencies import known_currency
from mesh.core.device_name import plain_name
from mesh.errors import LocalError
from mesh.limits import PRICES_CSV_BYTES_MAX
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint
from mesh.shell.service.device_directory import DeviceDirectory
from mesh.shell.service.program import ProgramOptions
from mesh.shell.service.settings import BY_PARAMETER, read_settings
from mesh.shell.system.files import read_file
from mesh.shell.system.output import Json, Output
from mesh.spreadsheets.prices import read_prices
from reader.cli import DEVICE_HELP, SCREEN_PORT, TEXTS_HELP, CardTerminalType

_CHANGES_SHOWN_MAX: Final = 40
_DEFAULT_CURRENCY: Final = "EUR"
_SAVED_OPTIONS: Final = ("device_path", "screen_port", "card_terminal", "printer", "texts")
"""Options that hold tomorrow too."""
_PRICES = click.Path(path_type=Path, dir_okay=False)
_Notify: TypeAlias = Callable[[str], None]


class StallMismatch(LocalError):
    """The stall in the directory is not the one that was named; nothing was changed."""


@click.group()
def stall() -> None:
    """Sell at a stall of your own: one machine, no office, no network."""


def _load_saved_options(context: click.Context, _: click.Parameter, directory: Path) -> Path:
    """Let the other options fall back to what the stall was opened with before."""
    if not context.resilient_parsing:
        with exit_on_error():
            context.default_map = read_settings(directory).by_parameter()
    return directory


@stall.command("open")
@click.argument("directory", type=DeviceDirectory(), is_eager=True, callback=_load_saved_options)
@click.option("--name", help="The stall's name, as on its receipts. Needed the first time.")
@click.option("--prices", type=_PRICES, help="What is sold: a spreadsheet with the columns product and price, as CSV.")
@click.option("--currency", help=f"Three letters; only the first time [default: {_DEFAULT_CURRENCY}].")
@click.option("--card-terminal", type=CardTerminalType(), help="Take cards: the terminal's HOST:PORT, or 'by hand'.")
@click.option("--printer", help="Print receipts at HOST:PORT, or on a device like /dev/usb/lp0.")
@click.option("--texts", help=TEXTS_HELP)
@click.option("--device", "device_path", default="none", show_default=True, help=DEVICE_HELP)
@click.option(
    "--screen",
    "screen_port",
    type=click.IntRange(0, 65535),
    default=SCREEN_PORT,
    show_default=True,
    help="The port of the register's page.",
)
@click.option("--browser/--no-browser", default=True, help="Open the page in this machine's browser [default: yes].")
@click.option("--json", "as_json", is_flag=True, help="Say what happens as one JSON object a line.")
@click.pass_context
def open_command(
    context: click.Context,
    /,
    directory: Path,
    name: str | None,
    prices: Path | None,
    currency: str | None,
    *,
    browser: bool,
    as_json: bool,
    **settings: Any,
) -> None:
    """Open the register of the stall in DIRECTORY, until Ctrl-C. The first time this makes the stall.

    Nothing is needed besides this machine, and nobody else can reach it. What is set by an option is so tomorrow too.

    \b
      tapmesh stall open ./crepes --name "Crêpes Marie" --prices prices.csv
      tapmesh stall open ./crepes
    """
    # Here, because they take time to import, and asking for help should not.
    from reader.display.translation import ENGLISH, load_translator  # noqa: PLC0415
    from reader.program.app import EquipmentOptions, ScreenOptions  # noqa: PLC0415
    from reader.program.run import run_reader  # noqa: PLC0415
    from reader.program.stall import drawer_is_open, is_stall, require_closed, save_settings, updated_settings  # noqa: PLC0415

    typed = {key for key in _SAVED_OPTIONS if context.get_parameter_source(key) is ParameterSource.COMMANDLINE}
    tell = partial(click.echo, err=as_json)  # standard output is for programs then
    with exit_on_error():
        spoken = ENGLISH
        if settings["texts"] is not None:
            spoken = load_translator(settings["texts"], directory)
            if (written := Path(settings["texts"])).exists():
                settings["texts"] = str(written.resolve())  # Tomorrow it may be opened from elsewhere.
        if is_stall(directory):
            require_closed(directory)
            _reopen(directory, name, prices, currency, tell)
        else:
            _create(directory, name, prices, currency or _DEFAULT_CURRENCY, tell)
            typed = set(_SAVED_OPTIONS)
        tomorrow = updated_settings(directory, _as_settings({key: settings[key] for key in typed}))
        words = _Greeting(directory, load_identity(directory).certificate.name, drawer_is_open(directory), browser)

        def opened(address: str) -> None:
            save_settings(directory, tomorrow)  # now that the register opened with them
            if not as_json:
                words.opened(address)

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
        )
        device_path, card_terminal = settings["device_path"], settings["card_terminal"]
        screens = ScreenOptions(settings["screen_port"], opened=opened, texts=spoken)
        beside = EquipmentOptions(card_terminal, settings["printer"], device_path != "none")
        run_reader(options, device_path, screens, beside, Output(as_json, shows_text=_is_relevant))
    if not as_json:
        echo(f"Closed. What it took: tapmesh report {directory}")


def _as_settings(settings: Mapping[str, str | int | Endpoint | None]) -> dict[str, str | bool]:
    """Options as the settings file has them."""
    return {BY_PARAMETER[key].key: str(value) for key, value in settings.items() if value is not None}


def _create(directory: Path, name: str | None, prices: Path | None, code: str, tell: _Notify) -> None:
    from reader.program.stall import NoStall, make_stall  # noqa: PLC0415

    if name is None:
        raise NoStall(
            f"there is no stall in {directory} yet. The first time say its name: tapmesh stall open {directory} --name "
            f"'Crêpes Marie'. Nothing was made"
        )
    currency = known_currency(code)
    listed = [] if prices is None else read_prices(_read_price_file(prices), currency)
    trio.run(make_stall, directory, plain_name(name), currency, listed)
    sells = f"products: {len(listed)}" if listed else "without a price list it sells amounts that are typed"
    tell(f"{plain_name(name)} is ready in {directory}; {sells}.")
    tell(f"Its money is {currency.code}, for good. For another one close it now, delete {directory}, and open it again")
    tell("with --currency.")


def _reopen(directory: Path, name: str | None, prices: Path | None, currency: str | None, tell: _Notify) -> None:
    """What is said again of a stall that is there: the same changes nothing, and prices may be new."""
    from reader.program.stall import current_prices  # noqa: PLC0415

    called = load_identity(directory).certificate.name
    if name is not None and plain_name(name) != called:
        raise StallMismatch(
            f"the stall in {directory} is called {called!r}, and keeps that name; nothing was changed. Another stall "
            f"needs another directory"
        )
    if currency is not None and known_currency(currency) != (has := trio.run(current_prices, directory)[0]):
        raise StallMismatch(
            f"{called} sells in {has.code}, and what it sold stays so; nothing was changed. For another currency make "
            f"a new stall, in another directory"
        )
    if prices is not None:
        _change_prices(directory, prices, tell)


@stall.command("prices")
@click.argument("prices", type=_PRICES)
@click.argument("directory", type=DeviceDirectory())
def prices_command(prices: Path, directory: Path) -> None:
    """Sell by the list in PRICES from now on, at the stall in DIRECTORY, also while it is open.

    One line of PRICES names the columns: product and price, and vat and category if wanted. It takes the place of the
    list before. An order that is rung up already keeps its price.

    \b
      tapmesh stall prices new.csv ./crepes
    """
    from reader.program.stall import require_stall  # noqa: PLC0415

    with exit_on_error():
        require_stall(directory)
        _change_prices(directory, prices, echo)


def _change_prices(directory: Path, prices: Path, tell: _Notify) -> None:
    from reader.program.stall import change_prices, current_prices, price_changes  # noqa: PLC0415

    currency, before = trio.run(current_prices, directory)
    after = trio.run(change_prices, directory, read_prices(_read_price_file(prices), currency))
    changes = list(price_changes(before, after, currency))
    for line in changes[:_CHANGES_SHOWN_MAX]:
        tell(line)
    if len(changes) > _CHANGES_SHOWN_MAX:
        tell(f"and {len(changes) - _CHANGES_SHOWN_MAX} more changes")
    if changes:
        tell(f"The stall sells by {prices} from now on. Products: {len(after.products)}.")
    else:
        tell(f"Nothing changed: the stall sells by this list already. Products: {len(after.products)}.")


def _read_price_file(prices: Path) -> bytes:
    return read_file(prices, bytes_max=PRICES_CSV_BYTES_MAX, meaning="the price list")


# -- What whoever sells is told ----------------------------------------------------------------------------------------


def _is_relevant(event: str, fields: Mapping[str, Json]) -> bool:
    """Not what only matters among many devices; a trial before doors counts where something stands in the way."""
    return event not in {"ready", "screen", "loaded"} and (event != "warm" or fields["obstacle"] is not None)


class _Greeting:
    """Says how to begin, once the page is there."""

    def __init__(self, directory: Path, name: str, is_open: bool, browser: bool) -> None:
        self._directory, self._name, self._is_open, self._browser = directory, name, is_open, browser

    def opened(self, address: str) -> None:
        from reader.screen.page_server import LAUNCH_FILE  # noqa: PLC0415

        echo(f"{self._name} is open. Its page, for this machine's browser:")
        echo(f"  {address}")
        if self._is_open:
            echo("The drawer was not counted at the end, so the day goes on. You can sell.")
        else:
            echo("First count the money in the drawer, and type it here, for example:  float 100")
        echo("In the evening count it again, and type:  count 82.50      Then Ctrl-C closes the register.")
        if self._browser:
            # The file, not the address: others on this machine see what a program is started with, and the address has
            # the key. In a thread of its own, because some browsers end only when their window is closed.
            page = (self._directory / LAUNCH_FILE).absolute().as_uri()
            threading.Thread(target=_browse, args=(page,), daemon=True).start()


def _browse(page: str) -> None:
    """Open the page in a window, where there can be one. A browser of the terminal would take what is typed here."""
    with suppress(webbrowser.Error):
        found = webbrowser.get()
        if os.environ.get("BROWSER") or type(found) is not webbrowser.GenericBrowser:
            found.open(page)
