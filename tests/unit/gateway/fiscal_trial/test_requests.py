"""Routing, validation, tokens and idempotency of the mock fiscal API."""

from copy import replace
from datetime import timedelta

import pytest

from gateway.fiscal_trial.initial_state import create_state
from gateway.fiscal_trial.journal import report
from gateway.fiscal_trial.request_validation import VERSION
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.wire import TrialRequest
from tests.support.fiscal.sample_records import ANCHOR, CREATORS, SYSTEM
from tests.unit.gateway.fiscal_trial.client import NOW, Client, assert_error, numbered, transaction


@pytest.mark.parametrize(
    ("header", "value", "message"),
    [
        ("x_api_version", None, "x-api-version is missing"),
        ("x_api_version", "2026-05-04", "x-api-version must be 2026-06-01"),
        ("x_idempotency_key", None, "x-idempotency-key is missing"),
        ("x_idempotency_key", "5A8B1C00-0000-4000-8000-000000000001", "lower-case"),
        ("x_idempotency_key", "5a8b1c00-0000-5000-8000-000000000001", "version 3 or 4"),
        ("x_scope_identifier", "main-stage", "x-scope-identifier must be"),
        ("x_replay_hash", "A" * 65, "x-replay-hash must have 1 to 64 characters"),
        ("x_replay_remaining", "-1", "x-replay-remaining must be a string of 1 to 15 digits"),
        ("x_replay_remaining", "3", "only allowed on replayed records"),
    ],
)
def test_headers_are_validated_before_authentication(client, header, value, message):
    assert_error(client.post(client.intention(), authorization=None, **{header: value}), 400, message)


@pytest.mark.parametrize(
    ("method", "path", "status", "message"),
    [
        ("GET", "/receipts", 404, "unknown path"),
        ("GET", "/api/v1/records", 404, "unknown path"),
        ("PUT", "/systems", 405, "GET and POST"),
        ("DELETE", "/systems/1", 405, "GET and PATCH"),
        ("GET", "/tokens", 405, "POST"),
        ("POST", "/files", 501, "archives"),
        ("GET", "/files/1.zip", 404, "archives"),
        ("GET", "/records/1", 400, "the id in the path must be a lower-case UUID of version 7"),
        ("GET", f"/subjects/{ANCHOR}", 400, "UUID of version 4"),
        ("GET", f"/records/{ANCHOR}", 404, "no record"),
        ("PATCH", f"/systems/{ANCHOR}", 404, "no resource"),
        ("GET", "/records?limit=101", 400, "query.limit must be a number from 1 to 100"),
        ("GET", "/records?limit=0", 400, "query.limit must be a number from 1 to 100"),
        ("GET", "/records?token=4", 400, "query.token must be padded base64"),
        ("GET", "/records?token=AAAA", 400, "must come from the previous page"),
        ("GET", "/records?type=RECEIPT", 400, "query.type[0] must be one of"),
        ("GET", "/records?operation", 400, "query.operation is not an allowed field"),
        ("GET", f"/records/{ANCHOR}?operation=true", 400, "query.operation must be given without a value"),
        ("GET", f"/taxpayers?system_id={SYSTEM}", 400, "query.system_id is not an allowed field"),
    ],
)
def test_invalid_route_or_query_is_rejected(client, method, path, status, message):
    assert_error(client.send(method, path, {}), status, message)


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b"\xff",
        b'{"content": NaN}',
        b'{"a": 1, "a": 2}',
        pytest.param(b"[" * 100_000, id="deep"),
        b"{}",
        b'{"content": {}}',
        rb'{"content": "\ud800"}',
    ],
)
def test_malformed_body_is_rejected(client, body):
    headers = {"x-api-version": VERSION, "x-idempotency-key": client.new_key()}
    response, _ = handle_request(client.state, TrialRequest("POST", "/records", headers, body), TrialContext(NOW))
    assert response.status == 400


