"""The office's side of the guest page: its keys, and the client for the page's office routes (docs/spec/claims.md).

The claim key and the bearer token are derived from the root key, so a restored office needs no further file.
"""

import base64
import hashlib
import hmac
import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from itertools import islice
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from mesh.limits import CLAIMS_PER_REQUEST_MAX, GUEST_REQUEST_BYTES_MAX, SEALED_CLAIM_BYTES_MAX
from mesh.messages import message_of
from mesh.office.payouts.claim import ClaimKey
from mesh.payments.formats.access_code import derive_access_key, parse_page_address
from mesh.payments.remedies import Publish, Refusal, WriteGuestPageSettings, option
from mesh.payments.running.sealed_keys import load_wristband_mac_key
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.shell.identity.authority import MANAGER_DIRECTORY, Authority
from mesh.shell.identity.keys import load_identity

TOKEN_DOMAIN: Final = b"tapmesh/guest-page-token/1"
CODES: Final = "codes"
HOLDS: Final = "holds"
"""The names of the lists that the office keeps on the page."""
_TIMEOUT_S: Final = 60
_LIST_FIELDS_BYTES: Final = 256
_RESPONSE_BYTES_MAX: Final = 2 * CLAIMS_PER_REQUEST_MAX * SEALED_CLAIM_BYTES_MAX


class GuestPageError(Refusal):
    """The guest page is unreachable, refused the office, or sent an invalid response."""


@contextmanager
def page_errors(consequence: str) -> Iterator[None]:
    """Add to an error of the guest page what it means for the action."""
    try:
        yield
    except GuestPageError as error:
        skip = option("add --no-page", "tick 'The guest page has been shut down'")
        raise GuestPageError(message_of(error), f". {consequence}. If the page has been shut down, ", skip) from error


def claim_key(authority: Authority) -> ClaimKey:
    return ClaimKey(authority.key.private_bytes_raw())


def load_access_key(venue: Path, views: DeviceViews, config: VenueConfig) -> bytes:
    """Return the key of the event's access codes, or raise `LocalError` if it has none."""
    if not config.has_access_codes:
        problem = f"{config.name} was created by a version without a sealed wristband key, so it has no access codes"
        where = option("'tapmesh payouts --help'", "the Payouts page")
        raise Refusal(problem, ". Collect the guests' claims in a spreadsheet instead: see ", where)
    if (mac_key := load_wristband_mac_key(load_identity(venue / MANAGER_DIRECTORY), views, config)) is None:
        raise Refusal("this office has not received the wristband key: ", Publish(), " first")
    return derive_access_key(mac_key)


def office_token(authority: Authority) -> str:
    """Return the bearer token for the office routes. The page stores only its hash."""
    return hmac.digest(authority.key.private_bytes_raw(), TOKEN_DOMAIN, "sha256").hex()


