"""The rules of the mock fiscal API, tested without sockets."""

from __future__ import annotations

import json
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import pytest

from gateway.fiscal_trial.faults import ApiFault, ApiFaultKind, parse_clock_offset, parse_fault
from gateway.fiscal_trial.initial_state import TrialKey, create_state, set_up_venue
from gateway.fiscal_trial.journal import format_report, report
from gateway.fiscal_trial.replay import replay_hash
from gateway.fiscal_trial.request_validation import VERSION
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.settings import ReplayBase64, ReplayHash, TrialSettings
from gateway.fiscal_trial.state import RecordChain, TrialRecord
from gateway.fiscal_trial.wire import NotCanonical, TrialRequest, TrialResponse, canonical_json

# The worked example of the published rules: a buffer of three records in canonical form, and its hashes by reading.
SYSTEM: Final = "019b3a00-0000-7000-8000-000000000001"
ANCHOR: Final = "019b3a10-0000-7000-8000-00000000000a"
SIGNATURE: Final = "kFmmvuE3ka-JomjkopFv7zFUlcviqfpx5wY4-O_7lgnCSdjQNmnjxEtjVwtYhLVG"
SENT: Final = (
    (
        '{"operation":{"content":{"operation":{"type":"TRANSACTION"},'
        '"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"},'
        '"record":{"id":"019b3a10-0000-7000-8000-00000000000a"},"recorded_at":"2026-07-04T21:10:05+02:00",'
        '"seed":"kFmmvuE3ka-JomjkopFv7zFUlcviqfpx5wY4-O_7lgnCSdjQNmnjxEtjVwtYhLVG","type":"REPLAY"},'
        '"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"}'
    ),
    (
        '{"operation":{"content":{"operation":{"breakdown":[{"amount":"2.17","code":"STANDARD","exclusive":"10.83",'
        '"inclusive":"13.00","percentage":"20","type":"VAT_RATE"}],"document":{"number":"B07-000412"},'
        '"entries":[{"data":{"text":"Bière 50 cl","type":"ITEM","unit":{"price":{"exclusive":"5.42",'
        '"inclusive":"6.50"},"quantity":"2"},"value":{"base":"10.83"},"vat":{"amount":"2.17","code":"STANDARD",'
        '"exclusive":"10.83","inclusive":"13.00","percentage":"20","type":"VAT_RATE"}},"details":{"concept":"GOOD",'
        '"number":"1","purpose":"STANDARD"},"type":"SALE"}],"payments":[{"details":{"amount":"13.00",'
        '"currency":"EUR"},"name":"Cashless","type":"OTHER"}],"totals":{"vat":{"amount":"2.17","exclusive":"10.83",'
        '"inclusive":"13.00"}},"type":"RECEIPT"},"record":{"id":"019b3a10-0000-7000-8000-00000000000a",'
        '"offset":"0"},"type":"TRANSACTION"},"record":{"id":"019b3a10-0000-7000-8000-00000000000a"},'
        '"recorded_at":"2026-07-04T21:10:21+02:00","seed":"S6tdQnFn+4P32Qjsv/B0MUXDYmMtfde0NYBWVtwhnlM=",'
        '"type":"REPLAY"},"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"}'
    ),
    (
        '{"operation":{"content":{"operation":{"type":"TRANSACTION"},'
        '"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"},'
        '"record":{"id":"019b3a10-0000-7000-8000-00000000000a"},"recorded_at":"2026-07-04T21:11:02+02:00",'
        '"seed":"YBL1J3z+skJ5/P4dk/zad2udxIze1jeG+48YBWetqDg=","type":"REPLAY"},'
        '"system":{"id":"019b3a00-0000-7000-8000-000000000001"},"type":"INTENTION"}'
    ),
)
HASHES: Final = {
    "whole_content": (
        "S6tdQnFn+4P32Qjsv/B0MUXDYmMtfde0NYBWVtwhnlM=",
        "YBL1J3z+skJ5/P4dk/zad2udxIze1jeG+48YBWetqDg=",
        "OINTd6e9ZtFp1ESG6WbKayA4pvMDygrv9e67+HAExE8=",
    ),
    "operation": (
        "JgS54r6zQSkk2v9JwG9CWkiLK65oBX1N+I9iaMczmqY=",
        "GaZUaeM5edSauC9PvPKurEHvUEBJbvFRj5g6YIswJvc=",
        "jkowCGcTqPWtBvrIEw+9rrmaCATgm458tV8AjgGuRKc=",
    ),
    "seed_then_record": (
        "SLCiZ2+Af7lwFX9BPJl6jnoRh54wsFE08fhVif0EqGI=",
        "ydfcKYBJLsbKei6LDUyKUoOsGUd4dTBiDlt1G+3QSeI=",
        "Yw8pY9QUMIkG2sh5ATiwt8dbKsOxldOugn/MqYB07wM=",
    ),
    "record_then_seed": (
        "RKBSpWkT1TGHNhoJXEmL+k0+u3EBYTWE1Pbx3HdwweQ=",
        "nmSFccjo1Y3fjaf60Y1DNFZwFORKSmPoe5RDBOBDO3M=",
        "Z8jqa7JP4FLx2NXDS7O62ZFGSvSxzYDjaZ3nNwO1HgU=",
    ),
    "record_alone": (
        "jthJeEQtbeUTuwU0I+MItjzeQR6Im2jLcY5el5SfeSM=",
        "7NQKFVPn4zGqPgoVUmNt/3J9g+W63BQbJ7eXtYS91Zg=",
        "jthJeEQtbeUTuwU0I+MItjzeQR6Im2jLcY5el5SfeSM=",
    ),
    "body_without_metadata": (
        "/zQ8VZPQyLrpSNaa4i9HvAtoyiuDOwpQZEqENv3aWJM=",
        "XQQMG9cAMWmntVLBbJOCdyuEje3VamshEHwcR0OS6tc=",
        "Wr053hc7ZgW3KBhyMuzp4xCD6wmsW8Nq9Hr29IwSHI4=",
    ),
}

