"""The HTTP client for the settlement service, over mutual TLS.

No request is sent unless the server presents an unrevoked certificate of this venue with the role `settlement`.
"""

import math
import ssl
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus
from urllib.parse import urlsplit

import trio

from gateway import download_api, settlement_api
from gateway.forward import ACK_BYTES
from gateway.upstreams.http_errors import RequestFailed
from gateway.upstreams.resolver import FallbackResolver
from gateway.upstreams.retry_after import parse_http_date, retry_after_s
from mesh.core.certificate import DeviceCertificate, parse_device_certificate
from mesh.core.kinds import Role
from mesh.errors import LocalError, PeerError
from mesh.limits import HANDSHAKE_S_MAX, UPSTREAM_BATCH_BYTES_MAX, UPSTREAM_WAIT_S
from mesh.shell.identity.keys import Identity
from mesh.shell.net.network import Endpoint
from mesh.shell.net.tls import HandshakeRefused, client_context
from mesh.values import replace
from mesh.web.http import CBOR, Request, Response, parse_json, parse_server_timing


class BadUpstream(LocalError):
    """An upstream address is invalid."""


class UpstreamUnavailable(PeerError):
    """The service is unreachable. The request can be retried later."""


class RequestAbandoned(UpstreamUnavailable):
    """A large request took too long, and is to be repeated in smaller parts."""


class UpstreamRefused(PeerError):
    """The service responded with an error."""


class NotSettlementService(PeerError):
    """The server is not a trusted settlement service. No request was sent."""


@dataclass(frozen=True, slots=True)
class SettlementAddress:
    """The host and port of a settlement service."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"https://{Endpoint(self.host, self.port)}"


def parse_upstream(url: str) -> SettlementAddress:
    """Parse ``https://HOST:PORT``, or raise :class:`BadUpstream`."""
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError as error:
        raise BadUpstream(f"{url!r} is not an address: {error}. Example: https://127.0.0.1:7443") from error
    if parts.scheme != "https" or not parts.hostname or port is None or parts.path not in {"", "/"}:
        raise BadUpstream(f"{url!r} is not the address of a settlement service. Example: https://127.0.0.1:7443")
    return SettlementAddress(parts.hostname, port)


def _error_field(response: Response, key: str) -> str:
    error = parse_json(response.body)
    return str(error.get(key, "")) if isinstance(error, dict) else ""


