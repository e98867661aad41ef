"""Tablets that sell beside the bar's own screen: each is let in once, by a QR code on that screen.

Only where the operator asked for it, with `--tablets HOST:PORT`: then the reader listens on the bar's network, for
browsers there. Whoever else is on that network can

* load the page and the price list, which say nothing of anybody;
* try keys: each has 128 random bits, and a QR code works once and for five minutes;
* not read along: all of it goes over TLS. So neither keys nor what guests have on their wristbands can be listened to.

What does not protect: no authority vouches for the reader's certificate, because it has no name on the internet. The
tablet's browser warns of that once, and staff tell it to go on. Whoever stands between tablet and reader at that very
moment (a false access point with the bar's password, say) can show a page of their own and take the tablet's place.
The bar's screen lists every tablet that was let in, and throws it out again. Plain HTTP would be worse: the key would
be there for everybody who listens, and a tablet's screen would go dark, because browsers keep it on for secure pages
alone.

A tablet may do what the bar's own screen may, and so ring up a top-up too; it lets no other tablet in. It keeps a key
of its own, of which the device's directory has a digest.
"""

from __future__ import annotations

import hashlib
import ipaddress
import secrets
import ssl
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from hmac import compare_digest
from pathlib import Path
from typing import Final

import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from mesh.errors import LocalError
from mesh.limits import SCREEN_INVITED_S_MAX, SCREEN_TABLETS_MAX
from mesh.shell.net.listeners import open_listeners
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import read_private_file, write_new_file
from mesh.shell.system.output import log_to_stderr
from mesh.web.qr import qr_svg

CERTIFICATE_FILE: Final = "tablets.pem"
CERTIFICATE_DAYS: Final = 397
"""Some browsers accept no certificate that is good for longer."""
KEY_BYTES: Final = 16
_EVERY_ADDRESS: Final = frozenset({"0.0.0.0", "::", ""})


@dataclass(frozen=True, slots=True)
class AdmittedBrowser:
    """A browser that was let in. `number` is the tablet's, 0 for the bar's own screen."""

    number: int = 0
    new_key: str = ""
    """For a tablet that has come with a QR code: the key that it keeps."""


@dataclass(frozen=True, slots=True)
class Tablet:
    """One that was let in."""

    number: int
    digest: bytes
    """Of its key, SHA-256."""
    since: str
    """Date and time, as people here write them."""


class TabletEndpoint:
    """Implements `PageEndpoint` for the bar's network. Make it with :func:`open_tablets`."""

    scheme = "https"

    def __init__(self, directory: Path, listeners: list[trio.SSLListener[trio.SocketStream]], host: str) -> None:
        self._directory, self._listeners = directory, listeners
        self.hosts = frozenset({host})
        self._address = f"https://{host}/"
        self._invited: tuple[str, float] | None = None
        self._tablets = {one.number: one for one in _load_tablets(directory)}
        self.on_unpaired: Callable[[int], None] = lambda number: None
        """Ends what a tablet has open here; set by what serves it."""

    def paired(self) -> list[Tablet]:
        """Those that may come in, by their numbers."""
        return sorted(self._tablets.values(), key=lambda one: one.number)

    def invite(self) -> str:
        """A QR code that lets one tablet in, as SVG; the one before does not work any more."""
        if len(self._tablets) >= SCREEN_TABLETS_MAX:
            raise LocalError(f"{SCREEN_TABLETS_MAX} tablets are let in already: throw one out first")
        secret = secrets.token_urlsafe(KEY_BYTES)
        self._invited = secret, trio.current_time() + SCREEN_INVITED_S_MAX
        return qr_svg(f"{self._address}#{secret}")

    def accepts(self, key: str) -> bool:
        """Whether this is the key of a tablet that was let in."""
        return self._tablet(key) is not None

    async def admit(self, key: str) -> AdmittedBrowser | None:
        """Who comes with this key; whoever has the secret of the QR code gets a key, and uses the secret up."""
        if (known := self._tablet(key)) is not None:
            return AdmittedBrowser(known.number)
        if self._invited is None or not _matches(key, self._invited[0]) or trio.current_time() > self._invited[1]:
            return None
        self._invited = None
        number, new_key = max(self._tablets, default=0) + 1, secrets.token_urlsafe(KEY_BYTES)
        since = datetime.now(UTC).astimezone().strftime("%a %H:%M")
        self._tablets[number] = tablet = Tablet(number, _digest(new_key), since)
        kept = f"{tablet.digest.hex()} {since}".encode("ascii", "replace")
        # In a thread: a tap does not wait for the disk because a tablet came.
        await trio.to_thread.run_sync(
            partial(write_new_file, self._directory / _key_file_name(number), kept, private=True)
        )
        return AdmittedBrowser(number, new_key)

    async def serve(self, connection: Callable[[trio.abc.Stream], Awaitable[None]]) -> None:
        """Give every connection to `connection`, until cancelled."""
        await trio.serve_listeners(connection, self._listeners)

    def unpair(self, number: int) -> None:
        """This tablet's key is worth nothing any more."""
        if self._tablets.pop(number, None) is not None:
            (self._directory / _key_file_name(number)).unlink(missing_ok=True)
            self.on_unpaired(number)

    def _tablet(self, key: str) -> Tablet | None:
        digest = _digest(key)
        return next((one for one in self._tablets.values() if compare_digest(one.digest, digest)), None)