NOON: Final = datetime(2026, 7, 4, 19, 12, tzinfo=UTC)
"""Ten past nine in the evening at the bar of the example, a minute after its last record."""
RECEIPT: Final = json.loads(SENT[1])["operation"]["content"]["operation"]
OFFLINE: Final = ("2026-07-04T21:10:05+02:00", "2026-07-04T21:10:21+02:00", "2026-07-04T21:11:02+02:00")
Json = dict[str, Any]


class Office:
    """A client without validation, so that tests can send invalid requests."""

    def __init__(self, **settings: str) -> None:
        self.now = NOON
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
        given, self.state = handle_request(self.state, request, TrialContext(self.now, is_running))
        return given

    def ok(self, method: str, path: str, content: Any = None, **headers: str | None) -> Json:
        given = self.send(method, path, content, **headers)
        assert given.status == 200, given.body
        found: Json = given.body["content"]
        return found

    def begin_sale(self) -> str:
        id_: str = self.ok("POST", "/records", self.intention())["id"]
        return id_

    def intention(self, operation: Json | None = None) -> Json:
        return {"type": "INTENTION", "system": {"id": self.system}, "operation": operation or {"type": "TRANSACTION"}}

    def sell(self, number: str) -> Json:
        return self.ok("POST", "/records", transaction(self.begin_sale(), numbered(number)))


def transaction(intention: str, operation: Json, **offset: Any) -> Json:
    return {"type": "TRANSACTION", "record": {"id": intention, **offset}, "operation": operation}


def numbered(number: str) -> Json:
    return {**RECEIPT, "document": {"number": number}}


def changed(path: str, value: Any) -> Json:
    """The receipt of the example with one field changed: `payments.0.type`. None takes the field away."""
    receipt = deepcopy(RECEIPT)
    *way, last = path.split(".")
    place = receipt
    for step in way:
        place = place[int(step) if isinstance(place, list) else step]
    if value is None:
        del place[last]
    else:
        place[int(last) if isinstance(place, list) else last] = value
    return receipt


def says(given: TrialResponse, status: int, words: str) -> bool:
    """True if the response is a well-formed error with this status and message fragment."""
    content = given.body["content"]
    assert (given.status, content["status"]) == (status, status), content
    assert content["code"].startswith("E_") and content["error"]
    assert words in content["message"], content["message"]
    return True


