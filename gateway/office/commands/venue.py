"""`tapmesh venue`: commands for the office, the administration host that has the venue's root key."""

import sys
from functools import partial
from pathlib import Path
from typing import Any

import click
import trio

from gateway.office.commands.approvals import approvals_command, release_command
from gateway.office.commands.backends import remove_backend_command, retry_backend_command
from gateway.office.commands.backup import backup_command, recovery_key_command, restore_command
from gateway.office.commands.bars import bars
from gateway.office.commands.enrolment import codes, enrol_from_list, root, welcome
from gateway.office.commands.keys import keys
from gateway.office.commands.limits import limits_command
from gateway.office.commands.publish import moved, publish, sync_registry, warn_if_restored
from gateway.office.commands.revoke import found_command, retire_command, revoke_command, rotate_command
from gateway.office.commands.vouchers import vouchers
from gateway.office.ledger_check import check_ledger_address
from gateway.office.text.office_warnings import chip_limit_lines
from gateway.office.text.settings import configuration_lines, optional_setting_lines
from mesh.commands.options import DIRECTORY, FILE, out_option, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.commands.venue_settings import setting_options
from mesh.core.device_name import plain_name
from mesh.core.enrolment import encode_bootstrap_bundle
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.limits import COURIER_INTERVAL_MINUTES_MAX
from mesh.office.bars import place_new_register
from mesh.office.devices import DEVICE_KINDS
from mesh.office.manager import manager_holdings
from mesh.office.manager_pin import read_pin
from mesh.office.rules_preview import preview_rules
from mesh.office.settings import SettingsChange, change_settings, create_event
from mesh.office.venue import build_bootstrap, enrol, enrol_locally, read_config, repeat_response
from mesh.payments.formats.join import roles_problem
from mesh.payments.formatting.labels import describe_device, format_entries, roles_text
from mesh.payments.formatting.table import format_table
from mesh.payments.remedies import is_caution
from mesh.payments.service.status_text import TEST_EVENT
from mesh.payments.views.config.settings import CASH_ROUNDING, PER_TAP_CAP, settings_in
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.identity.enrolment import read_request
from mesh.shell.system.files import require_absent, write_new_file


@click.group()
def venue() -> None:
    """Create and configure an event, and manage its devices."""


venue.add_command(bars)
venue.add_command(limits_command)
venue.add_command(welcome)
venue.add_command(codes)
venue.add_command(root)
venue.add_command(revoke_command)
venue.add_command(found_command)
venue.add_command(retire_command)
venue.add_command(rotate_command)
venue.add_command(keys)
venue.add_command(publish)
venue.add_command(moved)
venue.add_command(backup_command)
venue.add_command(recovery_key_command)
venue.add_command(restore_command)
venue.add_command(vouchers)
venue.add_command(approvals_command)
venue.add_command(retry_backend_command)
venue.add_command(remove_backend_command)
venue.add_command(release_command)


@venue.command()
@click.argument("directory", type=DIRECTORY)
@click.option("--name", required=True, help="Event name.")
@click.option("--currency", default="EUR", show_default=True, help="ISO 4217 currency code.")
@click.option("--zone", "zones", multiple=True, required=True, help="Zone (a group of bars); repeatable.")
@setting_options(PER_TAP_CAP._replace(help="Maximum amount per tap, for example 50 or 49.50."), required=True)
@setting_options(CASH_ROUNDING._replace(default="depends on the currency"))
@click.option("--manager", default="manager", show_default=True, help="Name of the first manager's device.")
@click.option(
    "--test-event", "is_test", is_flag=True, help="Permanently mark this as a test event; see 'tapmesh selftest'."
)
@setting_options(*settings_in("seller"))
def init(
    directory: Path, name: str, currency: str, zones: tuple[str, ...], manager: str, *, is_test: bool, **typed: Any
) -> None:
    """Create an event in the new directory DIRECTORY.

    Generates the venue's root key, the first manager device and the venue configuration. Keep DIRECTORY secret, and run
    'tapmesh venue backup': you need the root key to enrol and revoke devices, and anyone who has it can do the same.
    """
    root = trio.run(partial(create_event, directory, name, currency, zones, typed, manager=manager, is_test=is_test))
    config = read_config(directory)
    echo(f"Created the event {name!r} in {directory}. Venue fingerprint {root.fingerprint}")
    if is_test:
        echo(TEST_EVENT)
    echo(f"Per-tap cap: {config.currency.format(config.per_tap_cap_minor)}. Zones: {', '.join(sorted(config.zones))}.")
    echo_lines(optional_setting_lines(config))
    echo_lines(chip_limit_lines(config))
    echo("Offline tills ask for the manager's PIN, which 'tapmesh venue pin' shows.")
    echo(f"Next: tapmesh venue enrol 'Bar A' --kind bar --venue {directory} --device ./bar-a")


