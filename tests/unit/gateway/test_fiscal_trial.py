"""The rules of the mock fiscal API, tested without sockets."""

from __future__ import annotations

import json
from copy import deepcopy
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import pytest

from gateway.fiscal.replay_hash import HashVariant
from gateway.fiscal_trial.faults import ApiFault, ApiFaultKind, parse_clock_offset, parse_fault
from gateway.fiscal_trial.initial_state import TrialKey, create_state, set_up_venue
from gateway.fiscal_trial.journal import format_report, report
from gateway.fiscal_trial.replay import replay_hash
from gateway.fiscal_trial.request_validation import VERSION
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.settings import TrialSettings
from gateway.fiscal_trial.state import RecordChain, TrialRecord
from gateway.fiscal_trial.wire import NotCanonical, TrialRequest, TrialResponse, canonical_json
from tests.unit.gateway.fiscal.test_replay_hash import ANCHOR, HASHES, SENT, SIGNATURE, SYSTEM

NOW: Final = datetime(2026, 7, 4, 19, 12, tzinfo=UTC)
"""One minute after the last record of the worked example."""
RECEIPT: Final = json.loads(SENT[1])["operation"]["content"]["operation"]
RECORDED_AT: Final = "2026-07-04T21:10:05+02:00"
WRONG_HASH: Final = HASHES[HashVariant.OPERATION][0]
Json = dict[str, Any]


class Client:
    """A client without validation, so that tests can send invalid requests."""

    def __init__(self, **settings: str) -> None:
        self.now = NOW
        state, self.group = create_state(bytes(32), self.now)
        for name, value in settings.items():
            state = replace(state, settings=state.settings.with_value(name, value))
        self.state, self.key, (self.system,) = set_up_venue(state, self.group, 1, self.now)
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
        self, method: str, path: str, content: Any = None, *, is_running: bool = False, **headers: str | None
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
            b"" if content is None else json.dumps({"content": content}).encode(),
            dict(field.split("=") for field in query.split("&") if field),
        )
        response, self.state = handle_request(self.state, request, TrialContext(self.now, is_running))
        return response

    def post(self, record: Json, **options: Any) -> TrialResponse:
        return self.send("POST", "/records", record, **options)

    def ok(self, method: str, path: str, content: Any = None, **headers: str | None) -> Json:
        response = self.send(method, path, content, **headers)
        assert response.status == 200, response.body
        return response.body["content"]

    def begin_sale(self) -> str:
        return self.ok("POST", "/records", self.intention())["id"]

    def intention(self, operation: Json | None = None) -> Json:
        return {"type": "INTENTION", "system": {"id": self.system}, "operation": operation or {"type": "TRANSACTION"}}

    def sell(self, number: str) -> Json:
        return self.ok("POST", "/records", transaction(self.begin_sale(), numbered(number)))


@pytest.fixture
def client():
    return Client()


def transaction(intention: str, operation: Json, **offset: Any) -> Json:
    return {"type": "TRANSACTION", "record": {"id": intention, **offset}, "operation": operation}


def numbered(number: str) -> Json:
    return {**RECEIPT, "document": {"number": number}}


def changed(path: str, value: Any) -> Json:
    """The receipt of the example with one field changed: `payments.0.type`. None removes the field."""
    receipt = deepcopy(RECEIPT)
    *parents, last = path.split(".")
    place = receipt
    for step in parents:
        place = place[int(step) if isinstance(place, list) else step]
    if value is None:
        del place[last]
    else:
        place[int(last) if isinstance(place, list) else last] = value
    return receipt


def assert_error(response: TrialResponse, status: int, message: str) -> None:
    """Assert that the response is a well-formed error with this status and message fragment."""
    content = response.body["content"]
    assert (response.status, content["status"]) == (status, status), content
    assert content["code"].startswith("E_") and content["error"]
    assert message in content["message"], content["message"]


# --- The worked example -------------------------------------------------------------------------------------------


def test_canonical_form_is_that_of_the_example():
    assert [canonical_json(json.loads(text)).decode() for text in SENT] == list(SENT)
    assert canonical_json({"€": "\u001f\n", "\U0001f600": True, "\ufb33": None}).decode() == (
        '{"€":"\\u001f\\n","\U0001f600":true,"\ufb33":null}'
    )
    with pytest.raises(NotCanonical):
        canonical_json({"amount": 13.0})
    with pytest.raises(NotCanonical):
        canonical_json("\ud800")