# --- The worked example -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("reading", ReplayHash)
def test_every_hash_variant_matches_the_example(reading: ReplayHash) -> None:
    seed, made = SIGNATURE, []
    for text in SENT:
        content = json.loads(text)
        content["operation"]["seed"] = seed
        seed = replay_hash(content, reading, ReplayBase64.STANDARD)
        made.append(seed)
    assert tuple(made) == HASHES[reading]


def test_canonical_form_is_that_of_the_example() -> None:
    assert [canonical_json(json.loads(text)).decode() for text in SENT] == list(SENT)
    assert canonical_json({"€": "\u001f\n", "\U0001f600": True, "\ufb33": None}).decode() == (
        '{"€":"\\u001f\\n","\U0001f600":true,"\ufb33":null}'
    )
    with pytest.raises(NotCanonical):
        canonical_json({"amount": 13.0})
    with pytest.raises(NotCanonical):
        canonical_json("\ud800")


def office_of_the_example(**settings: str) -> Office:
    """Return a client with the worked example's system and anchor record."""
    office = Office(**settings)
    system = replace(office.state.resources[office.system], id=SYSTEM)
    event = {"type": "INTENTION", "system": {"id": SYSTEM}, "operation": {"type": "EVENT"}}
    anchor = TrialRecord(ANCHOR, event, {}, NOON, "", SIGNATURE, 1)
    book = RecordChain({ANCHOR: anchor}, ANCHOR, (ANCHOR,))
    office.state = replace(
        office.state, resources={**office.state.resources, SYSTEM: system}, chains={**office.state.chains, SYSTEM: book}
    )
    return office


def test_example_is_replayed_and_its_last_sale_is_closed_online() -> None:
    office = office_of_the_example()
    for index, text in enumerate(SENT):
        hash_ = HASHES["whole_content"][index]
        last = office.ok("POST", "/records", json.loads(text), x_replay_hash=hash_, x_replay_remaining=str(2 - index))
    assert (last["state"], last["mode"]) == ("ACCEPTED", "PROCESSING")
    office.ok("POST", "/records", transaction(last["id"], numbered("B07-000413")))
    assert office.ok("GET", f"/records/{last['id']}")["state"] == "COMPLETED"


# --- Form, tokens and keys ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("header", "value", "words"),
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
def test_headers_are_validated_before_authentication(header: str, value: str | None, words: str) -> None:
    office = Office()
    assert says(office.send("POST", "/records", office.intention(), authorization=None, **{header: value}), 400, words)


@pytest.mark.parametrize(
    ("method", "path", "status", "words"),
    [
        ("GET", "/receipts", 404, "unknown path"),
        ("GET", "/api/v1/records", 404, "unknown path"),
        ("PUT", "/systems", 405, "GET and POST"),
        ("DELETE", "/systems/1", 405, "GET and PATCH"),
        ("GET", "/tokens", 405, "POST"),
        ("PATCH", "/records/1", 405, "GET"),
        ("GET", "/files/1.zip", 404, "archives"),
        ("GET", "/records/1", 404, "no record 1"),
        ("GET", "/systems/1", 404, "no 1 among"),
    ],
)
def test_unknown_path_or_method_is_rejected(method: str, path: str, status: int, words: str) -> None:
    assert says(Office().send(method, path, {}), status, words)


@pytest.mark.parametrize(
    "body", [b"", b"[]", b"\xff", b'{"content": NaN}', b'{"a": 1, "a": 2}', b"[" * 100_000, b"{}", b'{"content": {}}']
)
def test_malformed_body_is_rejected(body: bytes) -> None:
    headers = {"x-api-version": VERSION, "x-idempotency-key": Office().new_key()}
    given, _ = handle_request(Office().state, TrialRequest("POST", "/records", headers, body), TrialContext(NOON))
    assert given.status == 400


def test_token_lives_for_24_hours() -> None:
    office = Office()
    office.now += timedelta(hours=24, seconds=-1)
    office.ok("GET", f"/systems/{office.system}")
    office.now += timedelta(seconds=1)
    assert says(office.send("GET", "/records"), 401, "expired")
    assert says(office.send("POST", "/records", office.intention()), 401, "expired")
    office.sign_in(office.key)
    office.ok("GET", f"/systems/{office.system}")
    assert says(office.send("GET", "/records", authorization="Bearer x"), 401, "not issued here")
    assert says(office.send("GET", "/records", authorization=None), 401, "must be a Bearer token")
    assert says(office.send("POST", "/tokens", {"type": "API_KEY", "key": "a", "secret": "b"}), 401, "API key")


