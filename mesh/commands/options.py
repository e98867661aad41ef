"""Parameter types and options that several commands share."""

from collections.abc import Callable
from functools import reduce
from pathlib import Path
from typing import Any

import click
from click.decorators import FC

from mesh.commands.default_venue import default_venue
from mesh.commands.output import exit_on_error
from mesh.office.backup_remains import remove_remains
from mesh.office.location import device_of, is_venue, remember_venue, venue_of
from mesh.payments.service.device_directory import DeviceDirectory
from mesh.shell.system.files import require_absent

DIRECTORY = DeviceDirectory()
EXISTING_DIRECTORY = click.Path(path_type=Path, file_okay=False, exists=True)
FILE = click.Path(path_type=Path, dir_okay=False)


def option_group(*options: Callable[[Any], Any]) -> Callable[[FC], FC]:
    """Combine decorators, as if they were written above a command in this order."""
    return lambda command: reduce(lambda decorated, option: option(decorated), reversed(options), command)


def _resolve_venue(context: click.Context, parameter: click.Parameter, venue: Path | None) -> Path | None:
    if not context.resilient_parsing:
        with exit_on_error():
            remember_venue(venue := venue_of(venue or default_venue()))
        if is_venue(venue):
            remove_remains(venue)
    return track_venue(context, parameter, venue)


def track_venue(context: click.Context, parameter: click.Parameter, venue: Path | None) -> Path | None:
    """The callback of every `--venue` whose command may change the event: reports unpublished changes at its end."""
    if venue is not None and not context.resilient_parsing:
        from mesh.commands.unpublished import track_changes  # noqa: PLC0415 - most commands need no office modules

        track_changes(context, venue)
    return venue


venue_option = click.option(
    "--venue",
    type=DIRECTORY,
    callback=_resolve_venue,
    help="Event directory created by 'venue init' [default: found in the current directory, or the last one used].",
)
dir_option = click.option("--dir", "directory", type=DIRECTORY, required=True, help="Device directory.")
existing_dir_option = click.option(
    "--dir",
    "directory",
    type=EXISTING_DIRECTORY,
    required=True,
    callback=lambda _context, _parameter, path: path and device_of(path),
    help="Device directory.",
)
out_option = click.option("--out", type=FILE, required=True, help="Output file; must not exist yet.")
decimal_comma_option = click.option(
    "--decimal-comma",
    is_flag=True,
    help="Write CSV with semicolons and decimal commas, for German and French spreadsheets.",
)
json_option = click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
interface_option = click.option("--interface", help="Use only the network interface with this IPv4 address.")
signer_option = click.option(
    "--signer",
    metavar="PKCS11-URI",
    help="Generate the signing key inside a PKCS #11 token, for example "
    "'pkcs11:token=bar-a?module-path=/usr/lib/softhsm/libsofthsm2.so&pin-source=/etc/tapmesh/pin'.",
)


def check_csv_outputs(*paths: Path | None, decimal_comma: bool) -> None:
    """Refuse to overwrite a file, and refuse `--decimal-comma` if no CSV file is requested."""
    if decimal_comma and not any(paths):
        raise click.UsageError("--decimal-comma applies only to CSV files: name one, for example with --csv.")
    for path in filter(None, paths):
        require_absent(path)