def example_client(**settings: str) -> Client:
    """Return a client with the worked example's system and anchor record."""
    client = Client(**settings)
    system = replace(client.state.resources[client.system], id=SYSTEM)
    event = {"type": "INTENTION", "system": {"id": SYSTEM}, "operation": {"type": "EVENT"}}
    anchor = TrialRecord(ANCHOR, event, {}, NOW, "", SIGNATURE, 1)
    chain = RecordChain({ANCHOR: anchor}, ANCHOR, (ANCHOR,))
    client.state = replace(
        client.state,
        resources={**client.state.resources, SYSTEM: system},
        chains={**client.state.chains, SYSTEM: chain},
    )
    return client


def test_example_is_replayed_and_its_last_sale_is_closed_online():
    client = example_client()
    for index, text in enumerate(SENT):
        hash_ = HASHES[HashVariant.WHOLE_CONTENT][index]
        last = client.ok("POST", "/records", json.loads(text), x_replay_hash=hash_, x_replay_remaining=str(2 - index))
    assert (last["state"], last["mode"]) == ("ACCEPTED", "PROCESSING")
    client.ok("POST", "/records", transaction(last["id"], numbered("B07-000413")))
    assert client.ok("GET", f"/records/{last['id']}")["state"] == "COMPLETED"


# --- Form, tokens and keys ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("header", "value", "message"),
    [
        ("x_api_version", None, "X-Api-Version must be 2026-06-01"),
        ("x_api_version", "2026-05-04", "X-Api-Version must be 2026-06-01"),
        ("x_idempotency_key", None, "X-Idempotency-Key must be a lower-case UUID of version 3 or 4"),
        ("x_idempotency_key", "5A8B1C00-0000-4000-8000-000000000001", "lower-case"),
        ("x_idempotency_key", "5a8b1c00-0000-5000-8000-000000000001", "version 3 or 4"),
        ("x_scope_identifier", "main-stage", "X-Scope-Identifier must be"),
        ("x_replay_hash", "A" * 65, "X-Replay-Hash must be base64 of at most 64"),
        ("x_replay_remaining", "-1", "X-Replay-Remaining must be 1 to 15 digits"),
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
        ("PATCH", "/records/1", 405, "GET"),
        ("GET", "/files/1.zip", 404, "archives"),
        ("GET", "/records/1", 404, "no record 1"),
        ("GET", "/systems/1", 404, "no resource 1 in"),
    ],
)
def test_unknown_path_or_method_is_rejected(method, path, status, message):
    assert_error(Client().send(method, path, {}), status, message)


@pytest.mark.parametrize(
    "body", [b"", b"[]", b"\xff", b'{"content": NaN}', b'{"a": 1, "a": 2}', b"[" * 100_000, b"{}", b'{"content": {}}']
)
def test_malformed_body_is_rejected(body):
    headers = {"x-api-version": VERSION, "x-idempotency-key": Client().new_key()}
    response, _ = handle_request(Client().state, TrialRequest("POST", "/records", headers, body), TrialContext(NOW))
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
    assert again == replace(first, headers={"x-idempotency-replayed": "true"})
    other = client.intention({"type": "TRANSACTION", "training": True})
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


# --- Setting up ---------------------------------------------------------------------------------------------------


def test_venue_is_set_up_in_one_order_only(client):
    place = {"type": "BRANCH", "name": "Main stage", "label": "12345678900011"}
    assert_error(client.send("POST", "/organizations", {"type": "UNIT"}), 405, "needs the GROUP's token")
    client.sign_in(client.group)
    assert_error(client.send("POST", "/locations", place), 405, "needs a unit's token")
    assert_error(client.post(client.intention()), 405, "needs a unit's token")
    unit = client.ok("POST", "/organizations", {"type": "UNIT"})["id"]
    assert_error(client.send("POST", "/subjects", {"name": "bar-7"}), 400, "X-Scope-Identifier is missing")
    assert_error(client.send("POST", "/subjects", {"name": "Bar 7"}, x_scope_identifier=unit), 400, "lower case")
    subject = client.ok("POST", "/subjects", {"name": "bar-7"}, x_scope_identifier=unit)
    assert "credentials" not in client.ok("GET", f"/subjects/{subject['id']}")
    client.sign_in(TrialKey(**subject["credentials"]))
    assert_error(client.send("POST", "/locations", place), 422, "create one of /taxpayers first")
    assert client.send("GET", "/locations").body == {"results": []}, "another unit's are not shown"


