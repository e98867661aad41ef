"""Authentication and error responses of the online shop API."""

import json

import pytest

from gateway.settlement.api.shop import SECRET_FILE, BadShopSecret, ShopApi, read_shop_secrets
from mesh.shell.system.files import KeyFileExposed
from mesh.web.http import Request, Response
from tests.support.settlement.shop_api import shop

__all__ = ["shop"]  # Fixtures.


ORDER = "/v1/orders/1"
BEER = {"bar": "Bar A", "product": "Beer", "number": 1}


async def send(
    shop: ShopApi, method: str, path: str, body: object = None, authorization: str = "Bearer the new one"
) -> Response:
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    return await shop.handle(Request(method, path, {}, data, {"authorization": authorization} if authorization else {}))


@pytest.mark.parametrize(
    ("authorization", "status"),
    [
        ("Bearer the new one", 200),
        ("bearer the old one", 200),
        ("", 401),
        ("Bearer", 401),
        ("Bearer ", 401),
        ("Bearer the new on\u00e9", 401),
        ("Basic the new one", 401),
    ],
)
async def test_request_needs_a_valid_secret(shop, authorization, status):
    response = await send(shop, "PUT", ORDER, BEER, authorization)
    assert response.status == status
    assert ("www-authenticate" in response.headers) == (status == 401)


@pytest.mark.parametrize(
    ("method", "path", "body", "status", "message"),
    [
        ("PUT", "/v1/orders/", BEER, 404, "an id has 1 to 64 letters"),
        ("PUT", f"/v1/orders/{'x' * 65}", BEER, 404, "an id has"),
        ("PUT", "/v1/orders/a%20b", BEER, 404, "an id has"),
        ("POST", ORDER, BEER, 405, "PUT, DELETE"),
        ("PUT", ORDER, b"[" * 4000, 400, "must be JSON like"),
        ("PUT", ORDER, b"\xff", 400, "must be JSON like"),
        ("PUT", ORDER, {**BEER, "number": 0}, 400, "must be JSON like"),
        ("PUT", ORDER, {**BEER, "number": True}, 400, "must be JSON like"),
        ("PUT", ORDER, {**BEER, "colour": "red"}, 400, "must be JSON like"),
        ("PUT", ORDER, {**BEER, "product": "Wine"}, 400, "'Wine' is not on the price list. The stock is unchanged"),
        ("PUT", ORDER, {**BEER, "bar": "Bar Z"}, 400, "no delivery of Beer to 'Bar Z' is recorded"),
        ("PUT", ORDER, {**BEER, "number": 4}, 409, "only 3 Beer were left at Bar A"),
    ],
)
async def test_invalid_order_is_explained_and_reserves_nothing(shop, method, path, body, status, message):
    response = await send(shop, method, path, body)
    assert response.status == status
    assert message in json.loads(response.body)["error"]
    assert json.loads((await send(shop, "PUT", "/v1/orders/all", {**BEER, "number": 3})).body)["taken"]


async def test_same_id_for_something_else_is_an_error_and_the_order_stays(shop):
    first = await send(shop, "PUT", ORDER, BEER)
    assert (await send(shop, "PUT", ORDER, {**BEER, "number": 2})).status == 422
    assert await send(shop, "PUT", ORDER, BEER) == first


def test_secret_is_made_once_and_has_to_be_private_and_long(tmp_path):
    (secret,) = read_shop_secrets(tmp_path)
    path = tmp_path / SECRET_FILE
    assert read_shop_secrets(tmp_path) == [secret]
    assert path.stat().st_mode & 0o777 == 0o600
    path.write_bytes(secret + b"\n" + secret[::-1])
    assert read_shop_secrets(tmp_path) == [secret, secret[::-1]], "both are valid during rotation"
    path.write_bytes(secret + b"\n1234")
    with pytest.raises(BadShopSecret, match="nothing was started"):
        read_shop_secrets(tmp_path)
    path.chmod(0o644)
    with pytest.raises(KeyFileExposed):
        read_shop_secrets(tmp_path)