def test_expired_token_does_not_consume_the_idempotency_key() -> None:
    office, key = Office(), "5a8b1c00-0000-3000-8000-ffffffffffff"
    office.now += timedelta(hours=25)
    assert office.send("POST", "/records", office.intention(), x_idempotency_key=key).status == 401
    office.sign_in(office.key)
    office.ok("POST", "/records", office.intention(), x_idempotency_key=key)


def test_too_many_tokens_in_a_minute() -> None:
    office = Office(tokens_per_minute="2")
    office.now += timedelta(seconds=20)
    office.sign_in(office.key)
    content = {"type": "API_KEY", "key": office.key.key, "secret": office.key.secret}
    refused = office.send("POST", "/tokens", content)
    assert says(refused, 429, "reuse the current token") and refused.headers == {"retry-after": "40"}
    office.now += timedelta(seconds=40)
    office.sign_in(office.key)


def test_repeat_under_the_same_key_is_the_same_record_for_24_hours() -> None:
    office, key = Office(), "5a8b1c00-0000-4000-8000-ffffffffffff"
    first = office.send("POST", "/records", office.intention(), x_idempotency_key=key)
    assert says(
        office.send("POST", "/records", office.intention(), x_idempotency_key=key, is_running=True), 409, "in progress"
    )
    again = office.send("POST", "/records", office.intention(), x_idempotency_key=key)
    assert again == replace(first, headers={"x-idempotency-replayed": "true"})
    other = office.intention({"type": "TRANSACTION", "training": True})
    assert says(office.send("POST", "/records", other, x_idempotency_key=key), 422, "different body")
    office.now += timedelta(hours=24, seconds=1)
    office.sign_in(office.key)
    late = office.send("POST", "/records", office.intention(), x_idempotency_key=key)
    assert late.status == 200 and late.body["content"]["id"] != first.body["content"]["id"]
    assert len(report(office.state)[0]["records"]) == 2


def test_corrected_body_needs_a_new_key() -> None:
    office, key = Office(), "5a8b1c00-0000-4000-8000-ffffffffffff"
    sale = office.begin_sale()
    assert office.send("POST", "/records", transaction(sale, numbered("b07")), x_idempotency_key=key).status == 400
    corrected = transaction(sale, numbered("B07"))
    assert says(office.send("POST", "/records", corrected, x_idempotency_key=key), 422, "different body")
    office.ok("POST", "/records", corrected)


# --- Setting up ---------------------------------------------------------------------------------------------------


def test_venue_is_set_up_in_one_order_only() -> None:
    office = Office()
    place = {"type": "BRANCH", "name": "Main stage", "label": "12345678900011"}
    assert says(office.send("POST", "/organizations", {"type": "UNIT"}), 405, "needs the GROUP's token")
    office.sign_in(office.group)
    assert says(office.send("POST", "/locations", place), 405, "needs a unit's token")
    assert says(office.send("POST", "/records", office.intention()), 405, "needs a unit's token")
    unit = office.ok("POST", "/organizations", {"type": "UNIT"})["id"]
    assert says(office.send("POST", "/subjects", {"name": "bar-7"}), 400, "X-Scope-Identifier is missing")
    assert says(office.send("POST", "/subjects", {"name": "Bar 7"}, x_scope_identifier=unit), 400, "lower case")
    subject = office.ok("POST", "/subjects", {"name": "bar-7"}, x_scope_identifier=unit)
    assert "credentials" not in office.ok("GET", f"/subjects/{subject['id']}")
    office.sign_in(TrialKey(**subject["credentials"]))
    assert says(office.send("POST", "/locations", place), 422, "create one of /taxpayers first")
    assert office.send("GET", "/locations").body == {"results": []}, "another unit's are not shown"