def test_commissioning_is_ordered_and_decommissioning_is_permanent(client):
    state = client.state
    as_new = {
        id_: replace(item, state="ACQUIRED") for id_, item in state.resources.items() if item.collection != "files"
    }
    client.state = replace(state, resources=as_new)
    path = {item.collection: f"/{item.collection}/{item.id}" for item in as_new.values()}
    commissioned, decommissioned = {"state": "COMMISSIONED"}, {"state": "DECOMMISSIONED"}
    assert_error(client.post(client.intention()), 422, "is ACQUIRED")
    assert_error(client.send("PATCH", path["systems"], commissioned), 422, "/locations first")
    assert_error(client.send("PATCH", path["locations"], commissioned), 422, "/taxpayers first")
    for collection in ("taxpayers", "locations", "systems"):
        assert client.ok("GET", path[collection])["mode"] == "INACTIVE"
        assert client.ok("PATCH", path[collection], commissioned)["mode"] == "OPERATIVE"
    client.begin_sale()
    client.ok("PATCH", path["systems"], decommissioned)
    assert_error(client.send("PATCH", path["systems"], commissioned), 422, "decommissioning is permanent")
    assert_error(client.post(client.intention()), 422, "is DECOMMISSIONED")


def test_taxpayer_needs_a_siren_and_a_day(client):
    french = {"type": "FR", "tax_id_number": "123", "fiscal_year_date": "02-30", "credentials": {"type": "LNE"}}
    taxpayer = {"type": "COMPANY", "name": {"legal": "a", "trade": "b"}, "fiscalization": french}
    assert_error(client.send("POST", "/taxpayers", taxpayer), 400, "tax_id_number must be a SIREN")
    french["tax_id_number"] = "123456789"
    assert_error(client.send("POST", "/taxpayers", taxpayer), 400, "fiscal_year_date must be a day as MM-DD")


# --- Records ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("path", "value", "status", "message"),
    [
        ("document.offline", True, 400, "document.offline is not defined"),
        ("document.number", "B07-a", 400, "capital letters"),
        ("document.number", "B" * 21, 400, "1 to 20"),
        ("document.issued_at", "2026-07-04T19:10:05Z", 400, "25 characters"),
        ("document.issued_at", "2026-02-30T19:10:05+01:00", 400, "25 characters"),
        ("entries", [], 400, "array of 1 to 1000, but is 0"),
        ("entries.0.type", "GIFT", 400, "one of SALE, RETURN, VOUCHER"),
        ("entries.0.data.text", "x" * 257, 400, "1 to 256 characters"),
        ("entries.0.data.unit.price", "6.50", 400, "unit.price must be an object"),
        ("entries.0.data.value.base", 10.83, 400, "decimal number"),
        ("entries.0.data.vat.exclusive", None, 400, "vat.exclusive is missing"),
        ("entries.0.data.vat.fiscal_location", "PARIS", 400, "CORSICA"),
        ("entries.0.details.concept", None, 400, "details.concept is missing"),
        ("breakdown", [RECEIPT["breakdown"][0]] * 2, 400, "one part for each VAT code"),
        ("breakdown.0.percentage", "20.005", 400, "percentage"),
        ("totals.vat.inclusive", "13,00", 400, "decimal number"),
        ("payments", [], 400, "array of 1 to 10"),
        ("payments.0.details.currency", "CHF", 400, "one of EUR"),
        ("payments.0.name", None, 400, "name is missing"),
        ("payments.0", {"type": "CARD", "details": {"amount": "1", "currency": "EUR"}, "kind": "DEBIT"}, 400, "number"),
        ("breakdown.0.code", "REDUCED_11", 422, "not among the vat_rates"),
        ("breakdown.0.percentage", "10", 422, "STANDARD is 20.00 %"),
        ("breakdown.0", {"type": "VAT_EXEMPTION", "code": "DEPOSIT"}, 422, "not among the vat_exemptions"),
    ],
)
def test_invalid_receipt_field_is_explained(client, path, value, status, message):
    assert_error(client.post(transaction(client.begin_sale(), changed(path, value))), status, message)