@venue.command("enrol")
@click.argument("name", required=False)
@click.option(
    "--kind",
    type=click.Choice(list(DEVICE_KINDS)),
    help="What the device is: a bar's register, a top-up desk, both, or the server. It stands for its roles.",
)
@click.option("--bar", help="Bar of the device NAME; see 'tapmesh venue bars'.")
@click.option(
    "--role",
    "roles",
    multiple=True,
    type=click.Choice([role.value for role in Role]),
    help="Role to grant; repeatable.",
)
@venue_option
@click.option("--zone", help="Zone of the device NAME [default: as in the device list].")
@click.option("--request", type=FILE, help="Request file from 'tapmesh device request'.")
@click.option("--out", type=FILE, help="Response file to create, for 'tapmesh device accept'.")
@click.option("--device", "directory", type=DIRECTORY, help="Create and enrol a device in this local directory.")
@click.option("--from", "source", type=FILE, help="CSV, .xlsx or .ods file with the columns name, roles and zone.")
@click.option("--page", type=FILE, help="With --from: create a printable HTML page of QR codes.")
@click.option("--hours", type=click.FloatRange(min=0, min_open=True), help="With --from: hours until the codes expire.")
@click.option("--new-codes", is_flag=True, help="With --from: replace unused codes.")
@click.option("--dry-run", is_flag=True, help="With --from: only check the list and show who would get a code.")
def enrol_command(
    name: str | None,
    roles: tuple[str, ...],
    venue: Path,
    request: Path | None,
    out: Path | None,
    directory: Path | None,
    *,
    zone: str | None,
    **bulk: Any,
) -> None:
    """Enrol the device NAME, or issue join codes for a list of devices.

    For one device, use --request and --out (private keys stay on the device), or --device if it is on this machine.
    For a list, use --from, start 'tapmesh venue welcome', and run 'tapmesh join CODE' on each device.

    \b
    Examples:
      tapmesh venue enrol --from readers.csv --page codes.html --venue ./event
      tapmesh venue enrol "Bar A" --kind bar --venue ./event --request a.cbor --out a.answer
    """
    kind, bar = bulk.pop("kind"), bulk.pop("bar")
    if name and not (kind or roles or bulk["source"]) and sys.stdin.isatty():
        echo_lines(format_table([(key, one.description) for key, one in DEVICE_KINDS.items()]))
        kind = click.prompt(f"What is {name}?", type=click.Choice(list(DEVICE_KINDS)), prompt_suffix=" ")
    granted = frozenset(map(Role, roles)).union(DEVICE_KINDS[kind].roles if kind else ())
    if name is None and bulk["source"] and not (granted or request or out or directory or bar) and zone is None:
        source, page, hours = bulk["source"], bulk["page"], bulk["hours"]
        enrol_from_list(venue, source, page, hours, anew=bulk["new_codes"], dry_run=bulk["dry_run"])
        return
    if name is None or not granted or any(bulk.values()):
        raise LocalError(
            "pass either NAME and --role or --kind for one device, or --from for a list; no device was enrolled"
        )
    sync_registry(venue)
    name, zone = plain_name(name), zone and plain_name(zone)
    if bar:
        trio.run(place_new_register, venue, name, granted, bar)
    if directory and not (request or out):
        _enrol_locally(name, granted, zone, venue, directory)
    elif request and out and not directory:
        _enrol_by_file(name, granted, zone, venue, request, out)
    else:
        raise LocalError("pass either --request and --out, or --device; no device was enrolled")
    if (problem := roles_problem(granted)) is not None:
        echo(f"Note: {problem}.")


def _enrol_by_file(
    name: str, roles: frozenset[Role], zone: str | None, venue: Path, request_file: Path, out: Path
) -> None:
    request = read_request(request_file)
    if request.name != name:
        raise LocalError(f"that request is for {request.name!r}, not for {name!r}; no device was enrolled")
    require_absent(out)
    certificate, response = trio.run(enrol, venue, request, roles, zone)
    write_new_file(out, response, private=True)
    echo(f"Certificate issued: {describe_device(certificate)}")
    echo("Check that the device showed the same fingerprint.")
    echo(f"Next, on the device: tapmesh device accept {out.name} --dir DIR")


def _enrol_locally(name: str, roles: frozenset[Role], zone: str | None, venue: Path, directory: Path) -> None:
    certificate, entries = trio.run(enrol_locally, venue, directory, name, roles, zone)
    echo(f"Enrolled: {describe_device(certificate)}")
    echo(f"Device directory: {directory} (imported {format_entries(entries)})")


