"""`tapmesh board`: the command line."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import click

from mesh.commands.output import EXIT_LOCAL, echo
from mesh.core.join_code import parse_code
from mesh.limits import ZONE_CHARS_MAX
from mesh.payments.service.program import EndpointType
from mesh.shell.net.network import Endpoint
from mesh.translations import LANGUAGES
from reader.board.access_point import WifiOptions
from reader.board.links import Profile
from reader.board.machine import Machine
from reader.board.mesh_radio import MeshOptions
from reader.board.nginx import set_up_phone_uplink
from reader.board.wifi import WifiRequest
from reader.cli_options import CardTerminalType
from reader.register.printer import Printer

_NONE: Final = "none"
_AUTO: Final = "auto"
_OFFICE: Final = "office"


@click.group()
@click.pass_context
def board(context: click.Context) -> None:
    """Enrol and start this machine with one command; retire it after the event."""
    context.obj = context.obj or Machine(echo)


def _check_setting(context: click.Context, option: click.Parameter, value: str | None) -> str | None:
    """Refuse a value with which the device's program would not start."""
    if value in {None, _NONE}:
        return value
    if not value or not value.isprintable():
        raise click.BadParameter("it is empty or has a control character")
    if option.name == "card_terminal":
        return value if value == _OFFICE else str(CardTerminalType().convert(value, option, context))
    if option.name == "tablets":
        endpoint = EndpointType().convert(value if ":" in value else f"{value}:7481", option, context)
        if endpoint.is_wildcard:
            raise click.BadParameter("give the address at which tablets reach this board, like 192.0.2.7")
        return str(endpoint)
    if option.name == "zone" and len(value) > ZONE_CHARS_MAX:
        raise click.BadParameter(f"a zone has at most {ZONE_CHARS_MAX} characters")
    return value


def _setting[Command: Callable[..., Any]](flag: str, metavar: str, text: str) -> Callable[[Command], Command]:
    return click.option(flag, metavar=metavar, callback=_check_setting, help=text)


@board.command()
@click.argument("code", nargs=-1)
@click.option("--at", type=EndpointType(), help="Address of the office, if mDNS does not find it.")
@_setting("--nfc", "DEVICE", "NFC reader, as for 'reader run --device'; 'auto' detects it again [default: detected].")
@click.option("--kiosk/--no-kiosk", default=None, help="Show the register on this board's screen at boot.")
@_setting("--printer", "ADDRESS", "Receipt printer: HOST:PORT, a device file such as /dev/usb/lp0, or 'none'.")
@_setting(
    "--card-terminal",
    "ADDRESS",
    "Caisse-AP terminal at HOST:PORT, 'by hand', 'none', or 'office' to follow it.",
)
@_setting("--tablets", "ADDRESS", "Serve the register to tablets at this address of the board, or 'none'.")
@click.option("--texts", type=click.Choice([*sorted(LANGUAGES), _OFFICE]), help="Language of the register and poster.")
@_setting("--zone", "NAME", "Zone of this device, if the device list gives none.")
@_setting("--interface", "ADDRESS", "Use only the network interface with this IPv4 address, or 'none' for all.")
@click.option("--access-point/--no-access-point", default=None, help="Open a Wi-Fi network for couriers' phones.")
@click.option("--wifi-name", metavar="NAME", help="Its name, the same on every board [default: Bars].")
@click.option("--wifi-password", metavar="PASSWORD", help="Its password, the same on every board.")
@click.option("--wifi-channel", type=click.IntRange(1, 13), help="Alternate 1, 6 and 11 between bars [default: 1].")
@click.option("--wifi-interface", metavar="NAME", help="Its radio [default: one that is not connected].")
@click.option("--mesh-radio/--no-mesh-radio", default=None, help="Link boards directly, with a radio in 802.11s mode.")
@click.option("--mesh-password", metavar="PASSWORD", help="Its password, the same on every board.")
@click.option("--mesh-channel", type=click.IntRange(1, 11), help="Its channel, the same on every board [default: 11].")
@click.option("--mesh-interface", metavar="NAME", help="Its radio [default: one that has the mode and is free].")
@click.option("--wifi-country", metavar="CODE", help="The country that the event is in, such as DE.")
@click.option("--disconnect-wifi", is_flag=True, help="Let the access point or the mesh take a connected radio.")
@click.option(
    "--network-settings",
    type=click.Choice([profile.value for profile in Profile]),
    help="NetworkManager: 'laptop' keeps links up without DHCP; 'board' also retries Wi-Fi for ever, without power "
    "saving [default: by the kind of machine].",
)
@click.pass_obj
def setup(machine: Machine, /, code: tuple[str, ...], at: Endpoint | None, nfc: str | None, **options: Any) -> None:
    """Enrol this board with a join code, and start its programs now and at every boot.

    Detects the NFC reader, writes the settings, and runs 'tapmesh doctor'. Repeat it at any time, without the code,
    to add an option or to check the board: earlier options are kept. Exit code: 0 if READY, otherwise 2 to 4.

    \b
    Examples:
      sudo tapmesh board setup 6APD5-JFDCC-90NR6-D7GJ1-358BN --kiosk
      sudo tapmesh board setup --printer /dev/usb/lp0 --card-terminal 'by hand'
      sudo tapmesh board setup --access-point --wifi-password 'long secret' --wifi-country DE
      sudo tapmesh board setup --mesh-radio --mesh-password 'another secret' --wifi-country DE
    """
    from reader.board.setup import SetupRequest, set_up  # noqa: PLC0415 - keeps --help fast

    keys = ("printer", "card_terminal", "tablets", "texts", "zone", "interface")
    removals = dict.fromkeys(keys, _NONE) | {"card_terminal": _OFFICE, "texts": _OFFICE}
    changes = {key: None if options[key] == removals[key] else options[key] for key in keys if options[key] is not None}
    if nfc not in {None, _AUTO}:
        changes["device"] = nfc
    wifi = WifiRequest(
        options["access_point"],
        WifiOptions(options["wifi_name"], options["wifi_password"], options["wifi_channel"], options["wifi_interface"]),
        options["mesh_radio"],
        MeshOptions(options["mesh_password"], options["mesh_channel"], options["mesh_interface"]),
        options["wifi_country"],
        options["disconnect_wifi"],
    )
    profile = Profile(options["network_settings"]) if options["network_settings"] else None
    if (printer := changes.get("printer")) is not None:
        Printer(printer)  # Checks the address.
    parsed = parse_code(" ".join(code)) if code else None
    request = SetupRequest(parsed, at, changes, nfc == _AUTO, options["kiosk"], wifi, profile)
    is_ready = set_up(machine, request)
    if not is_ready:
        raise click.exceptions.Exit(EXIT_LOCAL)


