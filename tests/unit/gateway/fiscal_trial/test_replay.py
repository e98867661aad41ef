"""Offline replay in the mock fiscal API."""

import json
from copy import replace
from typing import Any, Final

import pytest

from gateway.fiscal.replay_hash import HashVariant
from gateway.fiscal_trial.journal import report
from gateway.fiscal_trial.replay import replay_hash
from gateway.fiscal_trial.settings import ReplayBase64, ReplayHash, TrialSettings
from gateway.fiscal_trial.state import RecordChain, RecordRefusal, TrialRecord
from gateway.fiscal_trial.wire import TrialResponse, canonical_json
from tests.support.fiscal.sample_records import ANCHOR, HASHES, RECEIPT, SENT, SIGNATURE, SYSTEM
from tests.unit.gateway.fiscal_trial.client import (
    NOW,
    Client,
    Json,
    assert_error,
    event,
    numbered,
    transaction,
)

RECORDED_AT: Final = "2026-07-04T21:10:05+02:00"
WRONG_HASH: Final = HASHES[HashVariant.OPERATION][0]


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


def test_canonical_form_is_that_of_the_example():
    assert [canonical_json(json.loads(text)).decode() for text in SENT] == list(SENT)
    assert canonical_json({"€": "\u001f\n", "\U0001f600": True, "\ufb33": None}).decode() == (
        '{"€":"\\u001f\\n","\U0001f600":true,"\ufb33":null}'
    )


def example_client(**settings: str) -> Client:
    """Return a client with the worked example's system and anchor record."""
    client = Client(**settings)
    system = replace(client.state.resources[client.system], id=SYSTEM)
    event = {"type": "INTENTION", "system": {"id": SYSTEM}, "operation": {"type": "EVENT"}}
    anchor = TrialRecord(ANCHOR, SYSTEM, event, {}, NOW, "", SIGNATURE, 1)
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
    assert refused.status == 422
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
        assert_error(client.post(transaction(content["id"], RECEIPT)), 422, "unknown record")
        client.ok("GET", f"/records/{content['id']}")
        client.ok("POST", "/records", transaction(content[place]["id"], RECEIPT))
    with pytest.raises(ValueError, match="one of anchor, resolved"):
        TrialSettings().with_value("replay_record", "both")
    with pytest.raises(ValueError, match="unknown setting"):
        TrialSettings().with_value("colour", "red")
    with pytest.raises(ValueError, match="whole number"):
        TrialSettings().with_value("tokens_per_minute", "many")


def test_age_limit_can_be_lifted():
    outage = Outage(Client(replay_age="unlimited"))
    assert outage.replay(event(outage.client), 0, recorded_at="2026-07-01T21:10:05+02:00").status == 200


def test_rejected_record_keeps_its_offset_and_seed_for_a_replacement(client):
    outage = Outage(client)
    client.state = replace(client.state, refusals=(RecordRefusal("B07-0", as_rejected=True),))
    outage.replay(client.intention(), 3)
    seed = outage.seed
    rejected = outage.replay(transaction(outage.anchor, numbered("B07-0"), offset="0"), 2).body["content"]
    assert (rejected["state"], rejected["type"]) == ("REJECTED", "TRANSACTION::RECEIPT")
    assert outage.replay(event(client), 2, seed=seed).status == 200
    outage.sale(0, index=2)


def test_retry_must_repeat_the_replay_headers():
    example = example_client()
    headers = {"x_idempotency_key": example.new_key(), "x_replay_hash": HASHES[HashVariant.WHOLE_CONTENT][0]}
    example.ok("POST", "/records", json.loads(SENT[0]), x_replay_remaining="2", **headers)
    assert_error(example.post(json.loads(SENT[0]), x_replay_remaining="4", **headers), 422, "different body or headers")


@pytest.mark.parametrize("alphabet", ReplayBase64)
@pytest.mark.parametrize("variant", ReplayHash)
def test_every_hash_variant_chains_in_both_alphabets(variant, alphabet):
    outage = Outage(Client(replay_hash=variant, replay_base64=alphabet))
    outage.sale(2)
    outage.sale(0, index=2)
