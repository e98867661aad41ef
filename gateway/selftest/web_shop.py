"""A minimal client of the online shop API (docs/administration/shop-api.md), for the last-unit test."""

import json
import secrets
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, Final

from gateway.settlement.api.shop import LOOPBACK, SECRET_FILE, read_shop_secrets
from mesh.errors import LocalError

ORDER_PREFIX: Final = "selftest-"
"""Identifies self-test orders, so that those left by an interrupted run can be cancelled."""
_TIMEOUT_S: Final = 10.0


class ShopClient:
    """Places and cancels orders at the settlement service on this machine."""

    def __init__(self, directory: Path, port: int) -> None:
        """Check the connection without side effects, or raise `LocalError`."""
        self._port, self._secret = port, ""
        self._unavailable_message = (
            f"cannot reach the settlement service's shop API on port {port}, so the last unit cannot be sold online. "
            f"Nothing was changed. Start it with 'tapmesh settlement run --dir {directory} --shop', and leave it "
            "running. If it uses another port, pass --shop PORT"
        )
        if not (directory / SECRET_FILE).exists():
            raise LocalError(self._unavailable_message)
        self._secret = read_shop_secrets(directory)[0].decode("ascii", "replace")
        status, _ = self._request("GET", f"{ORDER_PREFIX}0")
        if status != HTTPStatus.METHOD_NOT_ALLOWED:  # 405 proves that the secret is valid.
            raise LocalError(self._unavailable_message)

    def place_order(self, bar: str, product: str, number: int) -> tuple[str, bool]:
        """Order `number` units. Return the order id, and True if they were in stock."""
        order = f"{ORDER_PREFIX}{secrets.token_hex(4)}"
        status, reply = self._request("PUT", order, {"bar": bar, "product": product, "number": number})
        if status not in {HTTPStatus.OK, HTTPStatus.CONFLICT}:
            raise LocalError(f"the online shop's order was rejected: {reply.get('error')}. The stock is unchanged")
        return order, status == HTTPStatus.OK

    def cancel_order(self, order: str) -> None:
        self._request("DELETE", order)

    def _request(self, method: str, order: str, body: dict[str, object] | None = None) -> tuple[int, dict[str, Any]]:
        headers = {"Authorization": f"Bearer {self._secret}"}
        try:
            with closing(HTTPConnection(LOOPBACK, self._port, timeout=_TIMEOUT_S)) as connection:
                connection.request(method, f"/v1/orders/{order}", None if body is None else json.dumps(body), headers)
                response = connection.getresponse()
                reply = json.loads(response.read())
                return response.status, reply if isinstance(reply, dict) else {}
        except (OSError, HTTPException, ValueError) as error:
            raise LocalError(self._unavailable_message) from error