@board.command("guest-page")
@click.argument("settings", type=click.Path(path_type=Path, dir_okay=False, resolve_path=True))
@click.option(
    "--domain", metavar="HOST", help="Also set up nginx for this host name, with its certificate from certbot."
)
@click.option("--ledger", metavar="URL", help="The ledger's PostgreSQL address [default: this machine's own ledger].")
@click.pass_obj
def guest_page(machine: Machine, settings: Path, domain: str | None, ledger: str | None) -> None:
    """Run the guest page beside this machine's ledger, now and at every boot.

    SETTINGS is the file from 'tapmesh guest-page settings' or from the office's Settings page.

    \b
    Examples:
      sudo tapmesh board guest-page guest-page.json --domain balance.example.org
    """
    from reader.board.guest_page import set_up  # noqa: PLC0415 - keeps --help fast

    set_up(machine, settings, domain and domain.lower(), ledger)


@board.command("phone-uplink")
@click.option("--domain", metavar="HOST", required=True, help="This server's name, with its certificate from certbot.")
@click.pass_obj
def phone_uplink(machine: Machine, domain: str) -> None:
    """Set up nginx, so that staff phones reach this server over mobile data.

    'tapmesh board guest-page --domain' includes this step.

    \b
    Examples:
      sudo tapmesh board phone-uplink --domain balance.example.org
    """
    set_up_phone_uplink(machine, domain.lower())


@board.command()
@click.option("--with-ledger", is_flag=True, help="Confirm that the event no longer needs the ledger on this board.")
@click.option("--force", is_flag=True, help="Retire a board whose sales can never be settled. They are kept.")
@click.pass_obj
def retire(machine: Machine, *, with_ledger: bool, force: bool) -> None:
    """End this board's event, and keep its hardware settings for the next one.

    Stops the programs and moves the event's data to /var/lib/tapmesh/retired. Nothing is deleted. Refuses while the
    board has unsettled sales, an open night or cash drawer, or an unfinished order.

    \b
    Examples:
      sudo tapmesh board retire
      sudo tapmesh board retire --with-ledger
    """
    from reader.board.retire import retire as retire_board  # noqa: PLC0415 - keeps --help fast

    retire_board(machine, with_ledger=with_ledger, force=force)


@board.command()
@click.pass_obj
def repair(machine: Machine) -> None:
    """Update the network and clock settings of a board that an earlier version has set up.

    The installer runs this after each upgrade. It needs no network, and the board keeps selling.

    \b
    Examples:
      sudo tapmesh board repair
    """
    from reader.board.repair import repair as repair_board  # noqa: PLC0415 - keeps --help fast

    repair_board(machine)