def test_commissioning_is_ordered_and_decommissioning_is_permanent() -> None:
    office = Office()
    state = office.state
    as_new = {id_: replace(one, state="ACQUIRED") for id_, one in state.resources.items() if one.collection != "files"}
    office.state = replace(state, resources=as_new)
    path = {one.collection: f"/{one.collection}/{one.id}" for one in as_new.values()}
    commissioned, decommissioned = {"state": "COMMISSIONED"}, {"state": "DECOMMISSIONED"}
    assert says(office.send("POST", "/records", office.intention()), 422, "is ACQUIRED")
    assert says(office.send("PATCH", path["systems"], commissioned), 422, "/locations first")
    assert says(office.send("PATCH", path["locations"], commissioned), 422, "/taxpayers first")
    for collection in ("taxpayers", "locations", "systems"):
        assert office.ok("GET", path[collection])["mode"] == "INACTIVE"
        assert office.ok("PATCH", path[collection], commissioned)["mode"] == "OPERATIVE"
    office.begin_sale()
    office.ok("PATCH", path["systems"], decommissioned)
    assert says(office.send("PATCH", path["systems"], commissioned), 422, "decommissioning is permanent")
    assert says(office.send("POST", "/records", office.intention()), 422, "is DECOMMISSIONED")


def test_taxpayer_needs_a_siren_and_a_day() -> None:
    office = Office()
    french = {"type": "FR", "tax_id_number": "123", "fiscal_year_date": "02-30", "credentials": {"type": "LNE"}}
    taxpayer = {"type": "COMPANY", "name": {"legal": "a", "trade": "b"}, "fiscalization": french}
    assert says(office.send("POST", "/taxpayers", taxpayer), 400, "tax_id_number must be a SIREN")
    french["tax_id_number"] = "123456789"
    assert says(office.send("POST", "/taxpayers", taxpayer), 400, "fiscal_year_date must be a day as MM-DD")


# --- Records ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("path", "value", "words"),
    [
        ("document.offline", True, "document.offline is not defined"),
        ("document.number", "B07-a", "capital letters"),
        ("document.number", "B" * 21, "1 to 20"),
        ("document.issued_at", "2026-07-04T19:10:05Z", "25 characters"),
        ("document.issued_at", "2026-02-30T19:10:05+01:00", "25 characters"),
        ("entries", [], "array of 1 to 1000, and is 0"),
        ("entries.0.type", "GIFT", "one of SALE, RETURN, VOUCHER"),
        ("entries.0.data.text", "x" * 257, "1 to 256 characters"),
        ("entries.0.data.unit.price", "6.50", "unit.price must be an object"),
        ("entries.0.data.value.base", 10.83, "decimal number"),
        ("entries.0.data.vat.exclusive", None, "vat.exclusive is missing"),
        ("entries.0.data.vat.fiscal_location", "PARIS", "CORSICA"),
        ("entries.0.details.concept", None, "details.concept is missing"),
        ("breakdown", [RECEIPT["breakdown"][0]] * 2, "one part for each VAT code"),
        ("breakdown.0.percentage", "20.005", "percentage"),
        ("totals.vat.inclusive", "13,00", "decimal number"),
        ("payments", [], "array of 1 to 10"),
        ("payments.0.details.currency", "CHF", "one of EUR"),
        ("payments.0.name", None, "name is missing"),
        ("payments.0", {"type": "CARD", "details": {"amount": "1", "currency": "EUR"}, "kind": "DEBIT"}, "number"),
    ],
)
def test_receipt_with_a_wrong_field_is_refused_by_its_name(path: str, value: Any, words: str) -> None:
    office = Office()
    assert says(office.send("POST", "/records", transaction(office.begin_sale(), changed(path, value))), 400, words)


@pytest.mark.parametrize(
    ("path", "value", "words"),
    [
        ("breakdown.0.code", "REDUCED_11", "not among the vat_rates"),
        ("breakdown.0.percentage", "10", "STANDARD is 20.00 %"),
        ("breakdown.0", {"type": "VAT_EXEMPTION", "code": "DEPOSIT"}, "not among the vat_exemptions"),
    ],
)
def test_rates_are_those_of_the_system(path: str, value: Any, words: str) -> None:
    office = Office()
    assert says(office.send("POST", "/records", transaction(office.begin_sale(), changed(path, value))), 422, words)