def test_token_lives_for_24_hours(client):
    client.now += timedelta(hours=24, seconds=-1)
    client.ok("GET", f"/systems/{client.system}")
    client.now += timedelta(seconds=1)
    assert_error(client.send("GET", "/records"), 401, "expired")
    assert_error(client.post(client.intention()), 401, "expired")
    client.sign_in(client.key)
    client.ok("GET", f"/systems/{client.system}")
    assert_error(client.send("GET", "/records", authorization="Bearer x"), 401, "not issued here")
    assert_error(client.send("GET", "/records", authorization=None), 401, "must be a Bearer token")
    assert_error(client.send("POST", "/tokens", {"type": "API_KEY", "key": "a", "secret": "b"}), 401, "API key")


def test_expired_token_does_not_consume_the_idempotency_key():
    client, key = Client(), "5a8b1c00-0000-3000-8000-ffffffffffff"
    client.now += timedelta(hours=25)
    assert client.post(client.intention(), x_idempotency_key=key).status == 401
    client.sign_in(client.key)
    client.ok("POST", "/records", client.intention(), x_idempotency_key=key)


def test_too_many_tokens_in_a_minute():
    client = Client(tokens_per_minute="2")
    client.now += timedelta(seconds=20)
    client.sign_in(client.key)
    content = {"type": "API_KEY", "key": client.key.key, "secret": client.key.secret}
    refused = client.send("POST", "/tokens", content)
    assert_error(refused, 429, "reuse the current token")
    assert refused.headers == {"retry-after": "40"}
    client.now += timedelta(seconds=40)
    client.sign_in(client.key)


def test_repeat_under_the_same_key_is_the_same_record_for_24_hours():
    client, key = Client(), "5a8b1c00-0000-4000-8000-ffffffffffff"
    first = client.post(client.intention(), x_idempotency_key=key)
    assert_error(client.post(client.intention(), x_idempotency_key=key, is_running=True), 409, "in progress")
    again = client.post(client.intention(), x_idempotency_key=key)
    assert first.headers == {"x-idempotency-replayed": "false"}
    assert again == replace(first, headers={"x-idempotency-replayed": "true"})
    other = client.intention({"type": "TRANSACTION", "details": {"creators": CREATORS}})
    assert_error(client.post(other, x_idempotency_key=key), 422, "different body")
    client.now += timedelta(hours=24, seconds=1)
    client.sign_in(client.key)
    late = client.post(client.intention(), x_idempotency_key=key)
    assert late.status == 200 and late.body["content"]["id"] != first.body["content"]["id"]
    assert len(report(client.state)[0]["records"]) == 2


def test_corrected_body_needs_a_new_key():
    client, key = Client(), "5a8b1c00-0000-4000-8000-ffffffffffff"
    sale = client.begin_sale()
    assert client.post(transaction(sale, numbered("b07")), x_idempotency_key=key).status == 400
    corrected = transaction(sale, numbered("B07"))
    assert_error(client.post(corrected, x_idempotency_key=key), 422, "different body")
    client.ok("POST", "/records", corrected)


def test_two_servers_give_different_secrets():
    keys = {create_state(bytes([nonce] * 32), NOW)[1].secret for nonce in (1, 2)}
    assert len(keys) == 2


def test_token_endpoint_ignores_its_idempotency_key(client):
    content, key = {"type": "API_KEY", "key": client.key.key, "secret": client.key.secret}, client.new_key()
    first = client.send("POST", "/tokens", content, x_idempotency_key=key)
    client.now += timedelta(seconds=1)
    second = client.ok("POST", "/tokens", content, x_idempotency_key=key)
    assert first.headers == {} and first.body["content"]["id"] != second["id"]
    assert set(second) == {"id", "authentication", "organization", "subject"}
    assert second["authentication"]["type"] == "JWT"


@pytest.mark.parametrize(
    ("time_format", "expected"),
    [("seconds", "2026-07-04T19:12:00+00:00"), ("nanoseconds", "2026-07-04T19:12:00.000000000Z")],
)
def test_time_format_of_responses_is_configurable(time_format, expected):
    assert Client(time_format=time_format).sell("B07-1")["journal"]["signed_at"] == expected
