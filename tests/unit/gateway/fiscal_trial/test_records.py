"""Records in the mock fiscal API: references, VAT, rejections and response shapes."""

import json
from copy import replace
from datetime import timedelta

import pytest

from gateway.fiscal_trial.journal import report
from gateway.fiscal_trial.state import RecordRefusal
from tests.support.fiscal.sample_records import ANCHOR, RECEIPT, with_field
from tests.unit.gateway.fiscal_trial.client import (
    Client,
    assert_error,
    correction,
    numbered,
    transaction,
)


def with_vat(code, percentage, region=None):
    """Return the example receipt under another VAT code."""
    row = {**RECEIPT["breakdown"][0], "code": code, "percentage": percentage}
    line = {**row, "fiscal_location": {"country": "FR", "region": region}} if region else row
    return with_field(with_field(RECEIPT, "breakdown.0", row), "entries.0.data.vat", line)


@pytest.mark.parametrize(
    ("receipt", "status", "message"),
    [
        (with_field(RECEIPT, "document.offline", True), 400, "body.content.operation.document.offline is not"),
        (with_field(RECEIPT, "breakdown", RECEIPT["breakdown"] * 2), 422, "one row for each VAT code"),
        (with_field(RECEIPT, "entries", RECEIPT["entries"] * 2), 422, "details.number must differ"),
        (with_field(RECEIPT, "entries.0.data.vat", {"type": "VAT_EXEMPTION", "code": "CAUSE_9"}), 422, "exemptions"),
        (with_vat("STANDARD", "10"), 422, "STANDARD is 20.00 %"),
        (with_vat("REDUCED_4", "19.6"), 422, "not among the current vat_rates"),
        (with_vat("REDUCED_8", "10"), 422, "vat_rates for mainland France"),
        (with_vat("REDUCED_8", "10", "REUNION"), 422, "vat_rates for REUNION"),
    ],
)
def test_invalid_receipt_is_explained(client, receipt, status, message):
    assert_error(client.post(transaction(client.begin_sale(), receipt)), status, message)


def test_regional_rate_applies_in_its_region(client):
    client.ok("POST", "/records", transaction(client.begin_sale(), with_vat("REDUCED_8", "10", "CORSICA")))


def test_neither_the_first_nor_the_last_listed_vat_code_is_right(client):
    system = client.ok("GET", f"/systems/{client.system}")
    rows = [row for row in system["vat_rates"] if row["percentage"] == "2.10"]
    assert "region" in rows[0]["fiscal_location"] and "region" in rows[-1]["fiscal_location"]
    assert "NOT_SUBJECT" in [row["code"] for row in system["vat_exemptions"][1:-1]]


@pytest.mark.parametrize(
    ("path", "value", "message"),
    [
        ("breakdown.0.amount", "2.16", "do not add up to 13.00"),
        ("payments.0.details.amount", "12.99", "payments"),
        ("totals.vat", {"exclusive": "10.82", "amount": "2.18", "inclusive": "13.00"}, "breakdown, exclusive"),
        ("entries", [with_field(RECEIPT["entries"][0], "details.number", None)] * 2, "lines of STANDARD"),
    ],
)
def test_sums_are_checked_only_if_enabled(path, value, message):
    wrong = with_field(RECEIPT, path, value)
    lenient, strict = Client(), Client(sums="checked")
    lenient.ok("POST", "/records", transaction(lenient.begin_sale(), wrong))
    assert_error(strict.post(transaction(strict.begin_sale(), wrong)), 422, message)
    strict.sell("B07-1")


def test_each_intention_is_closed_once(client):
    assert_error(client.post(transaction(ANCHOR, RECEIPT)), 422, "INTENTION must precede")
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