@venue.command()
@click.argument("name")
@venue_option
@out_option
def answer(name: str, venue: Path, out: Path) -> None:
    """Recreate the lost enrolment response of the device NAME."""
    require_absent(out)
    sync_registry(venue)
    certificate, data = trio.run(repeat_response, venue, plain_name(name))
    write_new_file(out, data, private=True)
    echo(f"Wrote the enrolment response to {out}. It works only for {describe_device(certificate)}.")


@venue.command("starter")
@venue_option
@out_option
def starter_command(venue: Path, out: Path) -> None:
    """Export the configuration as a file (bootstrap bundle), to update offline devices.

    Import it on a device with 'tapmesh device load'.
    """
    require_absent(out)
    batches = trio.run(build_bootstrap, venue)
    write_new_file(out, encode_bootstrap_bundle(batches), private=True)
    echo(f"Wrote the bootstrap bundle to {out}. It contains secret keys: give it only to this event's devices.")


@venue.command()
@venue_option
@setting_options(*settings_in("payments"))
@click.option("--add-zone", "added_zones", multiple=True, help="Add a zone; repeatable.")
@click.option("--remove-zone", "removed_zones", multiple=True, help="Remove a zone; repeatable.")
@click.option(
    "--courier-zone",
    "courier_zones",
    type=(str, click.IntRange(0, COURIER_INTERVAL_MINUTES_MAX)),
    metavar="ZONE MINUTES",
    multiple=True,
    help="Couriers serve this zone: warn only after MINUTES without an update from its bars; 0 to undo. Repeatable.",
)
@click.option(
    "--allow-ntag", is_flag=True, help="Accept NTAG21x wristbands at an event that predates support for them."
)
@click.option(
    "--newest-rules",
    is_flag=True,
    help="Switch an older event to this version's accounting rules. First update the settlement service and all "
    "gateways, readers and tills.",
)
@click.option("--yes", is_flag=True, help="Switch the rules even if a guest may be paid twice.")
@setting_options(*settings_in("services"))
@click.option("--new-pin", "--reissue-code", is_flag=True, help="Replace the manager's PIN, and print the new one.")
@setting_options(*settings_in("seller"))
def edit(venue: Path, *, yes: bool, **options: Any) -> None:
    """Change the venue configuration.

    Distribute the change with 'tapmesh venue publish', or by file with 'tapmesh venue starter'.
    """
    typed = {setting.key: options.pop(setting.key) for setting in settings_in()}
    if options["newest_rules"]:
        with manager_holdings(venue) as holdings:
            echo_lines(preview := list(preview_rules(holdings)))
        if not yes and any(map(is_caution, preview)):
            raise LocalError("nothing was changed, because a guest may be paid twice. To switch anyway, add --yes")
    result = trio.run(change_settings, venue, SettingsChange(typed=typed, **options))
    echo_lines(configuration_lines(result.config))
    if result.notes:
        echo_lines(["", *result.notes])
    if warning := trio.run(check_ledger_address, venue, typed["ledger"]):
        echo_lines(["", f"WARNING: {warning} before you publish it."])
    if options["new_pin"]:
        echo_lines(["", _describe_pin(venue)])


@venue.command("pin")
@venue_option
def pin_command(venue: Path) -> None:
    """Show the manager's PIN.

    A till asks for it to pay out or replace a wristband while it is offline, or to replace one without proof.
    """
    trio.run(build_bootstrap, venue)  # An upgraded event gets its PIN.
    echo(_describe_pin(venue))


def _describe_pin(venue: Path) -> str:
    config = read_config(venue)
    if (pin := read_pin(venue, config)) is None:
        reason = (
            "an earlier release created this PIN, so it cannot be shown" if config.override_pin else "there is no PIN"
        )
        raise LocalError(f"{reason}. Create one with 'tapmesh venue edit --new-pin'")
    return f"Manager's PIN, to pay out offline or to replace a wristband without its code: {pin}"


@venue.command()
@venue_option
def show(venue: Path) -> None:
    """Show the venue configuration and all enrolled devices."""
    sync_registry(venue)
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    config = read_config(venue)
    warn_if_restored(venue)
    if authority.root.is_test:
        echo(TEST_EVENT)
    echo(f"Venue fingerprint {authority.root.fingerprint}")
    echo_lines(configuration_lines(config))
    revoked = {statement.serial: statement.number for statement in authority.revocations()}
    active = {certificate.serial for certificate in authority.active_devices()}
    rows = [("Device", "Roles", "Fingerprint", "Status")]
    for certificate in sorted(authority.issued(), key=lambda issued: issued.name):
        status = "active" if certificate.serial in active else "retired"
        if (number := revoked.get(certificate.serial)) is not None:
            status = f"REVOKED (revocation {number})"
        rows.append((certificate.name, roles_text(certificate), certificate.fingerprint, status))
    echo_lines(["", *format_table(rows)])
