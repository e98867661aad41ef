"""The client of `tapmesh join CODE`, which enrols a device using only a one-time code.

Each step is durable before the next, so repeating the command resumes after a crash or a lost connection:

1. Check the server's certificate against the pin in the code, and only then send the secret.
2. Receive the assigned name, and atomically create the device directory with keys and a signing request.
3. Store the ledger if the office hands it over. Write the venue's root certificate, then the device's certificate.
4. Import the bootstrap bundle: the venue configuration and the devices enrolled so far.
5. Write the zone to the settings file, unless that file exists.
"""

import ssl
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import decode_array
from mesh.core.enrolment import EnrolmentResponse, parse_response
from mesh.core.join_code import JoinCode, welcome_venue
from mesh.core.join_messages import encode_secret
from mesh.core.kinds import Role
from mesh.core.zone import plain_zone
from mesh.errors import LocalError, PeerError
from mesh.limits import ENROLMENT_BYTES_MAX, JOIN_REPLY_BYTES_MAX
from mesh.payments.formats.join import DeviceAssignment, parse_assignment, parse_clock, raise_refusal
from mesh.payments.join.ledger_transfer import receive_ledger
from mesh.payments.join.protocols import JOIN_PROTOCOL
from mesh.payments.service.bootstrap_import import verify_bootstrap
from mesh.payments.service.settings import SETTINGS_FILE, write_initial_settings
from mesh.payments.storage.salvage import LEDGER_FILE
from mesh.payments.views.device_views import DeviceViews
from mesh.shell.identity import keys
from mesh.shell.identity.enrolment import (
    VenueMismatch,
    ensure_device,
    install_certificate,
    read_own_request,
)
from mesh.shell.identity.pkcs11_uri import TokenUri
from mesh.shell.join.client import JoinClient, WrongServer
from mesh.shell.join.stream import JoinStream, client_context, receive_confirmation, send_confirmation
from mesh.shell.net.network import Endpoint
from mesh.shell.storage.bootstrap import import_bootstrap
from mesh.shell.system.runtime import SYSTEM_RUNTIME

_RESPONSE_S_MAX: Final = 120.0
"""Generous, because the office signs one request at a time and forty devices may be queued."""
_OFFICE_COMMANDS: Final = "'tapmesh office' or 'tapmesh venue welcome'"


class NoOffice(LocalError):
    """No join server was found; nothing was sent."""


class WrongOffice(PeerError):
    """The server is not the office that issued this code, or its response is inconsistent."""


class DeviceMismatch(LocalError):
    """The directory and the code belong to different devices."""


@dataclass(frozen=True, slots=True)
class OfficeClock:
    boot_ms: int
    """The Unix time, by the office's clock, at which this machine's uptime was zero."""
    time_zone: str | None


@dataclass(frozen=True, slots=True)
class JoinResult:
    """A completed join. `entries` is the number of entries imported from the bootstrap bundle."""

    certificate: DeviceCertificate
    venue_fingerprint: str
    zone: str | None
    entries: int
    clock: OfficeClock = field(compare=False)


async def join_venue(
    code: JoinCode,
    directory: Path,
    *,
    at: Endpoint | None,
    interface: str | None,
    report: Callable[[str], None],
    token: TokenUri | None = None,
    must_sell: bool = False,
) -> JoinResult:
    """Enrol the device in `directory` with the office `at`, or one found by mDNS. Safe to retry after any failure.

    With `token`, the log key is generated inside that token. With `must_sell`, only a register's code is accepted.
    """
    contacted: list[Endpoint] = []

    def on_contact(endpoint: Endpoint) -> None:
        contacted.append(endpoint)
        report(f"Contacting the office at {endpoint}")

    client = JoinClient(
        code,
        device_context(),
        exchange=lambda stream: _join(stream, code, directory, token, report, must_sell=must_sell),
        on_contact=on_contact,
    )
    try:
        result = await client.run(at, interface)
    except WrongServer as error:
        raise WrongOffice(
            "the server is not the office that issued this code, so nothing was sent to it. The code is probably "
            "for another event: check that it is from your event's slip, and that your office is running on this "
            "network. If both are true, the server may be an impostor"
        ) from error
    if result is not None:
        return result
    if at is not None:
        raise NoOffice(
            f"cannot connect to {at}: is {_OFFICE_COMMANDS} running there, and does its firewall allow that port? "
            "Nothing was sent"
        )
    if contacted:
        raise NoOffice(
            f"the office was found at {', '.join(dict.fromkeys(map(str, contacted)))}, but cannot be reached; nothing "
            f"was sent. Allow tapmesh, or TCP port {contacted[0].port}, in the firewall of the office's computer"
        )
    raise NoOffice(
        f"cannot find the venue's office on this network; nothing was sent. Run {_OFFICE_COMMANDS} on the office "
        "machine, and connect both machines to the same network. If that does not help, the network blocks discovery: "
        "add '--at ADDRESS:PORT', or connect by cable"
    )


