"""The online shop's part: the two requests of docs/API.md, for one order at a time."""

from __future__ import annotations

import json
import secrets
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, Final

from gateway.settlement.shop import LOOPBACK, SECRET_FILE, read_shop_secrets
from mesh.errors import LocalError

ORDER_PREFIX: Final = "selftest-"
"""How the ids of our orders begin: one that an earlier run left is known by it."""
_TIMEOUT_S: Final = 10.0


class ShopUnavailable(LocalError):
    """The settlement service does not answer an online shop."""


class ShopClient:
    """A shop on the settlement service's machine."""

    def __init__(self, directory: Path, port: int) -> None:
        """Find out that the service answers, or raise :class:`ShopUnavailable`; changes nothing."""
        self._port, self._secret = port, ""
        self._closed = (
            f"the settlement service does not answer an online shop on port {port}, so the last unit cannot be sold "
            f"there. Nothing was changed. Run it with 'tapmesh settlement run --dir {directory} --shop', and leave it "
            f"running. If it answers on another port, say --shop PORT"
        )
        if not (directory / SECRET_FILE).exists():
            raise ShopUnavailable(self._closed)
        self._secret = read_shop_secrets(directory)[0].decode("ascii", "replace")
        if (
            self._request("GET", f"{ORDER_PREFIX}0")[0] != HTTPStatus.METHOD_NOT_ALLOWED
        ):  # it knows the secret, and no such method
            raise ShopUnavailable(self._closed)

    def place_order(self, bar: str, product: str, number: int) -> tuple[str, bool]:
        """Order so many, if there are that many. The order's id, and whether it got them."""
        order = f"{ORDER_PREFIX}{secrets.token_hex(4)}"
        status, said = self._request("PUT", order, {"bar": bar, "product": product, "number": number})
        if status not in {HTTPStatus.OK, HTTPStatus.CONFLICT}:
            raise ShopUnavailable(f"the online shop's order was not understood: {said.get('error')}. Nothing was taken")
        return order, status == HTTPStatus.OK

    def cancel_order(self, order: str) -> None:
        """Put back what an order took."""
        self._request("DELETE", order)

    def _request(self, method: str, order: str, body: dict[str, object] | None = None) -> tuple[int, dict[str, Any]]:
        headers = {"Authorization": f"Bearer {self._secret}"}
        try:
            with closing(HTTPConnection(LOOPBACK, self._port, timeout=_TIMEOUT_S)) as connection:
                connection.request(method, f"/v1/orders/{order}", None if body is None else json.dumps(body), headers)
                answer = connection.getresponse()
                said = json.loads(answer.read())
                return answer.status, said if isinstance(said, dict) else {}
        except (OSError, HTTPException, ValueError) as error:
            raise ShopUnavailable(self._closed) from error
