"""The stock API for an online shop, authenticated with a bearer token (docs/administration/shop-api.md).

``PUT /v1/orders/ID`` reserves stock at a bar if enough is left, and ``DELETE /v1/orders/ID`` cancels the order.

The shop chooses the id, and requests are idempotent. Refusal and cancellation are final, so a delayed request cannot
contradict an earlier response. Responses are JSON, and are sent after the commit.

The token is sent in plain text, so the API listens on 127.0.0.1 only. A remote shop needs an HTTPS reverse proxy.
"""

import hmac
import os
import re
import secrets
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import Final

import trio

from gateway.settlement.accounting.rows import OrderRow
from gateway.settlement.accounting.stock import InvalidShopOrder, OrderIdReused, ShopOrderRequest, ShopOrderState
from gateway.settlement.api.server import listen
from gateway.settlement.api.service import SettlementService, error_response, json_response, method_not_allowed
from mesh.errors import LocalError
from mesh.limits import SHOP_CONNECTIONS_MAX, SHOP_ORDER_ID_CHARS_MAX, SHOP_REQUEST_BYTES_MAX, STOCK_NUMBER_MAX
from mesh.shell.system.files import AlreadyExists, read_secret_lines, write_new_file
from mesh.shell.system.output import Output
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import Request, Response, parse_json
from mesh.web.server import serve_client

SECRET_FILE: Final = "shop-secret"
LOOPBACK: Final = "127.0.0.1"
_SECRET_BYTES: Final = 32
_SECRET_CHARS_MIN: Final = 32
_REQUESTS_MAX: Final = 8
"""Requests queued for the ledger at once, so that a rush does not delay the gateways' online checks."""
_ORDER: Final = re.compile(rf"/v1/orders/([A-Za-z0-9._~-]{{1,{SHOP_ORDER_ID_CHARS_MAX}}})")


class BadShopSecret(LocalError):
    """The shop's secret file is empty or contains a secret that is too short."""


def read_shop_secrets(directory: Path) -> list[bytes]:
    """Return the accepted secrets, one per line of the file. Generate one if the file does not exist."""
    path = directory / SECRET_FILE
    if not os.path.lexists(path):
        with suppress(AlreadyExists):  # Another process created it first.
            write_new_file(path, f"{secrets.token_urlsafe(_SECRET_BYTES)}\n".encode(), private=True)
    lines = " ".join(read_secret_lines(path, meaning="the online shop's secret")).encode().split()
    if not lines or min(map(len, lines)) < _SECRET_CHARS_MIN:
        raise BadShopSecret(
            f"{path} must contain a secret of at least {_SECRET_CHARS_MIN} characters: nothing was started. Delete the "
            "file to generate a new one"
        )
    return lines


async def listen_for_shop(port: int, directory: Path, output: Output) -> list[trio.SocketListener]:
    """Open the loopback port (0 for any) and print its address, or raise `AddressTaken`."""
    listeners = await listen(LOOPBACK, port)
    port = listeners[0].socket.getsockname()[1]
    url, secret = f"http://{LOOPBACK}:{port}", directory / SECRET_FILE
    output.emit("shop", f"SHOP {url}; its secret is in {secret}", address=url, port=port, secret=str(secret))
    return listeners


class ShopApi:
    """Handles the shop's requests. Any of `tokens` authorises a request."""

    def __init__(self, service: SettlementService, tokens: list[bytes]) -> None:
        self._service = service
        self._tokens = tokens
        self._limit = ConnectionLimit(SHOP_CONNECTIONS_MAX)
        self._turns = trio.Semaphore(_REQUESTS_MAX)

    async def connection(self, stream: trio.SocketStream) -> None:
        """Serve one connection. An error closes only that connection."""
        await serve_client(
            stream, self._handle_in_turn, error_response, body_bytes_max=SHOP_REQUEST_BYTES_MAX, limit=self._limit
        )

    async def _handle_in_turn(self, request: Request) -> Response:
        async with self._turns:
            return await self.handle(request)

    async def handle(self, request: Request) -> Response:
        if not self._is_authorised(request.headers.get("authorization", "")):
            text = f"the header 'Authorization: Bearer SECRET' is required, with the secret from the file {SECRET_FILE}"
            return error_response(HTTPStatus.UNAUTHORIZED, text, {"www-authenticate": "Bearer"})
        match = _ORDER.fullmatch(request.path)
        if match is None:
            text = (
                f"the path must be /v1/orders/ID; an id has 1 to {SHOP_ORDER_ID_CHARS_MAX} letters, digits and . _ ~ -"
            )
            return error_response(HTTPStatus.NOT_FOUND, text)
        try:
            match request.method:
                case "PUT":
                    return _order_response(await self._service.order(_parse_order(match[1], request.body)))
                case "DELETE":
                    order = await self._service.cancel_order(match[1])
                    return json_response(HTTPStatus.OK, {"order": order.id, "taken": False})
                case _:
                    return method_not_allowed(request, "PUT, DELETE")
        except OrderIdReused as error:
            return error_response(
                HTTPStatus.UNPROCESSABLE_ENTITY, f"{error}. Nothing changed: a new order needs a new id"
            )
        except InvalidShopOrder as error:
            return error_response(HTTPStatus.BAD_REQUEST, f"{error}. The stock is unchanged")

    def _is_authorised(self, authorization: str) -> bool:
        scheme, _, secret = authorization.partition(" ")
        # Compare with every token in constant time, so that timing reveals nothing.
        matches = [hmac.compare_digest(secret.strip().encode(), token) for token in self._tokens]
        return scheme.lower() == "bearer" and any(matches)


def _parse_order(order: str, body: bytes) -> ShopOrderRequest:
    match parse_json(body):
        case {"bar": str(bar), "product": str(product), "number": int(number), **others} if (
            not others and type(number) is int and 1 <= number <= STOCK_NUMBER_MAX
        ):
            return ShopOrderRequest(order, bar, product, number)
        case _:
            raise InvalidShopOrder('the body must be JSON like {"bar": "Bar A", "product": "Beer", "number": 2}')


def _order_response(order: OrderRow) -> Response:
    """Build the response from the stored row alone, so that a retry gets the same response."""
    payload = {"order": order.id, "taken": order.state == ShopOrderState.TAKEN}
    if order.state == ShopOrderState.GIVEN_BACK:
        error = "this order was cancelled: a new one needs a new id"
        return json_response(HTTPStatus.GONE, {**payload, "error": error})
    payload |= {"bar": order.bar, "product": order.name, "number": order.quantity, "left": order.still}
    if order.state == ShopOrderState.TAKEN:
        return json_response(HTTPStatus.OK, payload)
    return json_response(
        HTTPStatus.CONFLICT, {**payload, "error": f"only {order.still} {order.name} were left at {order.bar}"}
    )