def test_correction_refers_to_lines_of_a_receipt_and_can_be_copied(client):
    sold, sale = client.sell("B07-1")["id"], client.begin_sale()
    for number in (None, "2"):
        data = with_field(RECEIPT, "entries.0.details.number", number)
        assert_error(client.post(transaction(sale, correction(sold, data))), 422, "needs the details.number")
    assert_error(client.post(transaction(sale, correction(sold, with_vat("STANDARD", "10")))), 422, "20.00 %")
    corrected = client.ok("POST", "/records", transaction(sale, correction(sold, RECEIPT)))["id"]
    again = transaction(client.begin_sale(), correction(corrected, RECEIPT))
    assert_error(client.post(again), 422, "not to TRANSACTION::CORRECTION")
    copy = {"type": "DUPLICATE", "record": {"id": corrected}, "number": "1", "reason": "guest asked"}
    client.ok("POST", "/records", client.intention(copy))
    assert_error(client.post(client.intention({**copy, "record": {"id": sale}})), 422, "must refer to a TRANSACTION")


def test_operation_is_json_text_and_only_given_on_request(client):
    sent = with_field(RECEIPT, "entries.0.details.purpose", None)
    created = client.ok("POST", "/records", transaction(client.begin_sale(), sent))
    assert set(created) == {"id", "type", "state", "mode", "system", "journal", "file", "record", "compliance"}
    assert (created["type"], created["system"]) == ("TRANSACTION::RECEIPT", {"id": client.system})
    assert client.listed("/records")[0] == client.ok("GET", f"/records/{created['id']}") == created
    assert json.loads(client.ok("GET", f"/records/{created['id']}?operation")["operation"]) == RECEIPT


def test_patch_changes_only_the_metadata_of_a_record(client):
    path = f"/records/{client.ok('POST', '/records', client.intention(), metadata={'entry': '1'})['id']}"
    assert_error(client.send("PATCH", path, {"state": "COMPLETED"}), 400, "state is not an allowed field")
    client.ok("PATCH", path, {}, metadata={"note": "seen"})
    assert client.send("GET", path).body["metadata"] == {"entry": "1", "note": "seen"}


def test_refusal_with_400_persists_and_spares_other_records(client):
    client.state = replace(client.state, refusals=(RecordRefusal('"number":"B07-1"'),))
    sale = client.begin_sale()
    for _ in range(2):
        assert_error(client.post(transaction(sale, numbered("B07-1"))), 400, "injected fault")
    client.sell("B07-10")
    assert len(client.listed("/records")) == 3


@pytest.mark.parametrize("rejected_records", ["chained", "skipped"])
def test_rejected_record_is_listed_but_has_no_effect(rejected_records):
    client = Client(rejected_records=rejected_records)
    client.state = replace(client.state, refusals=(RecordRefusal("Bière", as_rejected=True),))
    sale = client.begin_sale()
    rejected = client.post(transaction(sale, RECEIPT), metadata={"entry": "1"}).body
    content = rejected["content"]
    assert (content["state"], content["mode"], content["logs"][0]["severity"]) == ("REJECTED", "FINISHED", "ERROR")
    assert client.send("GET", "/records").body["results"][0] == rejected and rejected["metadata"] == {"entry": "1"}
    client.state = replace(client.state, refusals=())
    accepted = client.ok("POST", "/records", transaction(sale, RECEIPT))
    assert accepted["journal"]["record"] == {"id": content["id"] if rejected_records == "chained" else sale}
    assert_error(client.post(transaction(client.begin_sale(), correction(content["id"], RECEIPT))), 422, "was rejected")
    (system,) = report(client.state)
    assert (system["is_unbroken"], system["sales"], len(system["rejected"])) == (True, 1, 1)


def test_server_inserts_a_closing_before_the_first_record_of_a_day(client):
    client.sell("B07-1")
    client.now += timedelta(hours=5)
    sale = client.post(client.intention(), metadata={"entry": "2"}).body["content"]
    (closing,) = client.send("GET", "/records?type=CLOSING::DAILY").body["results"]
    assert sale["journal"]["record"] == {"id": closing["content"]["id"]} and "metadata" not in closing
    (system,) = report(client.state)
    assert (system["is_unbroken"], len(system["records"])) == (True, 3)
