"""`tapmesh join CODE`: a device with nothing but its code becomes a member of its venue.

Steps, each durable before the next, so that the same command goes on wherever a crash or a lost connection left it:

1. whoever answers shows a certificate that fits the code's pin; only then the secret is told (inside TLS),
2. the device learns who it will be, makes its keys and its request in a new directory (whole or not at all),
3. its certificate and the venue's root are written, the certificate last,
4. the starter is stored: the venue document and the devices known so far,
5. its settings file is written with its zone, unless there is one.
"""

from __future__ import annotations

import secrets
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import decode_array
from mesh.core.enrolment import EnrolmentResponse, parse_response
from mesh.core.join import DeviceAssignment, encode_secret, parse_assignment, raise_refusal
from mesh.core.join_code import JoinCode, welcome_pin, welcome_venue
from mesh.core.zone import plain_zone
from mesh.errors import LocalError, PeerError
from mesh.limits import ENROLMENT_BYTES_MAX, HANDSHAKE_S_MAX, JOIN_REPLY_BYTES_MAX, JOIN_STEP_S_MAX, REQUEST_BYTES_MAX
from mesh.shell.identity.enrolment import REQUEST_FILE, VenueMismatch, install_certificate, make_device, read_request
from mesh.shell.identity.keys import (
    CERTIFICATE_FILE,
    LINK_KEY_FILE,
    LOG_TOKEN_FILE,
    load_identity,
    load_log_signer,
    load_signer,
)
from mesh.shell.identity.pkcs11_uri import TokenUri
from mesh.shell.join.discovery import discover_offices
from mesh.shell.join.stream import ConnectionLost, JoinStream, device_context
from mesh.shell.net.network import Endpoint
from mesh.shell.service.bootstrap_import import verify_bootstrap
from mesh.shell.service.settings import SETTINGS_FILE, write_initial_settings
from mesh.shell.storage.bootstrap import import_bootstrap
from mesh.shell.system.files import CannotRead, read_file, rename_into_place
from mesh.views.device_views import DeviceViews

SEARCH_S: Final = 20.0
"""How long an office is looked for on the local network."""
_RESPONSE_S_MAX: Final = 120.0
"""The office signs for one device at a time; forty that ask at once wait for each other."""


class NoOffice(LocalError):
    """Nobody who takes devices in was found; nothing was sent."""


class WrongOffice(PeerError):
    """Who answered is not the office that this code is for; nothing was told to it."""


class DeviceMismatch(LocalError):
    """The directory is another device's than the one this code is for."""


class KeyNotInToken(LocalError):
    """A token was named for a device whose keys are in files already; nothing was changed."""


@dataclass(frozen=True, slots=True)
class JoinResult:
    """What came of it. `entries` is how many the starter brought that were not here yet."""

    certificate: DeviceCertificate
    venue_fingerprint: str
    zone: str | None
    entries: int


async def join_venue(
    code: JoinCode,
    directory: Path,
    *,
    at: Endpoint | None,
    interface: str | None,
    tell: Callable[[str], None],
    token: TokenUri | None = None,
) -> JoinResult:
    """Join with `code` as the device in `directory`; can be repeated after any failure. Errors say what to do.

    With `token` the key that signs sales is made inside that token.
    """
    if at is not None:
        joined = await _try_endpoint(at, code, directory, token, tell)
        if joined is None:
            raise NoOffice(f"nobody answers at {at}: is 'tapmesh venue welcome' running there? Nothing was sent")
        return joined
    failed: PeerError | None = None
    async with discover_offices(interface) as announced:
        latest = trio.current_time() + SEARCH_S
        while True:
            with trio.move_on_at(latest) as search:
                endpoints = await announced.receive()
            if search.cancelled_caught:
                break
            for endpoint in endpoints:
                try:
                    joined = await _try_endpoint(endpoint, code, directory, token, tell)
                except (WrongOffice, ConnectionLost) as error:
                    failed = error
                else:
                    if joined is not None:
                        return joined
    if failed is not None:
        raise failed
    raise NoOffice(
        "no office of this code's venue was found on this network; nothing was sent. On the authority's machine run "
        "'tapmesh venue welcome'. If it runs there, this network keeps devices from finding each other: give its "
        "address, 'tapmesh join CODE --at ADDRESS:PORT', or use a cable"
    )


async def _try_endpoint(
    endpoint: Endpoint, code: JoinCode, directory: Path, token: TokenUri | None, tell: Callable[[str], None]
) -> JoinResult | None:
    """Join at one address; None where nobody answers."""
    tell(f"asking {endpoint}")
    stream = await _connect(endpoint)
    if stream is None:
        return None
    try:
        await stream.open()
        return await _join(stream, code, directory, token)
    finally:
        await stream.aclose()


async def _connect(endpoint: Endpoint) -> JoinStream | None:
    try:
        with trio.fail_after(HANDSHAKE_S_MAX):
            stream = await trio.open_tcp_stream(endpoint.host, endpoint.port)
    except (OSError, trio.TooSlowError):
        return None
    return JoinStream(trio.SSLStream(stream, device_context()))