class SettlementClient:
    """A client for one request at a time. After a connection error, the next request reconnects.

    A lost connection always causes an error, even between requests: the next one may lead to a restored ledger. After
    a response with `Retry-After`, the next request waits for that long.

    Requests raise `UpstreamUnavailable`, `UpstreamRefused`, `NotSettlementService` or another `PeerError`. A `since`
    argument is 0, or the `next_since` of the previous page.
    """

    def __init__(
        self,
        identity: Identity,
        address: SettlementAddress,
        *,
        is_revoked: Callable[[int], bool] = lambda serial: False,
        on_clock: Callable[[int], None] = lambda unix_ms: None,
        on_revocation: Callable[[bytes], Awaitable[object]] | None = None,
        long_polls: bool = False,
    ) -> None:
        """`is_revoked` is called with the server's serial before each request, and `on_clock` with its time after.

        `on_revocation` gets the unverified revocation that comes with a refusal, and may raise `PeerError`.
        A client that `long_polls` exchanges no keepalives.
        """
        self._on_clock, self._on_revocation, self._long_polls = on_clock, on_revocation, long_polls
        self.patience_s: Callable[[int], float] = lambda size_bytes: math.inf
        """Returns the time after which a transfer of this size raises `RequestAbandoned`."""
        self._identity = identity
        self._is_revoked = is_revoked
        self._context = client_context(identity)
        self._peer_der = b""
        self.peer: DeviceCertificate | None = None
        """The server's certificate, after the first connection."""
        self.address = address

    @property
    def address(self) -> SettlementAddress:
        """The service's address. Call :meth:`close` before changing it."""
        return self._address

    @address.setter
    def address(self, address: SettlementAddress) -> None:
        from gateway.upstreams.http_client import HttpClient  # noqa: PLC0415  (parsing addresses needs no httpx2)

        self._address = address
        self._paused_until = float("-inf")
        self._http = HttpClient(
            Endpoint(address.host, address.port),
            self._context,
            body_bytes_max=UPSTREAM_BATCH_BYTES_MAX,
            check_server=self._check_server,
            reconnects=self._long_polls,
            detects_outages=not self._long_polls,
            resolver=FallbackResolver(self._identity.directory),
        )

    async def heads(self) -> settlement_api.HeadsResponse:
        """Fetch the service's epoch and the heads of its logs."""
        return settlement_api.decode_heads((await self._request("GET", "/v1/heads")).body)

    async def manager_heads(self) -> settlement_api.HeadsResponse:
        """Fetch the heads of the managers' control logs."""
        return settlement_api.decode_heads((await self._request("GET", "/v1/manager-heads")).body)

    async def post_runs(self, runs: Sequence[settlement_api.OfferedBatch]) -> settlement_api.UploadResponse:
        """Upload batches of entries, and return their results once the service has committed them."""
        response = await self._request("POST", "/v1/runs", settlement_api.encode_upload(runs), len(runs) * ACK_BYTES)
        busy_s = parse_server_timing(response.headers.get("server-timing", ""))
        return replace(settlement_api.decode_upload_response(response.body, len(runs)), busy_s=busy_s)

    async def changes(self, instance: bytes, since: int) -> download_api.ChangePage:
        """List the logs that changed after `since`."""
        response = await self._exchange("GET", f"/v1/changes?instance={instance.hex()}&since={since}", b"")
        return download_api.decode_changes(self._raise_for_status(response).body)

    async def wait(self, page: download_api.ChangePage, *, metered: bool) -> bool:
        """Wait for a change after `page`, other than telemetry. Return False on timeout."""
        query = f"instance={page.instance.hex()}&since={page.next_since}&checks={page.last_check}"
        with trio.move_on_after(UPSTREAM_WAIT_S + HANDSHAKE_S_MAX):
            response = await self._exchange("GET", f"/v1/wait?{query}{'&metered' * metered}", b"")
            return self._raise_for_status(response).body == b"true"
        raise UpstreamUnavailable(f"the settlement service at {self.address} did not end a long poll")

    async def entries(self, request: download_api.DownloadRequest) -> list[settlement_api.OfferedBatch]:
        """Download an unverified batch for each of the request's first ranges."""
        body = download_api.encode_download_request(request)
        return settlement_api.decode_upload(
            (await self._request("POST", "/v1/entries", body, request.bytes_wanted)).body
        )

    async def log_receipts(self, log_ids: Sequence[bytes]) -> settlement_api.StatementPage:
        """Fetch the acknowledgements of the first `next_since` of these logs."""
        body = settlement_api.encode_batch_request(log_ids)
        response = await self._request("POST", "/v1/log-receipts", body, len(log_ids) * ACK_BYTES)
        return settlement_api.decode_statement_page(response.body)

    async def receipts(self, since: int) -> settlement_api.StatementPage:
        """Fetch acknowledgements of the logs that changed after `since`."""
        return settlement_api.decode_statement_page((await self._request("GET", f"/v1/receipts?since={since}")).body)

    async def acknowledgement_batch(self, log_ids: Sequence[bytes]) -> bytes:
        """Return the service's signed batch for these logs."""
        response = await self._exchange("POST", "/v1/acknowledgements", settlement_api.encode_batch_request(log_ids))
        return self._raise_for_status(response).body

    async def checks(self, since: int) -> settlement_api.StatementPage:
        """Fetch the online check responses that changed after `since`."""
        return settlement_api.decode_statement_page((await self._request("GET", f"/v1/checks?since={since}")).body)

    async def marks(self, since: int) -> settlement_api.StatementPage:
        """Fetch the fiscal acknowledgements that changed after `since`."""
        return settlement_api.decode_statement_page((await self._request("GET", f"/v1/marks?since={since}")).body)

    async def succession(self, request: settlement_api.SuccessionRequest) -> bytes:
        """Return the service's signed epoch succession, or raise `SuccessionRefused`."""
        response = await self._exchange("POST", "/v1/succession", settlement_api.encode_succession_request(request))
        try:
            return self._raise_for_status(response).body
        except UpstreamRefused as error:
            raise settlement_api.SuccessionRefused(str(error)) from error

    async def report(self, path: str) -> dict[str, object]:
        """Fetch the JSON report at ``/v1/ledger`` or ``/v1/status``."""
        report = parse_json((await self._request("GET", path)).body)
        if not isinstance(report, dict):
            raise UpstreamRefused(f"{self.address} did not return a JSON object for {path}")
        return report

    async def identify(self) -> int:
        """Return the serial of the service at this address, and close the connection."""
        try:
            await self._exchange("GET", "/v1/checks?since=" + "9" * 15, b"")  # An empty page.
        finally:
            await self.close()
        assert self.peer is not None, "no request is sent to an unknown server"
        return self.peer.serial

    async def close(self) -> None:
        """Close the connection, waiting at most a second for a graceful shutdown."""
        await self._http.close()

    async def _request(self, method: str, target: str, body: bytes = b"", response_bytes: int = 0) -> Response:
        patience_s = self.patience_s(len(body) + response_bytes)
        return self._raise_for_status(await self._exchange(method, target, body, patience_s))

    async def _exchange(self, method: str, target: str, body: bytes, patience_s: float = math.inf) -> Response:
        request = Request(method, target, {}, body, {"content-type": CBOR} if body else {})
        await trio.sleep_until(self._paused_until)
        abandon_at = trio.current_time() + patience_s
        try:
            response = await self._http.send(request, abandon_at=abandon_at)
        except RequestFailed as error:
            if trio.current_time() >= abandon_at:
                raise RequestAbandoned(f"a request to {self.address} took too long") from error
            if isinstance(error.tls_error, ssl.SSLCertVerificationError):
                raise HandshakeRefused(
                    f"the certificate of the server at {self.address} was not issued by this venue "
                    f"({error.tls_error.verify_message}), so nothing was sent. Check the address; a proxy or load "
                    "balancer must pass TLS through unchanged"
                ) from error
            raise UpstreamUnavailable(
                f"the settlement service at {self.address} cannot be reached: {error}. Sales stay queued; "
                "forwarding resumes automatically"
            ) from error
        if pause_s := retry_after_s(response, time.time()):
            self._paused_until = trio.current_time() + pause_s
        if (server_s := parse_http_date(response.headers.get("date", ""))) is not None:
            self._on_clock(int(1000 * server_s))
        if response.status == HTTPStatus.FORBIDDEN and self._on_revocation is not None:
            with suppress(ValueError, PeerError):  # Other refusals have no valid revocation.
                await self._on_revocation(bytes.fromhex(_error_field(response, "revocation")))
        return response

    def _raise_for_status(self, response: Response) -> Response:
        if response.status == HTTPStatus.OK:
            return response
        message = _error_field(response, "error")
        if response.status == HTTPStatus.NOT_FOUND:
            message += ". The settlement service probably needs an update"
        raise UpstreamRefused(
            f"{self.address} rejected the request with status {response.status}: {message or 'no reason given'}"
        )

    def _check_server(self, der: bytes) -> None:
        """Raise `PeerError` unless the certificate belongs to an unrevoked settlement service of this venue."""
        if self.peer is None or der != self._peer_der:
            peer = parse_device_certificate(der, self._identity.root)
            if Role.SETTLEMENT not in peer.roles:
                raise NotSettlementService(
                    f"the server at {self.address} is {peer.name!r}, which lacks the settlement role, so it was sent "
                    f"nothing. Correct the address in --upstream or in the venue configuration"
                )
            self.peer, self._peer_der = peer, der
        if self._is_revoked(self.peer.serial):
            raise NotSettlementService(
                f"the settlement service at {self.address}, {self.peer.name!r}, was revoked, so forwarding to it "
                "has stopped. Sales stay queued until this device is given another service's address"
            )
