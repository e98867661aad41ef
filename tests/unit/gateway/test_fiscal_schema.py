"""The field constraints of SIGN FR requests, and the messages that report their violations."""

import json
from importlib.resources import files

import pytest

from gateway.fiscal_schema import first_violation
from tests.support.fiscal.sample_records import CREATORS, RECEIPT, REPLAYED_RECEIPT, SENT, with_field

SCHEMA_TEXT = files("gateway.fiscal_schema").joinpath("requests.json").read_text(encoding="utf-8")
LINK = REPLAYED_RECEIPT["system"]
PAID = {"details": {"amount": "1"}}


def test_worked_example_is_valid_and_is_not_modified():
    for text in SENT:
        body = {"content": json.loads(text), "metadata": {"entry": "1"}}
        assert first_violation("record_request", body) is None
        assert body["content"] == json.loads(text)


@pytest.mark.parametrize(
    ("definition", "value"),
    [
        ("siren", "123456789"),
        ("siret", "12345678900011"),
        ("fiscal_year_start", "01-01"),
        ("lne_certificate_code", "12345-1"),
        ("infocert_certificate_code", "B12"),
        ("card_number", "****1234"),
        ("decimal", "-13.50"),
        ("ordinal", "1"),
        ("timestamp", "2028-02-29T21:10:05+01:00"),
        ("id", LINK["id"]),
        ("page_limit", "100"),
    ],
)
def test_format_rejects_a_trailing_newline_non_ascii_digits_and_numbers(definition, value):
    assert first_violation(definition, value) is None
    for invalid in (value + "\n", value.replace("1", "\N{ARABIC-INDIC DIGIT ONE}"), 1, ""):
        assert first_violation(definition, invalid, "field").startswith("field must be ")


def test_no_pattern_uses_a_unicode_character_class():
    patterns = [line for line in SCHEMA_TEXT.splitlines() if '"pattern"' in line]
    assert patterns and not [line for line in patterns if any(f"\\{name}" in line for name in "dws")]


@pytest.mark.parametrize(
    ("path", "value", "message"),
    [
        ("document.offline", True, "document.offline is not an allowed field"),
        ("document.number", "B07-a", "document.number must be 1 to 20 digits, capital letters"),
        ("document.number", "B" * 21, "document.number must be 1 to 20"),
        ("document.issued_at", "2026-07-04T19:10:05Z", "document.issued_at must be a time of 25 characters"),
        ("document.issued_at", "2026-02-30T19:10:05+01:00", "document.issued_at must be a time of 25 characters"),
        ("entries", [], "entries must have 1 to 1000 items, but has 0"),
        ("entries.0.type", "GIFT", "entries[0].type must be one of SALE, RETURN, VOUCHER, but is 'GIFT'"),
        ("entries.0.data.type", None, "entries[0].data.type is missing"),
        ("entries.0.data.type", ["ITEM"], "entries[0].data.type must be one of ITEM, GROUP, but is an array"),
        ("entries.0.data.text", "x" * 257, "entries[0].data.text must have 1 to 256 characters, but has 257"),
        ("entries.0.data.unit.price", "6.50", "entries[0].data.unit.price must be an object"),
        ("entries.0.data.value.base", 10.83, "entries[0].data.value.base must be a string with a decimal number"),
        ("entries.0.data.vat.exclusive", None, "entries[0].data.vat.exclusive is missing"),
        (
            "entries.0.data.vat.fiscal_location",
            {"country": "FR", "region": "PARIS"},
            "entries[0].data.vat.fiscal_location.region must be one of CORSICA",
        ),
        ("entries.0.details.concept", None, "entries[0].details.concept is missing"),
        ("breakdown.0", {"type": "VAT_EXEMPTION", "code": "NOT_SUBJECT"}, "breakdown[0].exclusive is missing"),
        ("breakdown.0.code", "REDUCED_12", "breakdown[0].code must be STANDARD or REDUCED_1 to REDUCED_11"),
        ("breakdown.0.percentage", "20.005", "breakdown[0].percentage must be a string with a percentage"),
        ("totals.vat.inclusive", "13,00", "totals.vat.inclusive must be a string with a decimal number"),
        ("payments", [], "payments must have 1 to 10 items"),
        ("payments.0", "CASH", "payments[0] must be an object, but is 'CASH'"),
        ("payments.0.details.currency", "CHF", "payments[0].details.currency must be EUR"),
        ("payments.0", {"type": "CARD", **PAID, "kind": "DEBIT"}, "payments[0].number is missing"),
        (
            "payments.0",
            {"type": "VOUCHER", **PAID, "number": "WRISTBAND", "kind": "MULTIPLE"},
            "payments[0].number must be 4 to 19 digits and asterisks",
        ),
        ("details", {"creators": CREATORS, "training": "yes"}, "details.training must be true or false"),
        (
            "details",
            {"creators": CREATORS, "properties": {"{note}": "x" * 65}},
            "details.properties.{note} must have 0 to 64 characters",
        ),
    ],
)
def test_violation_inside_nested_unions_names_the_field_and_the_rule(path, value, message):
    record = with_field(REPLAYED_RECEIPT, f"operation.content.operation.{path}", value)
    assert first_violation("record", record).startswith(f"record.operation.content.operation.{message}")


@pytest.mark.parametrize(
    ("definition", "value", "message"),
    [
        ("intention_operation", {"type": "TRANSACTION", "training": True}, ".training is not an allowed field"),
        ("event", {"type": "EVENT", "code": "1", "description": "a", "details": {}}, ".details.creators is missing"),
        (
            "correction",
            {"type": "CORRECTION", "record": LINK, "reason": "a", "data": with_field(RECEIPT, "type", None)},
            ".data.type is missing",
        ),
        ("cancellation", {"type": "CANCELLATION", "record": LINK}, ".reason is missing"),
        ("taxpayer", {"type": "COMPANY", "name": {"legal": "a", "trade": "b"}}, ".address is missing"),
        ("location", {"type": "BRANCH", "name": "Bar"}, ".taxpayer is missing"),
        ("location_name", "x" * 33, " must have 1 to 32 characters, but has 33"),
        ("country", "UK", " must be an ISO 3166-1 country code like FR, but is 'UK'"),
        ("credentials", {"type": "LNE"}, ".properties is missing"),
        ("credentials", {"type": "SELF_ATTESTATION", "properties": {}}, ".properties is not an allowed field"),
        ("metadata", {"k" * 41: ""}, " must be keyed by names of at most 40 characters"),
        ("metadata", dict.fromkeys("abcdefghijklmnopqrstu", ""), " must have at most 20 fields, but has 21"),
        ("record_list_query", {"type": ["INTENTION::EVENT"] * 2}, ".type must not repeat an item"),
        ("token_request", {"content": [{"secret": "hidden"}]}, ".content must be an object, but is an array"),
    ],
)
def test_violation_is_described(definition, value, message):
    assert first_violation(definition, value) == definition + message


@pytest.mark.full
def test_every_definition_compiles_and_describes_a_wrong_type():
    for definition in json.loads(SCHEMA_TEXT)["definitions"]:
        assert first_violation(definition, 1).startswith(f"{definition} must be ")
