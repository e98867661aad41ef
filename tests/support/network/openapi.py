"""Checks HTTP traffic against the descriptions in docs/openapi with openapi-core.

The published schemas allow later additions. These checks do not, so that nothing undocumented is sent.
"""

import json
from functools import cache
from types import SimpleNamespace

import yaml
from openapi_core import Config, OpenAPI
from openapi_core.testing import MockRequest, MockResponse

from tests.support.paths import TREE

DIRECTORY = TREE / "docs" / "openapi"
_SHOP_URL = "http://127.0.0.1:7444"
_STANDARD = set("accept accept-encoding authorization connection content-length content-type host user-agent".split())


def description(name):
    return yaml.safe_load((DIRECTORY / f"{name}.yaml").read_bytes())


def _strict(node):
    if isinstance(node, list):
        return [_strict(item) for item in node]
    if not isinstance(node, dict):
        return node
    closed = {"additionalProperties": False} if node.get("type") == "object" else {}
    return closed | {"enum" if key == "x-extensible-enum" else key: _strict(value) for key, value in node.items()}


@cache
def _api(name, *, strict=True):
    document = description(name)
    # Validating the document is slow, and has its own test.
    return OpenAPI.from_dict(_strict(document) if strict else document, Config(spec_validator_cls=None))


def check_webhook(headers, body, *, strict=True):
    """Raise if a webhook request differs from its description."""
    api = _api("webhooks", strict=strict)
    parameters = MockRequest("", "post", "", headers=headers).parameters
    name, content_type = "sales" if "sales" in json.loads(body) else "taps", parameters.header["content-type"]
    request = SimpleNamespace(name=name, method="post", parameters=parameters, content_type=content_type, body=body)
    api.validate_webhook_request(request)
    components = api.spec.read_value()["components"]
    described = [*components["parameters"].values(), components["securitySchemes"]["signature"]]
    assert not strict or {name.lower() for name in headers} - _STANDARD == {one["name"] for one in described}


def check_shop(method, path, body, headers, response, data):
    """Raise if an `http.client` response differs from its description, or if an invalid request was accepted."""
    api, request = _api("shop"), MockRequest(_SHOP_URL, method, path, headers=headers, data=body.encode())
    content_type = response.headers["content-type"]
    api.validate_response(request, MockResponse(data, response.status, dict(response.headers), content_type))
    if response.status not in {400, 401, 404, 413, 503}:
        api.validate_request(request)