@pytest.mark.parametrize(
    ("path", "value", "words"),
    [
        ("breakdown.0.amount", "2.16", "do not add up to 13.00"),
        ("payments.0.details.amount", "12.99", "payments"),
        ("totals.vat", {"exclusive": "10.82", "amount": "2.18", "inclusive": "13.00"}, "breakdown, exclusive"),
        ("entries", RECEIPT["entries"] * 2, "lines of STANDARD"),
    ],
)
def test_sums_are_checked_only_if_a_setting_says_so(path: str, value: Any, words: str) -> None:
    wrong = changed(path, value)
    lenient, strict = Office(), Office(sums="checked")
    lenient.ok("POST", "/records", transaction(lenient.begin_sale(), wrong))
    assert says(strict.send("POST", "/records", transaction(strict.begin_sale(), wrong)), 422, words)
    strict.sell("B07-1")


@pytest.mark.parametrize("customer", [{"age": 30}, {"name": "\ud800"}, json.loads('{"a":' * 700 + "{}" + "}" * 700)])
def test_non_canonical_record_is_rejected(customer: Json) -> None:
    office = Office()
    given = office.send("POST", "/records", transaction(office.begin_sale(), {**RECEIPT, "customer": customer}))
    assert given.status == 400


def test_each_intention_is_closed_once() -> None:
    office = Office()
    assert says(office.send("POST", "/records", transaction(ANCHOR, RECEIPT)), 404, "INTENTION must precede")
    sale = office.begin_sale()
    sold = office.ok("POST", "/records", transaction(sale, RECEIPT))
    assert (sold["state"], sold["mode"], sold["record"]) == ("COMPLETED", "FINISHED", {"id": sale})
    assert office.ok("GET", f"/records/{sale}")["used_in"] == {"id": sold["id"]}
    assert says(office.send("POST", "/records", transaction(sale, RECEIPT)), 422, "already closed")
    assert says(office.send("POST", "/records", transaction(sold["id"], RECEIPT)), 422, "an earlier INTENTION")
    by_offset = transaction(office.begin_sale(), RECEIPT, offset="0")
    assert says(office.send("POST", "/records", by_offset), 422, "only allowed in replayed records")


def test_receipt_can_be_duplicated_and_cancelled_once() -> None:
    office = Office()
    sold = {"id": office.sell("B07-1")["id"]}
    copy = office.intention({"type": "DUPLICATE", "record": sold, "number": "1", "reason": "guest asked"})
    assert office.ok("POST", "/records", copy)["mode"] == "FINISHED"
    cancellation = {"type": "CANCELLATION", "record": sold, "reason": "wrong drink"}
    office.ok("POST", "/records", transaction(office.begin_sale(), cancellation))
    again = transaction(office.begin_sale(), cancellation)
    assert says(office.send("POST", "/records", again), 422, "was cancelled")


def test_record_may_finish_later() -> None:
    office = Office(finishes="when_read")
    sold = office.sell("B07-1")
    assert (sold["state"], sold["mode"]) == ("ACCEPTED", "PROCESSING")
    read = office.ok("GET", f"/records/{sold['id']}")
    assert (read["state"], read["mode"]) == ("COMPLETED", "FINISHED")


def test_record_is_found_by_its_document_number() -> None:
    office = Office()
    for number in ("B07-1", "B07-2", "B07-3"):
        office.now += timedelta(seconds=1)
        office.sell(number)

    def found(query: str = "") -> tuple[list[str], str]:
        body = office.send("GET", f"/records{query}").body
        operations = [one["content"]["operation"] for one in body["results"]]
        numbers = [one["document"]["number"] for one in operations if "document" in one]
        return numbers, body["pagination"].get("token", "")

    assert found() == (["B07-3", "B07-2", "B07-1"], "")
    assert found("?limit=4") == (["B07-3", "B07-2"], "4")
    assert found("?limit=4&token=4") == (["B07-1"], "")
    assert says(office.send("GET", "/records?limit=all"), 400, "limit must be a number")


