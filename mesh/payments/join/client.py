"""The client of `tapmesh join CODE`, which enrols a device using only a one-time code.

Each step is durable before the next, so repeating the command resumes after a crash or a lost connection:

1. Check the server's certificate against the pin in the code, and only then send the secret.
2. Receive the assigned name, and atomically create the device directory with keys and a signing request.
3. Store the ledger if the office hands it over. Write the venue's root certificate, then the device's certificate.
4. Import the bootstrap bundle: the venue configuration and the devices enrolled so far.
5. Write the zone to the settings file, unless that file exists.
"""

from __future__ import annotations

import secrets
import shutil
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import decode_array
from mesh.core.enrolment import EnrolmentResponse, parse_response
from mesh.core.kinds import Role
from mesh.core.zone import plain_zone
from mesh.errors import LocalError, PeerError
from mesh.limits import ENROLMENT_BYTES_MAX, HANDSHAKE_S_MAX, JOIN_REPLY_BYTES_MAX, JOIN_STEP_S_MAX, REQUEST_BYTES_MAX
from mesh.payments.formats.join import DeviceAssignment, encode_secret, parse_assignment, parse_clock, raise_refusal
from mesh.payments.formats.join_code import JoinCode, welcome_pin, welcome_venue
from mesh.payments.join.discovery import discover_offices
from mesh.payments.join.ledger_transfer import receive_confirmation, receive_ledger, send_confirmation
from mesh.payments.join.stream import ConnectionLost, JoinStream, device_context
from mesh.payments.service.bootstrap_import import verify_bootstrap
from mesh.payments.service.settings import SETTINGS_FILE, write_initial_settings
from mesh.payments.storage.salvage import LEDGER_FILE
from mesh.payments.views.device_views import DeviceViews
from mesh.shell.identity import keys
from mesh.shell.identity.enrolment import REQUEST_FILE, VenueMismatch, install_certificate, make_device, read_request
from mesh.shell.identity.pkcs11_uri import TokenUri
from mesh.shell.net.network import Endpoint
from mesh.shell.storage.bootstrap import import_bootstrap
from mesh.shell.system.files import CannotRead, read_file, rename_into_place
from mesh.shell.system.runtime import SYSTEM_RUNTIME

SEARCH_S: Final = 20.0
"""Timeout for discovering the office."""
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
    clock: OfficeClock | None = field(default=None, compare=False)
    """None if the office runs an earlier release."""


async def join_venue(
    code: JoinCode,
    directory: Path,
    *,
    at: Endpoint | None,
    interface: str | None,
    report: Callable[[str], None],
    token: TokenUri | None = None,
) -> JoinResult:
    """Enrol the device in `directory` with the office `at`, or one found by mDNS. Safe to retry after any failure.

    With `token`, the log key is generated inside that token.
    """
    if at is not None:
        result = await _try_endpoint(at, code, directory, token, report)
        if result is None:
            raise NoOffice(f"cannot connect to {at}: is {_OFFICE_COMMANDS} running there? Nothing was sent")
        return result
    last_error: PeerError | None = None
    async with discover_offices(interface) as announced:
        deadline = trio.current_time() + SEARCH_S
        while True:
            with trio.move_on_at(deadline) as search:
                endpoints = await announced.receive()
            if search.cancelled_caught:
                break
            for endpoint in endpoints:
                try:
                    if result := await _try_endpoint(endpoint, code, directory, token, report):
                        return result
                except (WrongOffice, ConnectionLost) as error:
                    last_error = error
    if last_error is not None:
        raise last_error
    raise NoOffice(
        f"cannot find the venue's office on this network; nothing was sent. Run {_OFFICE_COMMANDS} on the office "
        "machine, and connect both machines to the same network. If that does not help, the network blocks discovery: "
        "add '--at ADDRESS:PORT', or connect by cable"
    )


async def _try_endpoint(
    endpoint: Endpoint, code: JoinCode, directory: Path, token: TokenUri | None, report: Callable[[str], None]
) -> JoinResult | None:
    """Join through one address, or return None if it is unreachable."""
    report(f"Contacting the office at {endpoint}")
    try:
        with trio.fail_after(HANDSHAKE_S_MAX):
            connection = await trio.open_tcp_stream(endpoint.host, endpoint.port)
    except (OSError, trio.TooSlowError):
        return None
    async with aclosing(JoinStream(trio.SSLStream(connection, device_context()))) as stream:
        await stream.open()
        return await _join(stream, code, directory, token, report)


