"""`tapmesh venue`: what is done in the venue's office, where the authority's key is: make an event, enrol devices."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

import click
import trio

from mesh.commands.device import DIRECTORY, FILE, describe_device
from mesh.commands.document_warnings import chip_limit_lines
from mesh.commands.join import codes, enrol_from_csv, root, welcome
from mesh.commands.limits import limit_lines, limits_command
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import moved, publish, sync_registry, warn_if_restored
from mesh.commands.revoke import retire_command, revoke_command, rotate_command
from mesh.commands.vouchers import vouchers
from mesh.core.currencies import known_currency
from mesh.core.currency import Currency
from mesh.core.device_name import plain_name
from mesh.core.enrolment import encode_bootstrap_bundle
from mesh.core.kinds import Role
from mesh.entries.rules import RULES_LATEST
from mesh.errors import LocalError
from mesh.shell.identity.enrolment import REQUEST_FILE, make_device, read_request, require_no_certificate
from mesh.shell.office.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.office.venue import (
    accept_response,
    allow_small_chips,
    build_bootstrap,
    create_venue,
    edit_document,
    enrol,
    repeat_response,
    upgrade_rules,
)
from mesh.shell.service.status_text import TEST_EVENT
from mesh.shell.system.files import require_absent, write_new_file
from mesh.views.config.automerge_document import NO_FISCAL, ConfigEdit, ConfigFields, FiscalCountry
from mesh.views.config.document import VenueConfig

_VENUE = click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")
_OUT = click.option("--out", type=FILE, required=True, help="New file to write.")
_ZONES = click.option("--zone", "zones", multiple=True, required=True, help="A bar area; give it once for each.")
_ROLES = click.option(
    "--role",
    "roles",
    multiple=True,
    type=click.Choice([role.value for role in Role]),
    help="What the device may do; can be given several times.",
)


class ZeroCap(LocalError):
    """A cap under which no tap could take anything."""


class BadEnrolmentOptions(LocalError):
    """The options of an enrolment do not fit together."""


@click.group()
def venue() -> None:
    """Make an event, enrol its devices, edit what all of them read."""


venue.add_command(limits_command)
venue.add_command(welcome)
venue.add_command(codes)
venue.add_command(root)
venue.add_command(revoke_command)
venue.add_command(retire_command)
venue.add_command(rotate_command)
venue.add_command(publish)
venue.add_command(moved)
venue.add_command(vouchers)


@venue.command()
@click.argument("directory", type=DIRECTORY)
@click.option("--name", required=True, help="The event's name.")
@click.option("--currency", default="EUR", show_default=True, help="ISO 4217 code.")
@_ZONES
@click.option("--per-tap-cap", "cap", required=True, help="Most that one tap may take, for example 50 or 49.50.")
@click.option("--manager", default="manager", show_default=True, help="Name of the first manager's device.")
@click.option("--test-event", "is_test", is_flag=True, help="For tests alone, and for good: see 'tapmesh selftest'.")
def init(
    directory: Path, name: str, currency: str, zones: tuple[str, ...], cap: str, manager: str, *, is_test: bool
) -> None:
    """Make an event in the new DIRECTORY: its authority, its first manager, its first venue document.

    Keep DIRECTORY/authority off the mesh and on two disks: without its key no device can be enrolled or revoked, and
    whoever has it can enrol devices of their own.
    """
    with exit_on_error():
        money, zones = known_currency(currency), _zone_names(zones)
        cap_minor = _parse_cap(money, cap)
        fields = ConfigFields(name, money.code, money.exponent, zones, cap_minor, b"", b"")
        root = trio.run(partial(create_venue, directory, manager, fields, is_test=is_test))
        document = trio.run(edit_document, directory, ConfigEdit())
    echo(f"{name!r} is ready in {directory}. Venue fingerprint {root.fingerprint}")
    if is_test:
        echo(TEST_EVENT)
    echo(f"At most {money.format(cap_minor)} a tap; zones: {', '.join(sorted(set(zones)))}.")
    for line in chip_limit_lines(document):
        echo(line)
    echo(f"Next: tapmesh venue enrol 'Bar A' --role reader --venue {directory} --device ./bar-a")


@venue.command("enrol")
@click.argument("name", required=False)
@_ROLES
@_VENUE
@click.option("--request", type=FILE, help="The request that the device made ('tapmesh device request').")
@click.option("--out", type=FILE, help="New file for the answer, which the device accepts.")
@click.option("--device", "directory", type=DIRECTORY, help="All three steps at once, for a device on this machine.")
@click.option("--from", "source", type=FILE, help="CSV with the columns name, roles and zone: a join code for each.")
@click.option("--page", type=FILE, help="With --from: new HTML file with a QR code for each, to print.")
@click.option("--hours", type=click.FloatRange(min=0, min_open=True), help="With --from: how long the codes are good.")
@click.option("--new-codes", is_flag=True, help="With --from: replace codes that were not used yet.")
def enrol_command(
    name: str | None,
    roles: tuple[str, ...],
    venue: Path,
    request: Path | None,
    out: Path | None,
    directory: Path | None,
    **listed: Any,
) -> None:
    """Enrol the device NAME, or a whole list of devices.

    One device: either --request and --out (private keys never move), or --device on one machine. A list: --from prints
    a join code for each device, which then joins with 'tapmesh join CODE' while 'tapmesh venue welcome' runs.

    \b
      tapmesh venue enrol --from readers.csv --page codes.html --venue ./event
      tapmesh venue enrol "Bar A" --role reader --venue ./event --request a.cbor --out a.answer
    """
    granted = frozenset(map(Role, roles))
    one = (request, out, directory)
    with exit_on_error():
        sync_registry(venue)
        match name, listed["source"]:
            case None, Path() as source if not granted and one == (None, None, None):
                enrol_from_csv(venue, source, listed["page"], listed["hours"], anew=listed["new_codes"])
            case str(), None if granted and (listed["page"], listed["hours"], listed["new_codes"]) == (
                None,
                None,
                False,
            ):
                _enrol_one(plain_name(name), granted, venue, one)
            case _:
                raise BadEnrolmentOptions(
                    "give either NAME and --role, for one device, or --from with a list; nothing was signed"
                )


def _enrol_one(
    name: str, granted: frozenset[Role], venue: Path, given: tuple[Path | None, Path | None, Path | None]
) -> None:
    match given:
        case None, None, Path() as directory:
            _enrol_locally(name, granted, venue, directory)
        case Path() as request, Path() as out, None:
            _enrol_by_file(name, granted, venue, request, out)
        case _:
            raise BadEnrolmentOptions("give either --request and --out, or --device; nothing was signed")


def _enrol_by_file(name: str, roles: frozenset[Role], venue: Path, request: Path, out: Path) -> None:
    asked = read_request(request)
    if asked.name != name:
        raise BadEnrolmentOptions(f"that request is for {asked.name!r}, not for {name!r}; nothing was signed")
    require_absent(out)
    certificate, answer = trio.run(enrol, venue, asked, roles)
    write_new_file(out, answer, private=True)
    echo(f"Signed: {describe_device(certificate)}")
    echo(f"Compare that fingerprint with the device's screen, then there: tapmesh device accept {out.name} --dir ...")


def _enrol_locally(name: str, roles: frozenset[Role], venue: Path, directory: Path) -> None:
    open_authority(venue / AUTHORITY_DIRECTORY)  # before keys are made for an event that is not there
    require_no_certificate(directory)
    # A request without a certificate is what an enrolment that was refused or interrupted leaves: go on from there.
    waiting = directory / REQUEST_FILE
    asked = read_request(waiting) if waiting.exists() else make_device(directory, name)
    if asked.name != name:
        raise BadEnrolmentOptions(
            f"{directory} waits to be enrolled as {asked.name!r}, not as {name!r}; nothing was signed"
        )
    certificate, answer = trio.run(enrol, venue, asked, roles)
    _accepted, entries = accept_response(directory, answer)
    echo(f"Enrolled: {describe_device(certificate)}")
    echo(f"In {directory}; {entries} entries of the venue are there before doors.")


@venue.command()
@click.argument("name")
@_VENUE
@_OUT
def answer(name: str, venue: Path, out: Path) -> None:
    """Write the answer for an enrolled device NAME once more: its file was lost on the way."""
    with exit_on_error():
        require_absent(out)
        sync_registry(venue)
        certificate, data = trio.run(repeat_response, venue, plain_name(name))
        write_new_file(out, data, private=True)
    echo(f"Written for {describe_device(certificate)}: only that device can use it.")


@venue.command("starter")
@_VENUE
@_OUT
def starter_command(venue: Path, out: Path) -> None:
    """Write what devices enrolled earlier have not got yet; they take it with 'tapmesh device load'."""
    with exit_on_error():
        require_absent(out)
        runs = trio.run(build_bootstrap, venue)
        write_new_file(out, encode_bootstrap_bundle(runs), private=True)
    echo(f"Written to {out}. It is for devices of this venue only: it holds the key under which card ids are hashed.")


@venue.command()
@_VENUE
@click.option("--per-tap-cap", "cap", help="Most that one tap may take.")
@click.option("--add-zone", "added", multiple=True, help="A new bar area.")
@click.option("--remove-zone", "removed", multiple=True, help="A bar area that is gone.")
@click.option(
    "--allow-ntag", is_flag=True, help="Take NTAG wristbands at an event that was made before there were any."
)
@click.option(
    "--newest-rules",
    is_flag=True,
    help="Count money by this version's rules at an event of an earlier one. First update the settlement service, "
    "gateways, and every reader and till.",
)
@click.option(
    "--fiscal",
    type=click.Choice([*(country.value for country in FiscalCountry), NO_FISCAL]),
    help="The country whose fiscal API hears of each sale. Registers then warn, and stop, where sales are not sent for "
    "a day.",
)
def edit(
    venue: Path,
    cap: str | None,
    added: tuple[str, ...],
    removed: tuple[str, ...],
    fiscal: str | None,
    *,
    allow_ntag: bool,
    newest_rules: bool,
) -> None:
    """Change the venue document. Devices hear of it from 'tapmesh venue publish', or take a starter by file."""
    with exit_on_error():
        if allow_ntag:
            trio.run(allow_small_chips, venue)
        if newest_rules:
            trio.run(upgrade_rules, venue)
        cap_minor = None
        # Adding a zone must work without a valid document: two offices may have removed all zones between them.
        if cap is not None or fiscal is not None:
            document = trio.run(edit_document, venue, ConfigEdit())
            cap_minor = None if cap is None else _parse_cap(document.currency, cap)
            if fiscal == (NO_FISCAL if document.fiscal is None else document.fiscal.value):
                fiscal = None  # It says so already, and a venue elsewhere has no such field at all.
        change = ConfigEdit(
            per_tap_cap_minor=cap_minor,
            zones_added=_zone_names(added),
            zones_removed=_zone_names(removed),
            fiscal=fiscal,
        )
        document = trio.run(partial(edit_document, venue, change))
    _print_configuration(document)
    if allow_ntag or newest_rules or change != ConfigEdit():
        echo(f"The devices do not know of it yet. Tell them: tapmesh venue publish --venue {venue}")


@venue.command()
@_VENUE
def show(venue: Path) -> None:
    """Show the venue document and every device that was enrolled."""
    with exit_on_error():
        sync_registry(venue)
        authority = open_authority(venue / AUTHORITY_DIRECTORY)
        document = trio.run(edit_document, venue, ConfigEdit())
    warn_if_restored(venue)
    if authority.root.is_test:
        echo(TEST_EVENT)
    echo(f"Venue fingerprint {authority.root.fingerprint}")
    _print_configuration(document)
    revoked = {statement.serial: statement.number for statement in authority.revocations()}
    holding = {certificate.serial for certificate in authority.active_devices()}
    for certificate in sorted(authority.issued(), key=lambda issued: issued.name):
        number = revoked.get(certificate.serial)
        retired = "" if certificate.serial in holding else ", retired"
        echo(f"  {describe_device(certificate)}{retired if number is None else f', REVOKED by statement {number}'}")


def _parse_cap(currency: Currency, text: str) -> int:
    cap_minor = currency.parse(text)
    if cap_minor == 0:
        raise ZeroCap(
            f"--per-tap-cap {text} would let no tap take anything; nothing was changed. Give the most one may take"
        )
    return cap_minor


def _zone_names(typed: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(map(plain_name, typed))


def _print_configuration(document: VenueConfig) -> None:
    echo(f"{document.name}: at most {document.currency.format(document.per_tap_cap_minor)} a tap")
    echo(f"Zones: {', '.join(document.zones)}")
    if document.fiscal is not None:
        echo(f"Each sale goes to the fiscal API of {document.fiscal.name}, within a day")
    if document.rules < RULES_LATEST:
        echo(f"Money is counted by rules {document.rules}, as earlier versions do: 'tapmesh venue edit --newest-rules'")
    for line in limit_lines(document):
        echo(line)
