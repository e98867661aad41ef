"""An in-process client of the mock fiscal API, and builders for its records."""

import json
from copy import replace
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import parse_qsl

from gateway.fiscal_trial.initial_state import TrialKey, create_state, set_up_venue
from gateway.fiscal_trial.request_validation import VERSION
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.wire import TrialRequest, TrialResponse
from tests.support.fiscal.sample_records import RECEIPT

NOW: Final = datetime(2026, 7, 4, 19, 12, tzinfo=UTC)
"""One minute after the last record of the worked example."""
Json = dict[str, Any]


class Client:
    """A client without validation, so that tests can send invalid requests."""

    def __init__(self, systems: int = 1, **settings: str) -> None:
        self.now = NOW
        state, self.group = create_state(bytes(32), self.now)
        for name, value in settings.items():
            state = replace(state, settings=state.settings.with_value(name, value))
        self.state, self.key, (self.system, *_) = set_up_venue(state, self.group, systems, self.now)
        self.keys = 0
        self.bearer = ""
        self.sign_in(self.key)

    def sign_in(self, key: TrialKey) -> None:
        content = {"type": "API_KEY", "key": key.key, "secret": key.secret}
        self.bearer = self.ok("POST", "/tokens", content)["authentication"]["bearer"]

    def new_key(self) -> str:
        self.keys += 1
        return f"5a8b1c00-0000-4000-8000-{self.keys:012x}"

    def send(
        self,
        method: str,
        path: str,
        content: Any = None,
        *,
        is_running: bool = False,
        metadata: Json | None = None,
        **headers: str | None,
    ) -> TrialResponse:
        """Send a request with valid default headers. An override of None omits that header."""
        sent: dict[str, str | None] = {"x-api-version": VERSION, "authorization": f"Bearer {self.bearer}"}
        if method != "GET":
            sent["x-idempotency-key"] = self.new_key()
        sent |= {name.replace("_", "-"): value for name, value in headers.items()}
        path, _, query = path.partition("?")
        request = TrialRequest(
            method,
            path,
            {name: value for name, value in sent.items() if value is not None},
            b""
            if content is None
            else json.dumps({"content": content} | ({"metadata": metadata} if metadata else {})).encode(),
            dict(parse_qsl(query, keep_blank_values=True)),
        )
        response, self.state = handle_request(self.state, request, TrialContext(self.now, is_running))
        return response

    def post(self, record: Json, **options: Any) -> TrialResponse:
        return self.send("POST", "/records", record, **options)

    def ok(self, method: str, path: str, content: Any = None, **options: Any) -> Json:
        response = self.send(method, path, content, **options)
        assert response.status == 200, response.body
        return response.body["content"]

    def listed(self, path: str, **headers: str) -> list[Json]:
        """Return the `content` of every item of a list, following its pages."""
        body = self.send("GET", path, **headers).body
        rest = self.listed(body["pagination"]["next"], **headers) if "pagination" in body else []
        return [item["content"] for item in body["results"]] + rest

    def begin_sale(self) -> str:
        return self.ok("POST", "/records", self.intention())["id"]

    def intention(self, operation: Json | None = None) -> Json:
        return {"type": "INTENTION", "system": {"id": self.system}, "operation": operation or {"type": "TRANSACTION"}}

    def sell(self, number: str) -> Json:
        return self.ok("POST", "/records", transaction(self.begin_sale(), numbered(number)))


def transaction(intention: str, operation: Json, **offset: Any) -> Json:
    return {"type": "TRANSACTION", "record": {"id": intention, **offset}, "operation": operation}


def numbered(number: str) -> Json:
    return {**RECEIPT, "document": {"number": number}}


def event(client: Client) -> Json:
    return client.intention({"type": "EVENT", "code": "NETWORK", "description": "the network is back"})


def correction(receipt_id: str, data: Json) -> Json:
    return {"type": "CORRECTION", "record": {"id": receipt_id}, "reason": "returned", "data": data}


def assert_error(response: TrialResponse, status: int, message: str) -> None:
    """Assert that the response is a well-formed error with this status and message fragment."""
    content = response.body["content"]
    assert (response.status, content["status"]) == (status, status), content
    assert content["code"].startswith("E_") and content["error"]
    assert message in content["message"], content["message"]
