"""`tapmesh venue approvals` and `tapmesh venue release`: money that is reserved for unfinished orders."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import click
import trio

from gateway.office.commands.publish import (
    network_options,
    print_registry_update,
    report_publication,
    sync_with_devices,
)
from mesh.commands.inspection import print_json
from mesh.commands.options import json_option, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.errors import LocalError
from mesh.office.approvals import OpenApproval, list_approvals, release_approvals
from mesh.office.venue import read_config
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.table import format_table
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.system.output import Json

_NOT_REACHED: Final = "No device was reached, so some approvals may be missing."


@click.command("approvals")
@venue_option
@network_options
@json_option
def approvals_command(venue: Path, *, as_json: bool, **network: Any) -> None:
    """List the approvals that reserve money for unfinished orders.

    The ledger approves a tap above the offline limits by reserving its amount. The reader uses or releases the
    approval within minutes, unless it fails or loses its network.
    """
    publication = sync_with_devices(venue, **network, quiet=True)
    print_registry_update(publication.recovery)
    found, currency = trio.run(list_approvals, venue), read_config(venue).currency
    if as_json:
        print_json({"approvals": _fields(found), "currency": currency.code, "reached": bool(publication.reached)})
        return
    rows = [
        (wristband_number(one.approval.card), one.device_name, currency.format(one.approval.amount_minor))
        for one in found
    ]
    echo_lines(format_table([("Wristband", "Reader", "Reserved"), *rows], "<<>") if rows else ["No open approvals."])
    if not publication.reached:
        echo(_NOT_REACHED)


@click.command("release")
@click.argument("number", metavar="[WRISTBAND]", required=False)
@click.option("--device", metavar="NAME", help="Release the approvals of this reader, by its name or fingerprint.")
@venue_option
@network_options
@json_option
def release_command(number: str | None, device: str | None, venue: Path, *, as_json: bool, **network: Any) -> None:
    """Release money that is reserved on a wristband for unfinished orders.

    Ask the staff of the reader first. If they did complete the order while offline, a copy of the wristband could
    spend the same money again.

    \b
    Example:
      tapmesh venue release 3f9a-77c2 --venue ./event
    """
    if number is None and device is None:
        raise LocalError("give a wristband's number or --device. 'tapmesh venue approvals' lists both")
    sync = partial(sync_with_devices, venue, **network, quiet=True)
    publication = sync()
    print_registry_update(publication.recovery)
    released, currency = trio.run(release_approvals, venue, number, device), read_config(venue).currency
    if released and publication.reached:
        publication = sync()
    if as_json:
        print_json({"released": _fields(released), "currency": currency.code, "reached": bool(publication.reached)})
    else:
        nothing = f"{f'Wristband {number}' if number else device} has no open approval. Nothing was changed."
        echo_lines([f"Released: {_describe(one, currency)}" for one in released] or [nothing])
    if released:
        report_publication(venue, publication, "No device was reached, so the release is not published yet")
    elif not (publication.reached or as_json):
        echo(_NOT_REACHED)


def _describe(one: OpenApproval, currency: Currency) -> str:
    amount, number = currency.format(one.approval.amount_minor), wristband_number(one.approval.card)
    return f"{amount} on wristband {number}, reserved at {one.device_name}"


def _fields(found: Sequence[OpenApproval]) -> list[Json]:
    return [
        {
            "card": one.approval.card.hex(),
            "number": wristband_number(one.approval.card),
            "device": one.device_name,
            "amount_minor": one.approval.amount_minor,
        }
        for one in found
    ]