async def _join(
    stream: JoinStream, code: JoinCode, directory: Path, token: TokenUri | None, report: Callable[[str], None]
) -> JoinResult:
    venue_id = await _verify_office(stream, code)
    _require_no_other_venue(directory, venue_id)
    await stream.send(encode_secret(code.secret), timeout_s=JOIN_STEP_S_MAX)
    assignment = parse_assignment(await stream.receive(bytes_max=JOIN_REPLY_BYTES_MAX, timeout_s=JOIN_STEP_S_MAX))
    await trio.to_thread.run_sync(_prepare_directory, directory, assignment, token)
    request = read_file(directory / REQUEST_FILE, bytes_max=REQUEST_BYTES_MAX, meaning="this device's request")
    await stream.send(request, timeout_s=JOIN_STEP_S_MAX)
    data = await stream.receive(bytes_max=ENROLMENT_BYTES_MAX, timeout_s=_RESPONSE_S_MAX)
    response = await trio.to_thread.run_sync(_validate_response, data, directory, assignment, venue_id)
    clock = await _receive_clock(stream) if stream.carries_clock else None
    may_take_ledger = stream.carries_ledger and Role.SETTLEMENT in assignment.roles
    takes_ledger = may_take_ledger and await receive_ledger(stream, directory / LEDGER_FILE)
    result = await trio.to_thread.run_sync(_install, directory, response, assignment)
    if takes_ledger:
        await send_confirmation(stream)
        await receive_confirmation(stream)
        report("The ledger has moved here from the office's computer.")
    return replace(result, clock=clock)


async def _receive_clock(stream: JoinStream) -> OfficeClock:
    unix_ms, zone = parse_clock(await stream.receive(bytes_max=JOIN_REPLY_BYTES_MAX, timeout_s=JOIN_STEP_S_MAX))
    return OfficeClock(unix_ms - SYSTEM_RUNTIME.since_start()[1], zone)


async def _verify_office(stream: JoinStream, code: JoinCode) -> bytes:
    """Check the server's certificate against the code's pin, and return its venue id."""
    certificate = stream.certificate
    if not certificate or await trio.to_thread.run_sync(welcome_pin, certificate) != code.pin:
        raise WrongOffice(
            "the server is not the office that issued this code, so nothing was sent to it. It belongs to another "
            "event or is an impostor, or the code was mistyped. Check the code; if it is correct, join over a cable to "
            "the office machine"
        )
    return welcome_venue(certificate)


def _require_no_other_venue(directory: Path, venue_id: bytes) -> None:
    if (directory / keys.CERTIFICATE_FILE).exists() and keys.load_identity(directory).root.venue_id != venue_id:
        raise VenueMismatch(
            f"the device in {directory} and this code belong to different venues; nothing was changed. To join a new "
            "event, run 'sudo tapmesh board retire' first, or pass a new directory with --dir"
        )


def _prepare_directory(directory: Path, assignment: DeviceAssignment, token: TokenUri | None) -> None:
    """Make the device's keys and request, unless an earlier try did."""
    if not directory.exists():
        directory.parent.mkdir(parents=True, exist_ok=True)
        partial = directory.with_name(f".{directory.name}.{secrets.token_hex(8)}.partial")
        try:
            make_device(partial, assignment.name, token=token)
            rename_into_place(partial, directory)
        finally:
            shutil.rmtree(partial, ignore_errors=True)
    if not (directory / REQUEST_FILE).exists():
        raise CannotRead(
            f"{directory} exists but contains no device awaiting enrolment; nothing was changed. Choose a directory "
            "that does not exist yet"
        )
    name = read_request(directory / REQUEST_FILE).name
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


def _install(directory: Path, response: EnrolmentResponse, assignment: DeviceAssignment) -> JoinResult:
    if not (directory / keys.CERTIFICATE_FILE).exists():
        install_certificate(directory, response)
    identity = keys.load_identity(directory)
    entries = import_bootstrap(identity, response.starter)
    zone = None if assignment.zone is None else _zone_display_name(assignment.zone, response)
    if zone is not None and not (directory / SETTINGS_FILE).exists():
        write_initial_settings(directory, zone)
    return JoinResult(identity.certificate, identity.root.fingerprint, zone, entries)


def _zone_display_name(plain: str, response: EnrolmentResponse) -> str:
    """Map a normalised zone name to its spelling in the response's venue configuration."""
    views = DeviceViews(response.root)
    for imported in verify_bootstrap(response.starter, response.root):
        views.fold(imported.run, imported.genesis, None)
    document = views.venue.document()
    zones = () if document is None else document.zones
    return next((zone for zone in zones if plain_zone(zone) == plain), plain)
