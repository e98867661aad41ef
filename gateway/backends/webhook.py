"""The webhook backend: signed JSON batches over a persistent HTTP connection."""

import json
import re
from codecs import BOM_UTF8
from collections.abc import Sequence
from hashlib import sha256
from http import HTTPStatus
from pathlib import Path
from typing import Final

from gateway.backends.credentials import read_credentials
from gateway.backends.delivery import BackendResponse, DeliveryStatus, classify_status
from gateway.backends.sale_event import AnyEvent, SaleEvent
from gateway.backends.secret import read_secrets, signature_header
from gateway.upstreams.addresses import WebAddress
from gateway.upstreams.http_client import HttpClient
from gateway.upstreams.http_errors import RequestFailed
from gateway.upstreams.retry_after import parse_http_date, retry_after_s
from gateway.upstreams.webhook_auth import WebhookAuth
from mesh.errors import LocalError
from mesh.payments.views.config.document import VenueConfig
from mesh.redaction import redact, redact_address
from mesh.values import replace
from mesh.web.http import JSON, Request, Response

VERSION: Final = 1
_EXCERPT_CHARS: Final = 200
"""The maximum length of an error response quoted to the operator."""
_RESPONSE_BYTES_MAX: Final = 64 * 1024
"""The status decides the outcome, so the rest of a longer response is not read."""
_SNIFFED_BYTES: Final = 4096
"""A comment or an XML declaration may precede a page's first tag."""
_HTML_TAG: Final = re.compile(
    rb"<(!doctype\s+html|html|head|body|meta|script|style|iframe|form|center|table|div|span|h[1-6]|p|br)[\s/>]",
    re.IGNORECASE,
)
"""Maintenance pages are often fragments. A receiver's own XML is no web page."""
_INVALID: Final = frozenset({HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY})
_KEPT: Final = "Undelivered data stays queued on this device"


class WebhookBackend:
    """Posts one batch at a time to a receiver. `directory` is the device directory, which contains the secret."""

    keeps_cursor = False
    probe_s = 15.0

    def __init__(self, address: WebAddress, directory: Path) -> None:
        self._address = address
        self._directory = directory
        self._http = HttpClient(
            address.endpoint, address.tls_context(), body_bytes_max=_RESPONSE_BYTES_MAX, truncates=True
        )

    async def deliver(
        self, config: VenueConfig, events: Sequence[AnyEvent], nonce: int, clock_s: float, checkpoint: str = ""
    ) -> BackendResponse:
        """Sign and send one batch. Failures are returned, not raised."""
        body = encode_events(config, events, nonce)
        message_id = sha256(body).hexdigest()[:32]
        try:
            credentials = read_credentials(self._address.auth, self._directory)
            keys = credentials.signing_keys or read_secrets(self._directory)
        except LocalError as error:
            return BackendResponse(DeliveryStatus.MISCONFIGURED, str(error))
        headers = {
            "content-type": JSON,
            **credentials.headers,
            "webhook-id": message_id,
            "idempotency-key": f'"{message_id}"',
            "webhook-timestamp": str(int(clock_s)),
            "webhook-signature": signature_header(keys, message_id, int(clock_s), body),
        }
        secrets = [*self._address.secrets, *credentials.secrets]
        try:
            response = await self._send(Request("POST", self._address.target, {}, body, headers))
        except RequestFailed as error:
            kind = DeliveryStatus.TIMED_OUT if error.timed_out else DeliveryStatus.DISCONNECTED
            problem = replace(error, reason=redact(error.reason, *secrets)).describe(str(self._address))
            text = f"{problem}. {_KEPT}{', and is retried automatically' if error.timed_out else ''}"
            return BackendResponse(kind, text, is_outage=not error.may_have_arrived)
        if not events and response.status in _INVALID:
            # The receiver is up, and its schema requires at least one event.
            return BackendResponse(DeliveryStatus.ACCEPTED)
        return self._classify_response(response, secrets, clock_s)

    async def close(self) -> None:
        await self._http.close()

    async def _send(self, request: Request) -> Response:
        try:
            return await self._http.send(request)
        except RequestFailed as error:
            if error.timed_out or not error.was_reused:
                raise
        # The server may have closed the idle connection just then. Retry on a new one without reporting an error.
        return await self._http.send(request)

    def _classify_response(self, response: Response, secrets: Sequence[str], clock_s: float) -> BackendResponse:
        kind = classify_status(response.status)
        if kind is DeliveryStatus.ACCEPTED:
            return BackendResponse(kind, is_html=_is_html(response.body))
        # Error pages often quote the request. Redact before shortening, which could cut a secret in two.
        body = response.body[: 64 * _EXCERPT_CHARS].decode("utf-8", "replace")
        excerpt = " ".join(redact(body, *secrets)[: 4 * _EXCERPT_CHARS].split())[:_EXCERPT_CHARS]
        excerpt = f" ({excerpt})" if excerpt.isprintable() and excerpt and not excerpt.startswith("<") else ""
        explanation = _explain(kind, response, self._address.auth)
        message = f"{self._address} returned {response.status}{excerpt}: {explanation}. {_KEPT}"
        pause_s = retry_after_s(response, clock_s)
        is_busy = pause_s is not None or response.status == HTTPStatus.TOO_MANY_REQUESTS
        server_s = parse_http_date(response.headers.get("date", ""))
        is_outage = kind is DeliveryStatus.FAILED and is_busy
        return BackendResponse(kind, message, pause_s or 0.0, server_s, is_outage, http_status=response.status)


