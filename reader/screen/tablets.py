"""Tablets as extra screens, each paired once by a QR code on the bar's own screen.

With `--tablets HOST:PORT` the reader also listens on the bar's network. Anyone on that network can load the page and
the price list, which hold no personal data. Keys have 128 random bits, a QR code works once and for five minutes, and
TLS hides keys and balances from eavesdroppers.

The certificate is self-signed, because the reader has no public name, and staff accept the browser's warning once
(trust on first use). A man in the middle at that moment, such as a rogue access point, can take the tablet's place.
The bar's screen therefore lists all paired tablets and can unpair them. Plain HTTP would expose the key, and browsers
grant a screen wake lock only to secure pages.

A tablet can do all that the bar's screen can, including top-ups, except pair other tablets. The device's directory
stores only a digest of each tablet's key.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from hmac import compare_digest
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import trio

from mesh.errors import LocalError
from mesh.limits import SCREEN_TABLETS_MAX
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import read_private_file, write_new_file
from mesh.shell.system.output import log_to_stderr
from mesh.web.access import new_token
from mesh.web.pairing import Invitation, key_digest
from mesh.web.qr import qr_svg
from mesh.web.site import open_site
from mesh.web.tls import check_certificate, self_signed_context

CERTIFICATE_FILE: Final = "tablets.pem"
_EVERY_ADDRESS: Final = frozenset({"0.0.0.0", "::", ""})


@dataclass(frozen=True, slots=True)
class AdmittedBrowser:
    """An authenticated browser. `number` identifies the tablet, and is 0 for the bar's own screen."""

    number: int = 0
    new_key: str = ""
    """The permanent key to send to a tablet that has just paired."""


@dataclass(frozen=True, slots=True)
class Tablet:
    number: int
    digest: bytes
    """SHA-256 of the tablet's key."""
    since: str
    """Local weekday and time of pairing."""


class TabletEndpoint:
    """The listening address and the authentication for the bar's network. Create it with :func:`open_tablets`."""

    scheme = "https"

    def __init__(
        self,
        directory: Path,
        listeners: Sequence[trio.abc.Listener[trio.abc.Stream]],
        host: str,
        report: Callable[[str], None],
    ) -> None:
        self._directory, self.listeners, self._report = directory, listeners, report
        self.hosts = frozenset({host})
        self._address = f"https://{host}/"
        self._invitation: Invitation[str | None] | None = None
        """Its subject is the cashier who asked for it."""
        self._tablets = {tablet.number: tablet for tablet in _load_tablets(directory)}
        self.on_unpaired: Callable[[int], None] = lambda number: None
        """Callback with which the page server closes an unpaired tablet's connections."""
        self.forget: Callable[[int], Awaitable[None]] = _forget_nothing
        """Callback with which the register forgets the cashiers and orders of a tablet's screens."""

    def paired(self) -> list[Tablet]:
        return sorted(self._tablets.values(), key=lambda tablet: tablet.number)

    def invite(self, cashier: str | None = None) -> str:
        """Return an SVG QR code that pairs one tablet, invalidating the previous code."""
        if len(self._tablets) >= SCREEN_TABLETS_MAX:
            raise LocalError(f"{SCREEN_TABLETS_MAX} tablets are already paired: unpair one first")
        self._invitation = Invitation(new_token(), cashier, trio.current_time)
        return qr_svg(f"{self._address}#{self._invitation.secret}")

    def identify(self, key: str) -> int | None:
        """Return the number of the tablet with this key, or None."""
        digest = key_digest(key)
        return next((tablet.number for tablet in self._tablets.values() if compare_digest(tablet.digest, digest)), None)

    async def admit(self, key: str) -> AdmittedBrowser | None:
        """Authenticate a paired tablet, or exchange the QR code's one-time secret for a new key."""
        if (known := self.identify(key)) is not None:
            return AdmittedBrowser(known)
        if self._invitation is None or not self._invitation.redeem(key):
            return None
        cashier = self._invitation.subject
        number, new_key = max(self._tablets, default=0) + 1, new_token()
        since = datetime.now(UTC).astimezone().strftime("%a %H:%M")
        self._tablets[number] = tablet = Tablet(number, key_digest(new_key), since)
        stored = f"{tablet.digest.hex()} {since}".encode("ascii", "replace")
        await self.forget(number)  # Numbers are reused, and the last holder's unpairing may have been interrupted.
        # Write in a thread, so that pairing does not delay a tap.
        await trio.to_thread.run_sync(
            partial(write_new_file, self._directory / _key_file_name(number), stored, private=True)
        )
        self._log(f"tablet {number} was paired", cashier)
        return AdmittedBrowser(number, new_key)

    async def unpair(self, number: int, cashier: str | None = None) -> None:
        if self._tablets.pop(number, None) is not None:
            (self._directory / _key_file_name(number)).unlink(missing_ok=True)
            self.on_unpaired(number)
            self._log(f"tablet {number} was unpaired", cashier)
            await self.forget(number)

    def _log(self, change: str, cashier: str | None) -> None:
        self._report(f"{change} by {cashier}" if cashier else change)


def check_tablets(directory: Path, endpoint: Endpoint) -> None:
    """Raise `LocalError` if the address or the stored certificate or keys are unusable."""
    if endpoint.host in _EVERY_ADDRESS:
        raise LocalError("--tablets needs the address at which tablets reach this machine, like 192.0.2.7:7481")
    check_certificate(directory / CERTIFICATE_FILE)
    list(_load_tablets(directory))


async def open_tablets(
    directory: Path, endpoint: Endpoint, name: str, report: Callable[[str], None] = log_to_stderr
) -> TabletEndpoint:
    """Listen for tablets. `name` becomes the certificate's common name.

    `report` gets each pairing and unpairing, and an address that the machine lacks, which is opened later.
    Raise `LocalError` if the port is taken.
    """
    check_tablets(directory, endpoint)
    tls = partial(self_signed_context, directory / CERTIFICATE_FILE, name=name)
    site = await open_site(endpoint, "--tablets", lambda text: report(f"tablets: {text}"), tls)
    return TabletEndpoint(directory, site.listeners, urlsplit(site.url).netloc, report)


async def _forget_nothing(number: int) -> None:
    await trio.lowlevel.checkpoint()


def _key_file_name(number: int) -> str:
    return f"tablet-{number}.key"


def _load_tablets(directory: Path) -> Iterator[Tablet]:
    for path in directory.glob(_key_file_name(0).replace("0", "*")):
        text = read_private_file(path, bytes_max=200, meaning="a tablet key").decode("ascii", "replace")
        digest, _, since = text.partition(" ")
        with suppress(ValueError):  # A corrupt file pairs nothing.
            yield Tablet(int(path.stem.removeprefix("tablet-")), bytes.fromhex(digest), since)