def test_journal_names_duplicates_gaps_and_a_broken_chain() -> None:
    office = Office()
    for number in ("B07-0008", "B07-0008", "B07-0011"):
        office.sell(number)
    office.begin_sale()
    (system,) = report(office.state)
    assert system["is_unbroken"] and "every chain is unbroken" in format_report(office.state)
    assert [system[name] for name in ("sales", "duplicates", "gaps", "open_intentions")] == [3, 1, 2, 1]
    assert (system["duplicate_numbers"], system["gaps_after"]) == (["B07-0008"], ["B07-0008"])
    book = office.state.chains[office.system]
    second = list(book.records.values())[1]
    forged = replace(second, content={**second.content, "operation": numbered("B07-0009")})
    broken = replace(book, records={**book.records, second.id: forged})
    office.state = replace(office.state, chains={office.system: broken})
    assert not report(office.state)[0]["is_unbroken"] and "A CHAIN IS BROKEN" in format_report(office.state)


# --- Replay -------------------------------------------------------------------------------------------------------


class Outage:
    """Builds a valid replay, anchored to one online event."""

    def __init__(self, office: Office) -> None:
        self.office = office
        self.seed, self.anchor = "", ""
        self.hang_on_to(office.ok("POST", "/records", event(office)))

    def hang_on_to(self, online: Json) -> None:
        self.anchor, self.seed = online["id"], online["journal"]["signature"]

    def replay(self, content: Json, remaining: int, *, hash_: str | None = None, **operation: Any) -> TrialResponse:
        operation = {
            "type": "REPLAY",
            "recorded_at": OFFLINE[0],
            "record": {"id": self.anchor},
            "seed": self.seed,
            "content": content,
            **operation,
        }
        whole = self.office.intention(operation)
        settings = self.office.state.settings
        made = hash_ or replay_hash(whole, settings.replay_hash, settings.replay_base64)
        given = self.office.send("POST", "/records", whole, x_replay_hash=made, x_replay_remaining=str(remaining))
        if given.status == 200:
            self.seed = made
        return given

    def sale(self, remaining: int, index: int = 0) -> Json:
        """An intention and its receipt; `remaining` is what is left after both."""
        assert self.replay(self.office.intention(), remaining + 1).status == 200
        receipt = transaction(self.anchor, numbered(f"B07-{index}"), offset=str(index))
        given = self.replay(receipt, remaining)
        assert given.status == 200, given.body
        found: Json = given.body["content"]
        return found


def event(office: Office) -> Json:
    return office.intention({"type": "EVENT", "code": "NETWORK", "description": "the network is back"})