async def _join(stream: JoinStream, code: JoinCode, directory: Path, token: TokenUri | None) -> JoinResult:
    venue_id = await _verify_office(stream, code)
    _require_no_other_venue(directory, venue_id)
    await stream.send(encode_secret(code.secret), patience_s=JOIN_STEP_S_MAX)
    place = parse_assignment(await stream.receive(bytes_max=JOIN_REPLY_BYTES_MAX, patience_s=JOIN_STEP_S_MAX))
    await trio.to_thread.run_sync(_prepare_directory, directory, place, token)
    request = read_file(directory / REQUEST_FILE, bytes_max=REQUEST_BYTES_MAX, meaning="this device's request")
    await stream.send(request, patience_s=JOIN_STEP_S_MAX)
    data = await stream.receive(bytes_max=ENROLMENT_BYTES_MAX, patience_s=_RESPONSE_S_MAX)
    answer = await trio.to_thread.run_sync(_validate_response, data, directory, place, venue_id)
    return await trio.to_thread.run_sync(_install, directory, answer, place)


async def _verify_office(stream: JoinStream, code: JoinCode) -> bytes:
    """The venue id that the office's certificate names, if it is the one whose pin the code carries."""
    shown = stream.certificate
    if not shown or await trio.to_thread.run_sync(welcome_pin, shown) != code.pin:
        raise WrongOffice(
            "who answered is not the office that printed this code, and was told nothing. It is the office of another "
            "event, or somebody who pretends to be one; or the code was mistyped: look at the paper again, and if it "
            "is right, join over a cable to the authority's machine"
        )
    return welcome_venue(shown)


def _require_no_other_venue(directory: Path, venue_id: bytes) -> None:
    if (directory / CERTIFICATE_FILE).exists() and load_identity(directory).root.venue_id != venue_id:
        raise VenueMismatch(f"the device in {directory} belongs to another venue than this code; nothing was changed")


def _prepare_directory(directory: Path, place: DeviceAssignment, token: TokenUri | None) -> None:
    """Make the device's keys and request, unless an earlier try did."""
    if not directory.exists():
        directory.parent.mkdir(parents=True, exist_ok=True)
        partial = directory.with_name(f".{directory.name}.{secrets.token_hex(8)}.partial")
        try:
            make_device(partial, place.name, token=token)
            rename_into_place(partial, directory)
        finally:
            shutil.rmtree(partial, ignore_errors=True)
    if not (directory / REQUEST_FILE).exists():
        raise CannotRead(
            f"{directory} is there and holds no device that waits to be taken in; nothing was changed. Give a "
            f"directory that does not exist yet"
        )
    name = read_request(directory / REQUEST_FILE).name
    if name != place.name:
        raise DeviceMismatch(
            f"{directory} holds the device {name!r}, and this code is for {place.name!r}: use its own code, or give "
            f"another --dir. Nothing was changed, and the code is still good"
        )

    if token is not None and not (directory / LOG_TOKEN_FILE).exists():
        raise KeyNotInToken(
            f"the device in {directory} made its keys in files before, and a key does not move into a token. Nothing "
            f"was changed: join without --signer, or give a directory that does not exist yet and a code that was not "
            f"used"
        )


def _validate_response(data: bytes, directory: Path, place: DeviceAssignment, venue_id: bytes) -> EnrolmentResponse:
    raise_refusal(decode_array(data, bytes_max=ENROLMENT_BYTES_MAX))
    link, log = load_signer(directory / LINK_KEY_FILE), load_log_signer(directory)
    answer = parse_response(data, link.public_key, log.public_key)
    if answer.root.venue_id != venue_id:
        raise WrongOffice("the office answered for another venue than its certificate names; nothing was taken")
    if (answer.certificate.name, answer.certificate.roles) != (place.name, place.roles):
        raise WrongOffice("the office's certificate is for another name or other roles than it said; nothing was taken")
    return answer


def _install(directory: Path, answer: EnrolmentResponse, place: DeviceAssignment) -> JoinResult:
    if not (directory / CERTIFICATE_FILE).exists():
        install_certificate(directory, answer)
    identity = load_identity(directory)
    entries = import_bootstrap(identity, answer.starter)
    zone = None if place.zone is None else _zone_display_name(place.zone, answer)
    if zone is not None and not (directory / SETTINGS_FILE).exists():
        write_initial_settings(directory, zone)
    return JoinResult(identity.certificate, identity.root.fingerprint, zone, entries)


def _zone_display_name(plain: str, answer: EnrolmentResponse) -> str:
    """What the venue document that came with the answer calls the zone with this plain name."""
    views = DeviceViews(answer.root)
    for brought in verify_bootstrap(answer.starter, answer.root):
        views.fold(brought.run, brought.genesis, None)
    document = views.venue.document()
    zones = () if document is None else document.zones
    return next((zone for zone in zones if plain_zone(zone) == plain), plain)