def encode_events(config: VenueConfig, events: Sequence[AnyEvent], nonce: int = 0) -> bytes:
    """Encode a request body. A nonzero `nonce` changes the bytes without changing the events."""
    batch: dict[str, object] = {
        "version": VERSION,
        "venue": config.name,
        "currency": config.currency.code,
        "decimals": config.currency.exponent,
    }
    if nonce:
        batch["cut"] = nonce
    # Sales have their own array, so that a receiver cannot add them to its taps by mistake.
    batch["events"] = [event.to_json() for event in events if not isinstance(event, SaleEvent)]
    if sales := [event.to_json() for event in events if isinstance(event, SaleEvent)]:
        batch["sales"] = sales
    return json.dumps(batch, ensure_ascii=False, separators=(",", ":")).encode()


def _is_html(body: bytes) -> bool:
    """Recognise a web page by its markup. The content type says nothing: Flask and PHP label any response as HTML."""
    start = body[:_SNIFFED_BYTES].removeprefix(BOM_UTF8).lstrip()
    return start.startswith(b"<") and _HTML_TAG.search(start) is not None


def _explain(kind: DeliveryStatus, response: Response, auth: WebhookAuth) -> str:
    match kind:
        case DeliveryStatus.UNAUTHORISED:
            return _explain_unauthorised(response, auth)
        case DeliveryStatus.MOVED if response.status == HTTPStatus.GONE:
            return "the endpoint no longer exists. Change --upstream"
        case DeliveryStatus.MOVED:
            location = redact_address(response.headers.get("location", "another address"))
            return f"it redirects to {location}, and redirects are not followed. Set --upstream to the final address"
        case DeliveryStatus.REFUSED | DeliveryStatus.TOO_LARGE:
            return "it rejected the batch"
        case _:
            return "the request failed and will be retried"


def _explain_unauthorised(response: Response, auth: WebhookAuth) -> str:
    secret = "the secret " + (f"in {auth.secret_file}" if auth.secret_file else "that 'tapmesh gateway secret' shows")
    if auth.user is not None or auth.token_file or auth.headers_file:
        return f"it rejected the credentials or the signature. Check the credentials, and that it has {secret}"
    if response.headers.get("www-authenticate", "").lower().startswith(("basic", "bearer")):
        return (
            "it requires credentials. Add USER:PASSWORD@ or #token_file=PATH to the address "
            "(docs/administration/backends.md)"
        )
    return f"it rejected the signature. Configure it with {secret}"