class GuestPageClient:
    """A blocking client whose methods raise :class:`GuestPageError`. It follows no redirects."""

    def __init__(self, authority: Authority, address: str) -> None:
        """Raise `LocalError` unless `address` uses HTTPS or is on loopback."""
        self._address = parse_page_address(address)
        self._token = office_token(authority)

    def fetch_claims(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the id and the sealed form of every claim on the page, oldest first."""
        cursor: int | None = 0
        while cursor is not None:
            match self._request("GET", f"office/claims?after={cursor}"):
                case {"claims": list(claims), "next": int() | None as following} if (
                    following is None or following > cursor
                ):
                    yield from map(self._parse_claim, claims)
                    cursor = following
                case _:
                    raise self._invalid_response()

    def erase_claims(self, ids: Iterable[bytes]) -> int:
        """Delete claims and their earlier versions from the page, ignoring unknown ids. Return the number deleted."""
        remaining, erased = iter(ids), 0
        while batch := [claim_id.hex() for claim_id in islice(remaining, CLAIMS_PER_REQUEST_MAX)]:
            match self._request("POST", "office/erase", json.dumps({"ids": batch})):
                case {"erased": int(count)}:
                    erased += count
                case _:
                    raise self._invalid_response()
        return erased

    def find_erased(self, ids: Iterable[bytes]) -> list[bytes]:
        """Return those of the ids that any copy of the office has erased from the page."""
        remaining, erased = iter(ids), list[bytes]()
        while batch := {claim_id.hex(): claim_id for claim_id in islice(remaining, CLAIMS_PER_REQUEST_MAX)}:
            match self._request("POST", "office/find-erased", json.dumps({"ids": list(batch)})):
                case {"ids": list(found)} if all(isinstance(one, str) and one in batch for one in found):
                    erased += (batch[one] for one in found)
                case _:
                    raise self._invalid_response()
        return erased

    def send_holds(self, holds: Mapping[bytes, bytes]) -> None:
        self.send_list(HOLDS, holds)

    def list_version(self, name: str) -> str | None:
        """Return the version of one of the page's lists, or None if it has never received that list whole."""
        return self._send_part(name, "", [], is_last=False)

    def send_list(self, name: str, rows: Mapping[bytes, bytes]) -> str:
        """Replace one of the page's lists, and return its version. An interruption leaves both old and new rows."""
        texts = [f"{key.hex()}:{value.hex()}" for key, value in sorted(rows.items())]
        version = hashlib.sha256(",".join(texts).encode()).hexdigest()[:32]
        if self.list_version(name) == version:
            return version
        part, size = list[str](), 0
        for text in texts:
            if (size := size + len(text) + len('"", ')) > GUEST_REQUEST_BYTES_MAX - _LIST_FIELDS_BYTES:
                self._send_part(name, version, part, is_last=False)
                part, size = [], len(text) + len('"", ')
            part.append(text)
        self._send_part(name, version, part, is_last=True)
        return version

    def _send_part(self, name: str, version: str, rows: list[str], *, is_last: bool) -> str | None:
        body = json.dumps({"name": name, "version": version, "rows": rows, "is_last": is_last})
        match self._request("POST", "office/list", body):
            case {"version": str() | None as stored}:
                return stored
            case _:
                raise self._invalid_response()

    def _parse_claim(self, item: object) -> tuple[bytes, bytes]:
        match item:
            case {"id": str(claim_id), "sealed": str(sealed)}:
                with suppress(ValueError):
                    return bytes.fromhex(claim_id), base64.b64decode(sealed, validate=True)
            case _:
                pass
        raise self._invalid_response()

    def _request(self, method: str, route: str, body: str | None = None) -> object:
        url = urlsplit(self._address)
        connect = HTTPSConnection if url.scheme == "https" else HTTPConnection
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        try:
            with closing(connect(url.netloc, timeout=_TIMEOUT_S)) as connection:
                connection.request(method, url.path + route, body, headers)
                response = connection.getresponse()
                status, data = response.status, response.read(_RESPONSE_BYTES_MAX)
        except (OSError, HTTPException, OverflowError, UnicodeError) as error:
            raise GuestPageError(
                f"the guest page at {self._address} cannot be reached ({error}). Check the address, the network and "
                "the page's certificate, then try again"
            ) from error
        if status == HTTPStatus.UNAUTHORIZED:
            raise GuestPageError(
                f"the guest page at {self._address} does not accept this office. Check that its settings file was "
                "written for this event",
                WriteGuestPageSettings().phrase(" by '{}'", ""),
            )
        if status != HTTPStatus.OK:
            raise GuestPageError(
                f"the guest page at {self._address} answered with HTTP status {status}. Check the address, and that "
                "'tapmesh guest-page run' is up to date and running behind the proxy, then try again"
            )
        try:
            return json.loads(data)
        except (ValueError, RecursionError) as error:
            raise self._invalid_response() from error

    def _invalid_response(self) -> GuestPageError:
        return GuestPageError(f"{self._address} did not answer like a tapmesh guest page: check the address")