async def open_tablets(
    directory: Path, endpoint: Endpoint, name: str, report: Callable[[str], None] = log_to_stderr
) -> TabletEndpoint:
    """Listen for tablets; `name` is the device's, for whoever looks at its certificate.

    A missing address is reported to `report` and opened when it arrives. Raises `LocalError` if the port is taken.
    """
    if endpoint.host in _EVERY_ADDRESS:
        raise LocalError("--tablets needs the address at which tablets reach this machine, like 192.0.2.7:7481")
    try:
        listeners, port = await open_listeners(endpoint.host, endpoint.port, lambda text: report(f"tablets: {text}"))
    except OSError as error:
        raise LocalError(
            f"tablets cannot be served at {endpoint.host}:{endpoint.port} ({error}); nothing was started. Choose an "
            f"address of this machine and a free port with --tablets HOST:PORT"
        ) from error
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(_ensure_certificate(directory / CERTIFICATE_FILE, endpoint.host, name))
    host = f"[{endpoint.host}]" if ":" in endpoint.host else endpoint.host
    secured = [trio.SSLListener(listener, context, https_compatible=True) for listener in listeners]
    return TabletEndpoint(directory, secured, f"{host}:{port}")


def _key_file_name(number: int) -> str:
    return f"tablet-{number}.key"


def _load_tablets(directory: Path) -> Iterator[Tablet]:
    """Those that earlier runs let in."""
    for path in directory.glob(_key_file_name(0).replace("0", "*")):
        text = read_private_file(path, bytes_max=200, meaning="the key of a tablet").decode("ascii", "replace")
        digest, _, since = text.partition(" ")
        with suppress(ValueError):  # A file that somebody changed lets nobody in.
            yield Tablet(int(path.stem.removeprefix("tablet-")), bytes.fromhex(digest), since)


def _ensure_certificate(path: Path, host: str, name: str) -> Path:
    """The certificate with its key: kept, so that a browser which was told to go on is not asked again."""
    now = datetime.now(UTC)
    try:
        ipaddress.ip_address(host)
        alternative: x509.GeneralName = x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        alternative = x509.DNSName(host)
    if path.exists():
        kept = x509.load_pem_x509_certificate(
            read_private_file(path, bytes_max=8192, meaning="the certificate for tablets")
        )
        names = kept.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        if alternative in names and kept.not_valid_after_utc > now + timedelta(days=7):
            return path
        path.unlink()
    key = ec.generate_private_key(ec.SECP256R1())
    called = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name[:64])])
    made = (
        x509.CertificateBuilder(called, called, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=CERTIFICATE_DAYS - 1))
        .add_extension(x509.SubjectAlternativeName([alternative]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) + made.public_bytes(Encoding.PEM)
    write_new_file(path, pem, private=True)
    return path


def _digest(key: str) -> bytes:
    return hashlib.sha256(key.encode("utf-8", "replace")).digest()


def _matches(said: str, secret: str) -> bool:
    return compare_digest(_digest(said), _digest(secret))