@pytest.mark.parametrize(
    ("operation", "words"),
    [
        ({"seed": SIGNATURE}, "the seed of record 2 of this outage must be the hash of the previous record"),
        ({"hash_": HASHES["operation"][0]}, "X-Replay-Hash is not the hash"),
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
def test_replay_that_breaks_a_rule_is_refused_by_its_name(operation: Json, words: str) -> None:
    outage = Outage(Office())
    outage.sale(2)
    sent = {"content": outage.office.intention(), "remaining": 1, **operation}
    refused = outage.replay(**sent)
    assert refused.status == (404 if words == "has no record" else 422)
    assert words in refused.body["content"]["message"]
    assert outage.replay(outage.office.intention(), 1).status == 200, "and nothing was changed"


def test_outage_begins_with_a_record_made_online() -> None:
    office = Office()
    outage = Outage(office)
    assert says(outage.replay(office.intention(), 1, seed=HASHES["operation"][0]), 422, "journal signature of the last")
    office.begin_sale()
    assert says(outage.replay(office.intention(), 1), 422, "must be the last record made online")
    office.state = replace(office.state, settings=TrialSettings().with_value("first_anchor", "or_before"))
    assert outage.replay(office.intention(), 1).status == 200
    assert says(office.send("POST", "/records", event(office)), 422, "1 records of the outage are still to be replayed")


def test_replay_needs_both_headers_texts_as_offsets_and_no_replay_inside() -> None:
    office = Office()
    outage = Outage(office)
    replay = {"type": "REPLAY", "recorded_at": OFFLINE[0], "record": {"id": ANCHOR}, "seed": SIGNATURE}
    inner = office.intention()
    whole = office.intention({**replay, "content": inner})
    assert says(office.send("POST", "/records", whole, x_replay_remaining="0"), 400, "X-Replay-Hash is missing")
    assert says(office.send("POST", "/records", whole, x_replay_hash="aa=="), 400, "X-Replay-Remaining is missing")
    by_number = transaction(ANCHOR, RECEIPT, offset=0)
    assert says(outage.replay(by_number, 0, hash_="aa=="), 400, "offset must be a string")
    assert says(outage.replay(whole, 0), 400, "must be one of TRANSACTION, EVENT, DUPLICATE, EXPORT")


def test_interrupted_replay_keeps_its_offsets_and_seeds() -> None:
    outage = Outage(Office())
    outage.sale(1)
    outage.sale(3, index=2)  # Sales that were made meanwhile joined the end.
    outage.sale(1, index=4)
    (system,) = report(outage.office.state)
    assert (system["sales"], system["still_to_replay"], system["is_unbroken"]) == (3, 1, True)
    exact = Outage(Office(remaining="exact"))
    exact.sale(1)
    assert says(exact.replay(exact.office.intention(), 1), 422, "counts the records after")


def test_old_anchor_stays_valid_for_one_online_record() -> None:
    office = Office()
    outage = Outage(office)
    outage.sale(0)
    office.ok("POST", "/records", event(office))
    outage.sale(0, index=2)
    office.ok("POST", "/records", event(office))
    last = office.ok("POST", "/records", event(office))
    assert says(outage.replay(office.intention(), 0), 422, "this outage is over")
    outage.hang_on_to(last)
    outage.sale(0)
    strict = Outage(Office(old_anchor="refused"))
    strict.sale(0)
    assert says(strict.replay(strict.office.intention(), 0), 422, "this outage is over")


def test_undocumented_behaviour_is_configurable() -> None:
    office = Office(replay_record="resolved", replay_base64="url", replay_hash="record_alone")
    outage = Outage(office)
    began = outage.replay(office.intention(), 1).body["content"]["id"]
    wrong = transaction(outage.anchor, RECEIPT, offset="0")
    assert says(outage.replay(wrong, 0), 422, "the id of the replayed record")
    assert outage.replay(transaction(began, RECEIPT, offset="0"), 0).status == 200
    for place in ("record", "replayed_by"):
        office.state = replace(office.state, settings=office.state.settings.with_value("resolved_id", place))
        content = outage.replay(office.intention(), 0).body["content"]
        assert says(office.send("POST", "/records", transaction(content["id"], RECEIPT)), 404, "unknown record")
        office.ok("GET", f"/records/{content['id']}")
        office.ok("POST", "/records", transaction(content[place]["id"], RECEIPT))
    with pytest.raises(ValueError, match="one of anchor, resolved"):
        TrialSettings().with_value("replay_record", "both")
    with pytest.raises(ValueError, match="unknown setting"):
        TrialSettings().with_value("colour", "red")
    with pytest.raises(ValueError, match="whole number"):
        TrialSettings().with_value("tokens_per_minute", "many")


# --- What is typed ------------------------------------------------------------------------------------------------


def test_fault_commands_are_parsed() -> None:
    assert parse_fault("always refuse 422") == ApiFault(ApiFaultKind.REFUSE, 422, is_persistent=True)
    assert parse_fault("drop 0") == ApiFault(ApiFaultKind.DROP, 0)
    assert parse_fault("down") == ApiFault(ApiFaultKind.DOWN, 1)
    assert [parse_fault(line) for line in ("refuse", "refuse 200", "stall 3", "fall", "busy x", "")] == [None] * 6


def test_clock_is_moved_by_a_step_or_to_a_time() -> None:
    hour = timedelta(hours=1)
    assert parse_clock_offset("+23h", NOON, hour) == 24 * hour
    assert parse_clock_offset("-30m", NOON, hour) == hour / 2
    assert parse_clock_offset("2026-07-04T21:12:00+02:00", NOON, hour) == timedelta()
    assert parse_clock_offset("now", NOON, hour) == timedelta()
    for typed in ("", "soon", "2026-07-04T21:12:00", "+9999999d"):
        with pytest.raises(ValueError, match="clock takes"):
            parse_clock_offset(typed, NOON, hour)


def test_two_servers_give_different_secrets() -> None:
    keys: set[Mapping[str, str] | str] = {create_state(bytes([nonce] * 32), NOON)[1].secret for nonce in (1, 2)}
    assert len(keys) == 2
