"""The online shop's way to the stock: two requests on 127.0.0.1, and a secret instead of a certificate.

==========================  ==========================================================================================
PUT     /v1/orders/ID       take something from a bar's stock, if there is that much
DELETE  /v1/orders/ID       give it back
==========================  ==========================================================================================

The shop chooses the id. The same request again gets the same answer, so whoever heard none asks again. A refused order
stays refused, and one that was given back takes nothing any more: a request that was delayed on its way changes nothing
that the shop was told. Answers are JSON, and are sent after the commit.

The secret is not encrypted on the way, so this listens on 127.0.0.1 only. A shop on another machine comes through
whatever serves HTTPS here. For people who write shops: docs/API.md.
"""

from __future__ import annotations

import hmac
import json
import math
import re
import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Final

import trio

from gateway.settlement.rows import OrderRow
from gateway.settlement.server import listen
from gateway.settlement.service import SettlementService, error_response, method_not_allowed
from gateway.settlement.stock import InvalidShopOrder, OrderIdReused, ShopOrderRequest, ShopOrderState
from mesh.errors import LocalError
from mesh.limits import SHOP_CONNECTIONS_MAX, SHOP_ORDER_ID_CHARS_MAX, SHOP_REQUEST_BYTES_MAX, STOCK_NUMBER_MAX
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.system.files import AlreadyExists, read_private_file, write_new_file
from mesh.web.connection_limit import ConnectionLimit
from mesh.web.http import JSON, Request, Response, serve_connection

SHOP_PORT: Final = 7444
SECRET_FILE: Final = "shop-secret"
LOOPBACK: Final = "127.0.0.1"
_SECRET_BYTES: Final = 32
_SECRET_CHARS_MIN: Final = 32
_FILE_BYTES_MAX: Final = 4096
_ORDER: Final = re.compile(rf"/v1/orders/([A-Za-z0-9._~-]{{1,{SHOP_ORDER_ID_CHARS_MAX}}})")


class BadShopSecret(LocalError):
    """The file with the shop's secret cannot be used; nothing was started."""


def read_shop_secrets(directory: Path) -> list[bytes]:
    """The secrets that the shop may show, one a line; the first one is made here where there is none."""
    path = directory / SECRET_FILE
    if not path.exists():
        with suppress(AlreadyExists):  # made by another program at this moment
            write_new_file(path, f"{secrets.token_urlsafe(_SECRET_BYTES)}\n".encode(), private=True)
    found = read_private_file(path, bytes_max=_FILE_BYTES_MAX, meaning="the online shop's secret").split()
    if not found or min(map(len, found)) < _SECRET_CHARS_MIN:
        raise BadShopSecret(
            f"{path} has no secret, or one with less than {_SECRET_CHARS_MIN} characters: nothing was started. Delete "
            f"the file, and a new one is made"
        )
    return found


@dataclass(frozen=True, slots=True)
class ShopListener:
    """Where the shop is let in: a port of this machine, 0 for any, and who is told which one it is."""

    port: int
    on_listening: Callable[[int], None]

    async def listen(self) -> list[trio.SocketListener]:
        """Open the port, or raise :class:`~gateway.settlement.server.AddressTaken`."""
        listeners = await listen(LOOPBACK, self.port)
        self.on_listening(listeners[0].socket.getsockname()[1])
        return listeners


class ShopApi:
    """Answers the online shop for one service."""

    def __init__(self, service: SettlementService, known: list[bytes]) -> None:
        """`known` are the secrets, any of which lets a request in."""
        self._service = service
        self._known = known
        self._crowd = ConnectionLimit(SHOP_CONNECTIONS_MAX)

    async def connection(self, stream: trio.SocketStream) -> None:
        """One connection; whatever is wrong with it ends it and nothing else."""
        with ConnectionGuard():
            async with stream:
                with self._crowd.slot(math.inf):
                    await serve_connection(stream, self.handle, error_response, body_bytes_max=SHOP_REQUEST_BYTES_MAX)

    async def handle(self, request: Request) -> Response:
        """Answer one request."""
        if not self._is_authorised(request.headers.get("authorization", "")):
            text = f"this needs the header 'Authorization: Bearer SECRET', with the secret in the file {SECRET_FILE}"
            return error_response(HTTPStatus.UNAUTHORIZED, text, {"www-authenticate": "Bearer"})
        match = _ORDER.fullmatch(request.path)
        if match is None:
            text = f"there is /v1/orders/ID; an id has 1 to {SHOP_ORDER_ID_CHARS_MAX} letters, digits and . _ ~ -"
            return error_response(HTTPStatus.NOT_FOUND, text)
        try:
            match request.method:
                case "PUT":
                    return _order_response(await self._service.order(_parse_order(match[1], request.body)))
                case "DELETE":
                    order = await self._service.cancel_order(match[1])
                    return _json_response(HTTPStatus.OK, {"order": order.id, "taken": False})
                case _:
                    return method_not_allowed(request, "PUT, DELETE")
        except OrderIdReused as error:
            return error_response(
                HTTPStatus.UNPROCESSABLE_ENTITY, f"{error}. Nothing changed: a new order needs a new id"
            )
        except InvalidShopOrder as error:
            return error_response(HTTPStatus.BAD_REQUEST, f"{error}. Nothing was taken")

    def _is_authorised(self, shown: str) -> bool:
        scheme, _, secret = shown.partition(" ")
        # All of them are compared, each in constant time: how long it takes says nothing about any.
        same = [hmac.compare_digest(secret.strip().encode(), one) for one in self._known]
        return scheme.lower() == "bearer" and any(same)


def _parse_order(order: str, body: bytes) -> ShopOrderRequest:
    try:
        said = json.loads(body)
    except (ValueError, RecursionError):
        said = None
    match said:
        case {"bar": str(bar), "product": str(product), "number": int(number), **others} if (
            not others and type(number) is int and 1 <= number <= STOCK_NUMBER_MAX
        ):
            return ShopOrderRequest(order, bar, product, number)
        case _:
            raise InvalidShopOrder('the body is JSON like {"bar": "Bar A", "product": "Beer", "number": 2}')


def _order_response(order: OrderRow) -> Response:
    """Made of what is stored alone, so that it is the same every time."""
    said = {"order": order.id, "taken": order.state == ShopOrderState.TAKEN}
    if order.state == ShopOrderState.GIVEN_BACK:
        error = "this order was given back: a new one needs a new id"
        return _json_response(HTTPStatus.GONE, {**said, "error": error})
    said |= {"bar": order.bar, "product": order.name, "number": order.quantity, "left": order.still}
    if order.state == ShopOrderState.TAKEN:
        return _json_response(HTTPStatus.OK, said)
    return _json_response(
        HTTPStatus.CONFLICT, {**said, "error": f"only {order.still} {order.name} were left at {order.bar}"}
    )


def _json_response(status: int, said: dict[str, object]) -> Response:
    return Response(status, JSON, json.dumps(said).encode() + b"\n")