@pytest.mark.parametrize(
    ("path", "value", "message"),
    [
        ("breakdown.0.amount", "2.16", "do not add up to 13.00"),
        ("payments.0.details.amount", "12.99", "payments"),
        ("totals.vat", {"exclusive": "10.82", "amount": "2.18", "inclusive": "13.00"}, "breakdown, exclusive"),
        ("entries", RECEIPT["entries"] * 2, "lines of STANDARD"),
    ],
)
def test_sums_are_checked_only_if_enabled(path, value, message):
    wrong = changed(path, value)
    lenient, strict = Client(), Client(sums="checked")
    lenient.ok("POST", "/records", transaction(lenient.begin_sale(), wrong))
    assert_error(strict.post(transaction(strict.begin_sale(), wrong)), 422, message)
    strict.sell("B07-1")


@pytest.mark.parametrize("customer", [{"age": 30}, {"name": "\ud800"}, json.loads('{"a":' * 700 + "{}" + "}" * 700)])
def test_non_canonical_record_is_rejected(client, customer):
    response = client.post(transaction(client.begin_sale(), {**RECEIPT, "customer": customer}))
    assert response.status == 400


def test_each_intention_is_closed_once(client):
    assert_error(client.post(transaction(ANCHOR, RECEIPT)), 404, "INTENTION must precede")
    sale = client.begin_sale()
    sold = client.ok("POST", "/records", transaction(sale, RECEIPT))
    assert (sold["state"], sold["mode"], sold["record"]) == ("COMPLETED", "FINISHED", {"id": sale})
    assert client.ok("GET", f"/records/{sale}")["used_in"] == {"id": sold["id"]}
    assert_error(client.post(transaction(sale, RECEIPT)), 422, "already closed")
    assert_error(client.post(transaction(sold["id"], RECEIPT)), 422, "an earlier INTENTION")
    by_offset = transaction(client.begin_sale(), RECEIPT, offset="0")
    assert_error(client.post(by_offset), 422, "only allowed in replayed records")


def test_receipt_can_be_duplicated_and_cancelled_once(client):
    sold = {"id": client.sell("B07-1")["id"]}
    copy = client.intention({"type": "DUPLICATE", "record": sold, "number": "1", "reason": "guest asked"})
    assert client.ok("POST", "/records", copy)["mode"] == "FINISHED"
    cancellation = {"type": "CANCELLATION", "record": sold, "reason": "wrong drink"}
    client.ok("POST", "/records", transaction(client.begin_sale(), cancellation))
    again = transaction(client.begin_sale(), cancellation)
    assert_error(client.post(again), 422, "was cancelled")


def test_record_may_finish_later():
    client = Client(finishes="when_read")
    sold = client.sell("B07-1")
    assert (sold["state"], sold["mode"]) == ("ACCEPTED", "PROCESSING")
    read = client.ok("GET", f"/records/{sold['id']}")
    assert (read["state"], read["mode"]) == ("COMPLETED", "FINISHED")


def test_record_is_found_by_its_document_number(client):
    for number in ("B07-1", "B07-2", "B07-3"):
        client.now += timedelta(seconds=1)
        client.sell(number)

    def found(query: str = "") -> tuple[list[str], str]:
        body = client.send("GET", f"/records{query}").body
        operations = [item["content"]["operation"] for item in body["results"]]
        numbers = [item["document"]["number"] for item in operations if "document" in item]
        return numbers, body["pagination"].get("token", "")

    assert found() == (["B07-3", "B07-2", "B07-1"], "")
    assert found("?limit=4") == (["B07-3", "B07-2"], "4")
    assert found("?limit=4&token=4") == (["B07-1"], "")
    assert_error(client.send("GET", "/records?limit=all"), 400, "limit must be a number")


def test_journal_names_duplicates_gaps_and_a_broken_chain(client):
    for number in ("B07-0008", "B07-0008", "B07-0011"):
        client.sell(number)
    client.begin_sale()
    (system,) = report(client.state)
    assert system["is_unbroken"] and "every chain is unbroken" in format_report(client.state)
    assert [system[name] for name in ("sales", "duplicates", "gaps", "open_intentions")] == [3, 1, 2, 1]
    assert (system["duplicate_numbers"], system["gaps_after"]) == (["B07-0008"], ["B07-0008"])
    chain = client.state.chains[client.system]
    second = list(chain.records.values())[1]
    forged = replace(second, content={**second.content, "operation": numbered("B07-0009")})
    broken = replace(chain, records={**chain.records, second.id: forged})
    client.state = replace(client.state, chains={client.system: broken})
    assert not report(client.state)[0]["is_unbroken"] and "A CHAIN IS BROKEN" in format_report(client.state)


