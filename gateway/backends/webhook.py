"""The webhook backend: signed JSON batches over a persistent HTTP connection."""

from __future__ import annotations

import json
from collections.abc import Sequence
from email.utils import parsedate_to_datetime
from hashlib import sha256
from http import HTTPStatus
from pathlib import Path
from typing import Final

import trio

from gateway.backends.delivery import BackendResponse, DeliveryStatus, classify_status
from gateway.backends.sale_event import AnyEvent, SaleEvent
from gateway.backends.secret import read_secrets, signature_header
from gateway.upstreams.addresses import WebAddress
from gateway.upstreams.connection import CONNECTION_ERRORS, KeepAliveConnection, describe_connection_error
from mesh.errors import LocalError
from mesh.limits import UPSTREAM_BATCH_BYTES_MAX
from mesh.redaction import redact, redact_address
from mesh.views.config.document import VenueConfig
from mesh.web.http import JSON, Request, Response

VERSION: Final = 1
_EXCERPT_CHARS: Final = 200
"""The maximum length of an error response quoted to the operator."""
_INVALID: Final = frozenset({HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY})
_KEPT: Final = "Everything stays queued here"


class WebhookBackend:
    """Posts one batch at a time to a receiver. `directory` is the device directory, which contains the secret."""

    keeps_cursor = False
    probe_s = 15.0

    def __init__(self, address: WebAddress, directory: Path) -> None:
        self._address = address
        self._directory = directory
        self._connection = KeepAliveConnection(address)

    async def deliver(
        self, config: VenueConfig, events: Sequence[AnyEvent], nonce: int, clock_s: float, checkpoint: str = ""
    ) -> BackendResponse:
        """Sign and send one batch. Failures are returned, not raised."""
        body = encode_events(config, events, nonce)
        message_id = sha256(body).hexdigest()[:32]
        try:
            signature = signature_header(read_secrets(self._directory), message_id, int(clock_s), body)
        except LocalError as error:
            return BackendResponse(DeliveryStatus.MISCONFIGURED, str(error))
        headers = {
            "content-type": JSON,
            "user-agent": "tapmesh",
            "webhook-id": message_id,
            "idempotency-key": f'"{message_id}"',
            "webhook-timestamp": str(int(clock_s)),
            "webhook-signature": signature,
        }
        request = Request("POST", self._address.target, {}, body, headers)
        if self._connection.is_open:
            # The server may have closed the idle connection. If so, retry on a new one without reporting an error.
            response = await self._send(request, is_probe=not events)
            if response.kind is not DeliveryStatus.DISCONNECTED:
                return response
        return await self._send(request, is_probe=not events)

    async def _send(self, request: Request, *, is_probe: bool) -> BackendResponse:
        is_connected = self._connection.is_open
        try:
            if not is_connected:
                await self._connection.open()
                is_connected = True
            response = await self._connection.exchange(request, body_bytes_max=UPSTREAM_BATCH_BYTES_MAX)
        except trio.TooSlowError:
            text = f"{self._address} does not answer in time. {_KEPT}, and is retried automatically"
            return BackendResponse(DeliveryStatus.TIMED_OUT, text, is_outage=not is_connected)
        except CONNECTION_ERRORS as error:
            cause = redact(describe_connection_error(error), *self._address.secrets)
            text = f"{self._address} cannot be reached: {cause}. {_KEPT} meanwhile"
            return BackendResponse(DeliveryStatus.DISCONNECTED, text, is_outage=not is_connected)
        if is_probe and response.status in _INVALID:
            return BackendResponse(
                DeliveryStatus.ACCEPTED
            )  # The receiver is up, and its schema requires at least one event.
        return self._classify_response(response)

    async def close(self) -> None:
        await self._connection.close()

    def _classify_response(self, response: Response) -> BackendResponse:
        kind = classify_status(response.status)
        if kind is DeliveryStatus.ACCEPTED:
            is_html = response.headers.get("content-type", "").lower().startswith("text/html")
            return BackendResponse(kind, is_html=is_html and response.status != HTTPStatus.NO_CONTENT)
        # Error pages often quote the request. Redact before shortening, which could cut a secret in two.
        body = response.body[: 64 * _EXCERPT_CHARS].decode("utf-8", "replace")
        excerpt = " ".join(redact(body, *self._address.secrets)[: 4 * _EXCERPT_CHARS].split())[:_EXCERPT_CHARS]
        excerpt = f" ({excerpt})" if excerpt.isprintable() and excerpt and not excerpt.startswith("<") else ""
        message = f"{self._address} answers {response.status}{excerpt}: {_explain(kind, response)}. {_KEPT}"
        pause_s = _retry_after_s(response)
        is_outage = kind is DeliveryStatus.FAILED and (pause_s > 0 or response.status == HTTPStatus.TOO_MANY_REQUESTS)
        return BackendResponse(kind, message, pause_s, _parse_http_date(response.headers.get("date", "")), is_outage)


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


def _explain(kind: DeliveryStatus, response: Response) -> str:
    match kind:
        case DeliveryStatus.UNAUTHORISED:
            return "it does not accept our signature. Give it the secret that 'tapmesh gateway secret' shows"
        case DeliveryStatus.MOVED if response.status == HTTPStatus.GONE:
            return "the endpoint is gone. Give another address with --upstream"
        case DeliveryStatus.MOVED:
            location = redact_address(response.headers.get("location", "another address"))
            return f"it redirects to {location}, and redirects are not followed. Give the final address with --upstream"
        case DeliveryStatus.REFUSED | DeliveryStatus.TOO_LARGE:
            return "it rejects the batch"
        case _:
            return "the request failed and will be retried"


def _retry_after_s(response: Response) -> float:
    """Parse `Retry-After` as seconds or as an HTTP date. Return 0 if it is absent or invalid."""
    text = response.headers.get("retry-after", "")
    if text.isascii() and text.isdigit():
        return float(text[:9])
    until, now = _parse_http_date(text), _parse_http_date(response.headers.get("date", ""))
    return 0.0 if until is None or now is None else max(0.0, until - now)


def _parse_http_date(date: str) -> float | None:
    try:
        return parsedate_to_datetime(date).timestamp()
    except (ValueError, OverflowError):
        return None