def device_context() -> ssl.SSLContext:
    return client_context([JOIN_PROTOCOL])


async def _join(
    stream: JoinStream,
    code: JoinCode,
    directory: Path,
    token: TokenUri | None,
    report: Callable[[str], None],
    *,
    must_sell: bool,
) -> JoinResult:
    venue_id = welcome_venue(stream.certificate)
    _require_no_other_venue(directory, venue_id)
    await stream.send(encode_secret(code.secret))
    assignment = parse_assignment(await stream.receive(bytes_max=JOIN_REPLY_BYTES_MAX))
    if must_sell and not assignment.is_register:
        raise DeviceMismatch(
            f"this code is for {assignment.name!r}, which is not a register: use 'tapmesh join' or 'tapmesh board "
            "setup'. Nothing was changed, and the code is still valid"
        )
    await trio.to_thread.run_sync(_prepare_directory, directory, assignment, token)
    await stream.send(read_own_request(directory))
    data = await stream.receive(bytes_max=ENROLMENT_BYTES_MAX, timeout_s=_RESPONSE_S_MAX)
    response = await trio.to_thread.run_sync(_validate_response, data, directory, assignment, venue_id)
    clock = await _receive_clock(stream)
    takes_ledger = Role.SETTLEMENT in assignment.roles and await receive_ledger(stream, directory / LEDGER_FILE)
    result = await trio.to_thread.run_sync(_install, directory, response, assignment, clock)
    if takes_ledger:
        await send_confirmation(stream)
        await receive_confirmation(stream)
        report("The ledger has moved here from the office's computer.")
    return result


async def _receive_clock(stream: JoinStream) -> OfficeClock:
    unix_ms, zone = parse_clock(await stream.receive(bytes_max=JOIN_REPLY_BYTES_MAX))
    return OfficeClock(unix_ms - SYSTEM_RUNTIME.since_start()[1], zone)


def _require_no_other_venue(directory: Path, venue_id: bytes) -> None:
    if (directory / keys.CERTIFICATE_FILE).exists() and keys.load_identity(directory).root.venue_id != venue_id:
        raise VenueMismatch(
            f"the device in {directory} and this code belong to different venues; nothing was changed. To join a new "
            "event, run 'sudo tapmesh board retire' first, or pass a new directory with --dir"
        )


def _prepare_directory(directory: Path, assignment: DeviceAssignment, token: TokenUri | None) -> None:
    """Make the device's keys and request, unless an earlier try did."""
    name = ensure_device(directory, assignment.name, token=token).name
    if name != assignment.name:
        raise DeviceMismatch(
            f"{directory} contains the device {name!r}, but this code is for {assignment.name!r}: use that device's "
            "code or another --dir. Nothing was changed, and the code is still valid"
        )

    if token is not None and not (directory / keys.LOG_TOKEN_FILE).exists():
        raise LocalError(
            f"the device in {directory} already has key files, which cannot be moved into a token. Nothing was "
            "changed: join without --signer, or use a new directory and an unused code"
        )


def _validate_response(
    data: bytes, directory: Path, assignment: DeviceAssignment, venue_id: bytes
) -> EnrolmentResponse:
    raise_refusal(decode_array(data, bytes_max=ENROLMENT_BYTES_MAX))
    link, log = keys.load_signer(directory / keys.LINK_KEY_FILE), keys.load_log_signer(directory)
    response = parse_response(data, link.public_key, log.public_key)
    if response.root.venue_id != venue_id:
        raise WrongOffice("the office's response and its certificate belong to different venues; nothing was installed")
    if (response.certificate.name, response.certificate.roles) != (assignment.name, assignment.roles):
        raise WrongOffice("the issued certificate does not match the assigned name and roles; nothing was installed")
    return response


def _install(
    directory: Path, response: EnrolmentResponse, assignment: DeviceAssignment, clock: OfficeClock
) -> JoinResult:
    if not (directory / keys.CERTIFICATE_FILE).exists():
        install_certificate(directory, response)
    identity = keys.load_identity(directory)
    entries = import_bootstrap(identity, response.starter)
    zone = None if assignment.zone is None else _zone_display_name(assignment.zone, response)
    if zone is not None and not (directory / SETTINGS_FILE).exists():
        write_initial_settings(directory, zone)
    return JoinResult(identity.certificate, identity.root.fingerprint, zone, entries, clock)


def _zone_display_name(plain: str, response: EnrolmentResponse) -> str:
    """Map a normalised zone name to its spelling in the response's venue configuration."""
    views = DeviceViews(response.root)
    for imported in verify_bootstrap(response.starter, response.root):
        views.fold(imported.run, imported.genesis, None)
    document = views.venue.document()
    zones = () if document is None else document.zones
    return next((zone for zone in zones if plain_zone(zone) == plain), plain)