# --- Replay -------------------------------------------------------------------------------------------------------


class Outage:
    """Builds a valid replay, anchored to one online event."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.seed, self.anchor = "", ""
        self.anchor_to(client.ok("POST", "/records", event(client)))

    def anchor_to(self, online: Json) -> None:
        self.anchor, self.seed = online["id"], online["journal"]["signature"]

    def replay(self, content: Json, remaining: int, *, hash_: str | None = None, **operation: Any) -> TrialResponse:
        operation = {
            "type": "REPLAY",
            "recorded_at": RECORDED_AT,
            "record": {"id": self.anchor},
            "seed": self.seed,
            "content": content,
            **operation,
        }
        whole = self.client.intention(operation)
        settings = self.client.state.settings
        digest = hash_ or replay_hash(whole, settings.replay_hash, settings.replay_base64)
        response = self.client.post(whole, x_replay_hash=digest, x_replay_remaining=str(remaining))
        if response.status == 200:
            self.seed = digest
        return response

    def sale(self, remaining: int, index: int = 0) -> Json:
        """An intention and its receipt; `remaining` is what is left after both."""
        assert self.replay(self.client.intention(), remaining + 1).status == 200
        receipt = transaction(self.anchor, numbered(f"B07-{index}"), offset=str(index))
        response = self.replay(receipt, remaining)
        assert response.status == 200, response.body
        return response.body["content"]


def event(client: Client) -> Json:
    return client.intention({"type": "EVENT", "code": "NETWORK", "description": "the network is back"})


@pytest.mark.parametrize(
    ("operation", "message"),
    [
        ({"seed": SIGNATURE}, "the seed of record 2 of this outage must be the hash of the previous record"),
        ({"hash_": WRONG_HASH}, "X-Replay-Hash is not the hash"),
        ({"recorded_at": "2026-07-04T21:12:01+02:00"}, "in the future"),
        ({"recorded_at": "2026-07-03T21:11:59+02:00"}, "more than 24 hours ago"),
        ({"recorded_at": "2026-07-04T21:10:04+02:00"}, "original order"),
        ({"record": {"id": ANCHOR}}, "still to be replayed"),
        ({"remaining": 0}, "after this one: expected 1 (the previous record had 2)"),
        ({"content": transaction(ANCHOR, RECEIPT, offset="0")}, "must be the last record made online"),
        ({"content": transaction(ANCHOR, RECEIPT, offset="2")}, "must refer to an earlier record"),
        ({"content": transaction(ANCHOR, RECEIPT)}, "has no record"),
    ],
)
def test_invalid_replay_is_explained_and_changes_nothing(operation, message):
    outage = Outage(Client())
    outage.sale(2)
    sent = {"content": outage.client.intention(), "remaining": 1, **operation}
    refused = outage.replay(**sent)
    assert refused.status == (404 if message == "has no record" else 422)
    assert message in refused.body["content"]["message"]
    assert outage.replay(outage.client.intention(), 1).status == 200, "and nothing was changed"


def test_outage_begins_with_a_record_made_online(client):
    outage = Outage(client)
    assert_error(outage.replay(client.intention(), 1, seed=WRONG_HASH), 422, "journal signature of the last")
    client.begin_sale()
    assert_error(outage.replay(client.intention(), 1), 422, "must be the last record made online")
    client.state = replace(client.state, settings=TrialSettings().with_value("first_anchor", "or_before"))
    assert outage.replay(client.intention(), 1).status == 200
    assert_error(client.post(event(client)), 422, "1 records of the outage are still to be replayed")


def test_replay_needs_both_headers_texts_as_offsets_and_no_replay_inside(client):
    outage = Outage(client)
    replay = {"type": "REPLAY", "recorded_at": RECORDED_AT, "record": {"id": ANCHOR}, "seed": SIGNATURE}
    inner = client.intention()
    whole = client.intention({**replay, "content": inner})
    assert_error(client.post(whole, x_replay_remaining="0"), 400, "X-Replay-Hash is missing")
    assert_error(client.post(whole, x_replay_hash="aa=="), 400, "X-Replay-Remaining is missing")
    by_number = transaction(ANCHOR, RECEIPT, offset=0)
    assert_error(outage.replay(by_number, 0, hash_="aa=="), 400, "offset must be a string")
    assert_error(outage.replay(whole, 0), 400, "must be one of TRANSACTION, EVENT, DUPLICATE, EXPORT")


def test_interrupted_replay_keeps_its_offsets_and_seeds():
    outage = Outage(Client())
    outage.sale(1)
    outage.sale(3, index=2)  # Sales that were made meanwhile joined the end.
    outage.sale(1, index=4)
    (system,) = report(outage.client.state)
    assert (system["sales"], system["still_to_replay"], system["is_unbroken"]) == (3, 1, True)
    exact = Outage(Client(remaining="exact"))
    exact.sale(1)
    assert_error(exact.replay(exact.client.intention(), 1), 422, "counts the records after")


def test_old_anchor_stays_valid_for_one_online_record(client):
    outage = Outage(client)
    outage.sale(0)
    client.ok("POST", "/records", event(client))
    outage.sale(0, index=2)
    client.ok("POST", "/records", event(client))
    last = client.ok("POST", "/records", event(client))
    assert_error(outage.replay(client.intention(), 0), 422, "this outage is over")
    outage.anchor_to(last)
    outage.sale(0)
    strict = Outage(Client(old_anchor="refused"))
    strict.sale(0)
    assert_error(strict.replay(strict.client.intention(), 0), 422, "this outage is over")


def test_undocumented_behaviour_is_configurable():
    client = Client(replay_record="resolved", replay_base64="url", replay_hash="record_alone")
    outage = Outage(client)
    began = outage.replay(client.intention(), 1).body["content"]["id"]
    wrong = transaction(outage.anchor, RECEIPT, offset="0")
    assert_error(outage.replay(wrong, 0), 422, "the id of the replayed record")
    assert outage.replay(transaction(began, RECEIPT, offset="0"), 0).status == 200
    for place in ("record", "replayed_by"):
        client.state = replace(client.state, settings=client.state.settings.with_value("resolved_id", place))
        content = outage.replay(client.intention(), 0).body["content"]
        assert_error(client.post(transaction(content["id"], RECEIPT)), 404, "unknown record")
        client.ok("GET", f"/records/{content['id']}")
        client.ok("POST", "/records", transaction(content[place]["id"], RECEIPT))
    with pytest.raises(ValueError, match="one of anchor, resolved"):
        TrialSettings().with_value("replay_record", "both")
    with pytest.raises(ValueError, match="unknown setting"):
        TrialSettings().with_value("colour", "red")
    with pytest.raises(ValueError, match="whole number"):
        TrialSettings().with_value("tokens_per_minute", "many")


# --- Commands -----------------------------------------------------------------------------------------------------


def test_fault_commands_are_parsed():
    assert parse_fault("always refuse 422") == ApiFault(ApiFaultKind.REFUSE, 422, is_persistent=True)
    assert parse_fault("drop 0") == ApiFault(ApiFaultKind.DROP, 0)
    assert parse_fault("down") == ApiFault(ApiFaultKind.DOWN, 1)
    assert [parse_fault(line) for line in ("refuse", "refuse 200", "stall 3", "fall", "busy x", "")] == [None] * 6


def test_clock_is_moved_by_a_step_or_to_a_time():
    hour = timedelta(hours=1)
    assert parse_clock_offset("+23h", NOW, hour) == 24 * hour
    assert parse_clock_offset("-30m", NOW, hour) == hour / 2
    assert parse_clock_offset("2026-07-04T21:12:00+02:00", NOW, hour) == timedelta()
    assert parse_clock_offset("now", NOW, hour) == timedelta()
    for typed in ("", "soon", "2026-07-04T21:12:00", "+9999999d"):
        with pytest.raises(ValueError, match="clock takes"):
            parse_clock_offset(typed, NOW, hour)


def test_two_servers_give_different_secrets():
    keys = {create_state(bytes([nonce] * 32), NOW)[1].secret for nonce in (1, 2)}
    assert len(keys) == 2
