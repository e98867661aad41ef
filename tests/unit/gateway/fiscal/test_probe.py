"""Detection of API behaviour by `tapmesh fiscal probe`."""

import json
from itertools import product

import pytest

from gateway.fiscal.formats import Base64Alphabet
from gateway.fiscal.replay_hash import HashVariant
from gateway.fiscal.settings import ReplayRecord, ResolvedId
from gateway.fiscal_schema import first_violation
from tests.support.fiscal.account import Account


def probe(tmp_path, monkeypatch, **settings):
    account = Account(tmp_path, monkeypatch, **settings)
    account.set_up()
    account.faults = {len(account.requests) + 8: "lost"}
    return account, account.run("probe", "--answers", tmp_path / "answers.jsonl")


@pytest.mark.parametrize(
    "settings",
    [
        pytest.param({"replay_hash": variant.value, "replay_base64": alphabet.value}, marks=pytest.mark.full)
        for variant, alphabet in product(HashVariant, Base64Alphabet)
    ]
    + [
        {"replay_record": reference.value, "resolved_id": field.value}
        for reference, field in product(ReplayRecord, ResolvedId)
    ]
    + [{"replay_hash": "hmac", "replay_base64": "url"}],
    ids=lambda settings: "-".join(settings.values()),
)
def test_settings_are_detected_and_saved(tmp_path, monkeypatch, settings):
    account, said = probe(tmp_path, monkeypatch, remaining="exact", **settings)
    assert account.settings().items() >= settings.items()
    assert "Ask support" not in said, said
    assert [system.state for system in account.resources("systems")] == ["COMMISSIONED", "DECOMMISSIONED"]


@pytest.mark.parametrize(
    ("settings", "findings"),
    [
        (
            {"sums": "checked", "old_anchor": "refused", "finishes": "when_read"},
            ["wrong VAT is refused (422", "never does: refused", "two days old: refused"],
        ),
        ({"replay_age": "unlimited"}, ["wrong VAT is accepted", "never does: accepted", "two days old: accepted"]),
    ],
)
def test_findings_describe_the_api(tmp_path, monkeypatch, settings, findings):
    _, said = probe(tmp_path, monkeypatch, **settings)
    for finding in (*findings, "correct receipt is accepted", "the event is accepted", "an event is refused (405"):
        assert finding in said


def test_only_the_deliberately_invalid_record_violates_the_schema(tmp_path, monkeypatch):
    probe(tmp_path, monkeypatch)
    lines = map(json.loads, (tmp_path / "answers.jsonl").read_text("utf-8").splitlines())
    (invalid,) = (line for line in lines if "type" in line["sent"] and first_violation("record", line["sent"]))
    assert "place of a refused record" in invalid["question"]


def test_unwritable_transcript_is_reported_before_anything_is_sent(tmp_path, monkeypatch):
    account = Account(tmp_path, monkeypatch)
    account.set_up()
    account.requests.clear()
    assert "cannot be written" in account.run("probe", "--answers", tmp_path / "missing" / "answers", fails=True)
    assert not account.requests
