"""The fiscal submission state machine: online records, replays, stops and serialisation."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from typing import Any, Final

import pytest

from gateway.fiscal import phases
from gateway.fiscal.chain import HOUR_MS, step
from gateway.fiscal.protocol import PollRecord, RecordRequest, RetryRequest, classify_response, idempotency_key
from gateway.fiscal.records import FiscalRecord, RecordSource, RecordStep
from gateway.fiscal.settings import ReplayRecord, Settings
from gateway.fiscal.state import Chain, InFlightRequest, InvalidChainEvent, SendMode, decode_chain, encode_chain
from mesh.core.codec import encode
from mesh.errors import StorageError
from tests.unit.gateway.fiscal.test_records import BEERS, DECLARED, SOLD_MS, records, sold

SYSTEM: Final = "019b3a00-0000-7000-8000-000000000001"
LAST: Final = phases.Online("anchor", "first-seed")
LIVE: Final = Chain(SYSTEM, phases.Live(LAST))


class Played:
    """A chain, and the sales of its register. Each sale is two records."""

    def __init__(self, sales: int, chain: Chain = LIVE, settings: Settings = DECLARED.settings) -> None:
        self.chain = chain
        self.declared = replace(DECLARED, settings=settings)
        self.waiting: list[FiscalRecord] = []
        self.now_ms = SOLD_MS + 1000
        self.answers = 0
        self.sells(sales)

    def sells(self, sales: int) -> None:
        for _ in range(sales):
            log = len(self.waiting).to_bytes(16, "big")
            self.waiting += [replace(one, source=replace(one.source, log_id=log)) for one in records(sold(*BEERS))]

    def says(self, *events: phases.Event) -> None:
        for event in events:
            self.chain = step(self.chain, event, self.declared)
            assert decode_chain(encode_chain(self.chain)) == self.chain

    def due(self) -> None:
        first = self.waiting[0] if self.waiting else None
        self.says(phases.Due(self.now_ms, self.now_ms, first, max(0, len(self.waiting) - 1)))

    def asks(self) -> dict[str, Any]:
        """The content of the next request."""
        self.due()
        assert self.chain.request is not None
        content: dict[str, Any] = json.loads(self.chain.request.body)["content"]
        return content

    @property
    def headers(self) -> dict[str, str]:
        assert self.chain.request is not None
        return dict(self.chain.request.headers)

    def accepted(self) -> None:
        assert self.chain.sending is not None
        is_record = self.chain.sending.source.step is not RecordStep.EVENT
        self.answers += 1
        self.says(phases.RecordAccepted(f"id{self.answers}", f"signature{self.answers}"))
        if is_record:
            self.waiting.pop(0)

    def loses_the_network(self) -> None:
        self.due()
        self.says(phases.NotSent())


def test_a_sale_is_sent_as_it_comes() -> None:
    till = Played(1)
    assert till.asks()["operation"]["type"] == "TRANSACTION"
    assert "X-Replay-Hash" not in till.headers
    till.accepted()
    receipt = till.asks()
    assert (receipt["type"], receipt["record"]) == ("TRANSACTION", {"id": "id1"})
    till.accepted()
    till.due()
    assert till.chain.request is None and till.chain.phase == phases.Live(phases.Online("id2", "signature2"))


@pytest.mark.proves("S4.4", "S4.5", "S4.7", "S4.9")
def test_an_outage_is_replayed_by_index_and_seed_and_ends_with_an_event() -> None:
    till = Played(2)
    till.loses_the_network()
    till.due()
    assert till.chain.request is None
    till.says(phases.ApiReachable())
    seed = "first-seed"
    for index in range(4):
        replay = till.asks()["operation"]
        assert (replay["type"], replay["record"], replay["seed"]) == ("REPLAY", {"id": "anchor"}, seed)
        if index % 2:
            assert replay["content"]["record"] == {"id": "anchor", "offset": str(index - 1)}
        assert till.headers["X-Replay-Remaining"] == str(3 - index)
        seed = till.headers["X-Replay-Hash"]
        till.accepted()
    event = till.asks()["operation"]
    assert event["details"]["properties"]["offline_mode_timestamp_start"] == "2026-07-04T21:10:05+02:00"
    assert len(event["code"]) <= 32 and len(event["description"]) <= 128
    assert isinstance(till.chain.phase, phases.Closing) and "X-Replay-Hash" not in till.headers
    till.accepted()
    assert till.chain.phase == phases.Live(phases.Online("id5", "signature5"))


def test_replayed_transaction_can_reference_the_resolved_id() -> None:
    till = Played(1, settings=Settings(replay_record=ReplayRecord.RESOLVED))
    till.loses_the_network()
    till.says(phases.ApiReachable())
    till.due()
    till.says(phases.RecordAccepted("id", "signature", "resolved"))
    till.waiting.pop(0)
    assert till.asks()["operation"]["content"]["record"] == {"id": "resolved", "offset": "0"}


@pytest.mark.proves("S4.12")
def test_interrupted_replay_resumes() -> None:
    till = Played(2)
    till.loses_the_network()
    till.says(phases.ApiReachable())
    till.due()
    till.accepted()
    till.due()
    lost = till.chain.request
    till.says(phases.ResponseLost())
    till.sells(1)
    assert till.chain.request is None
    till.says(phases.ApiReachable())
    till.due()
    assert till.chain.request == lost, "the same key and the same body"
    till.accepted()
    replay = till.asks()["operation"]
    assert replay["record"] == {"id": "anchor"}
    assert till.headers["X-Replay-Remaining"] == "1", "sales of the meantime are not counted"
    assert isinstance(till.chain.phase, phases.Replaying) and till.chain.phase.buffer.index == 2


def test_in_doubt_online_request_is_retried_before_the_replay() -> None:
    till = Played(2)
    till.due()
    lost = till.chain.request
    till.says(phases.ResponseLost(), phases.ApiReachable())
    till.due()
    assert till.chain.request == lost
    till.says(phases.NotSent())
    assert till.chain.sending is not None, "the first time, it may have arrived"
    till.says(phases.ApiReachable())
    till.accepted()
    assert till.asks()["record"] == {"id": "id1"}, "its transaction is online too"
    till.accepted()
    replay = till.asks()["operation"]
    assert (replay["type"], replay["record"], replay["seed"]) == ("REPLAY", {"id": "id2"}, "signature2")


def test_lost_response_alone_starts_no_replay() -> None:
    till = Played(1)
    till.due()
    till.accepted()
    till.due()
    till.says(phases.ResponseLost(), phases.ApiReachable())
    till.accepted()
    till.due()
    assert till.chain.phase == phases.Live(phases.Online("id2", "signature2")) and till.chain.request is None


@pytest.mark.proves("S4.11")
def test_intention_left_open_by_a_replay_is_referenced_by_id() -> None:
    till = Played(1)
    transaction = till.waiting.pop()
    till.loses_the_network()
    till.says(phases.ApiReachable())
    till.due()
    till.says(phases.RecordAccepted("id", "signature", "resolved"))
    till.waiting.clear()
    assert till.asks()["operation"]["type"] == "EVENT"
    till.accepted()
    till.waiting = [transaction]
    till.now_ms += HOUR_MS
    assert till.asks()["record"] == {"id": "resolved"}


def test_sales_during_a_replay_wait_until_it_is_closed() -> None:
    till = Played(1)
    till.loses_the_network()
    till.says(phases.ApiReachable())
    for _ in range(2):
        till.due()
        till.accepted()
    till.due()
    assert isinstance(till.chain.phase, phases.Closing)
    till.says(phases.NotSent())
    till.sells(1)
    till.says(phases.ApiReachable())
    assert till.asks()["operation"]["type"] == "EVENT"
    till.accepted()
    assert isinstance(till.chain.phase, phases.Live)


def test_a_sale_that_comes_late_is_replayed_though_the_api_answers() -> None:
    till = Played(1)
    till.now_ms = SOLD_MS + 61_000
    till.due()
    assert isinstance(till.chain.phase, phases.Outage)
    till.says(phases.ApiReachable())
    assert till.asks()["operation"]["recorded_at"] == "2026-07-04T21:10:05+02:00"


def test_times_never_go_back_and_never_lie_in_the_future() -> None:
    till = Played(1, replace(LIVE, last_ms=SOLD_MS - 5000))
    till.now_ms = SOLD_MS - 2000
    till.due()
    assert till.chain.sending is not None and till.chain.sending.at_ms == SOLD_MS - 5000
    till.accepted()
    assert till.asks()["operation"]["document"]["issued_at"] == "2026-07-04T21:10:19+02:00"


def test_a_new_system_gets_its_first_signature_by_an_event() -> None:
    till = Played(1, Chain(SYSTEM))
    event = till.asks()["operation"]
    assert event["type"] == "EVENT" and len(event["code"]) <= 32 and len(event["description"]) <= 128
    till.says(phases.ResponseLost())
    assert till.chain.phase == phases.New() and till.chain.request is not None
    till.accepted()
    assert till.chain.phase == phases.Live(phases.Online("id1", "signature1"))


# --- Stopped ----------------------------------------------------------------------------------------------------


def test_a_refusal_stops_until_its_cause_is_corrected_and_then_the_key_is_new() -> None:
    till = Played(1)
    till.due()
    refused = till.headers["X-Idempotency-Key"]
    till.says(phases.RecordRejected("400"))
    till.due()
    assert (
        till.chain.phase == phases.Stopped(phases.StopReason.REFUSED, phases.Live(LAST), "400")
        and till.chain.request is None
    )
    till.says(phases.RejectionCorrected())
    till.due()
    assert till.headers["X-Idempotency-Key"] != refused


def test_a_day_without_the_api_ends_a_system() -> None:
    till = Played(1)
    till.loses_the_network()
    till.now_ms = SOLD_MS + 24 * HOUR_MS
    till.due()
    till.due()
    assert isinstance(till.chain.phase, phases.Stopped) and till.chain.phase.reason is phases.StopReason.TOO_OLD
    with pytest.raises(InvalidChainEvent):
        till.says(phases.RejectionCorrected())


def test_the_day_is_counted_by_the_clock_of_the_register() -> None:
    till = Played(1)
    two_days_ahead = till.now_ms + 48 * HOUR_MS
    till.says(phases.Due(two_days_ahead, till.now_ms, till.waiting[0], 1))
    assert isinstance(till.chain.phase, phases.Outage)


@pytest.mark.parametrize("is_found", [True, False])
def test_request_with_an_expired_key_is_looked_up_instead_of_retried(is_found: bool) -> None:
    till = Played(1)
    till.due()
    till.says(phases.ResponseLost(), phases.ApiReachable())
    till.says(phases.Due(till.now_ms + 23 * HOUR_MS, till.now_ms, till.waiting[0], 1))
    assert isinstance(till.chain.phase, phases.Stopped) and till.chain.request is None
    if is_found:
        till.accepted()
        assert till.asks()["record"] == {"id": "id1"}
    else:
        till.says(phases.RecordNotFound())
        assert till.asks()["operation"]["type"] == "REPLAY"


@pytest.mark.parametrize(
    "event",
    [
        phases.RecordAccepted("id", "signature"),
        phases.ApiReachable(),
        phases.RecordNotFound(),
        phases.RejectionCorrected(),
    ],
)
def test_invalid_events_are_rejected(event: phases.Event) -> None:
    with pytest.raises(InvalidChainEvent):
        step(LIVE, event, DECLARED)


def test_records_out_of_their_order_are_refused() -> None:
    till = Played(1)
    till.waiting.pop(0)
    with pytest.raises(InvalidChainEvent, match="without its intention"):
        till.due()


def test_refund_needs_the_original_record_id() -> None:
    till = Played(1)
    till.due()
    till.accepted()
    till.waiting[0] = replace(till.waiting[0], original_nonce=b"earlier")
    with pytest.raises(InvalidChainEvent, match="needs the id"):
        till.due()


def test_stored_tags_are_independent_of_class_names() -> None:
    source = RecordSource(b"log", 7, RecordStep.TRANSACTION)
    sending = InFlightRequest(RecordRequest({"k": "v"}, b"body"), SendMode.ONLINE, source, 1, 2)
    chain = Chain("id", phases.Stopped(phases.StopReason.UNKNOWN, phases.New()), sending)
    request, place = ["Request", ["headers", "k", "v"], b"body"], ["Place", b"log", 7, ["Step", 1]]
    in_flight = ["Sending", request, ["How", "online"], place, 1, 2, "", False]
    stored = encode(["Chain", "id", ["Stopped", ["Why", "unknown"], ["New"], ""], in_flight, None, None, 0, 0])
    assert encode_chain(chain) == stored
    assert decode_chain(stored) == chain


def test_corrupt_stored_chain_raises_storage_error() -> None:
    for data in (b"", b"\x00", encode_chain(LIVE)[:-1], b"\x81\x63How"):
        with pytest.raises(StorageError):
            decode_chain(data)


# --- Requests and answers ---------------------------------------------------------------------------------------


def test_idempotency_key_is_a_uuid4_of_entry_step_and_attempt() -> None:
    place = RecordSource(bytes(16), 7, RecordStep.INTENTION)
    places = (
        place,
        replace(place, seq=8),
        replace(place, step=RecordStep.TRANSACTION),
        replace(place, log_id=b"\1" * 16),
    )
    keys = {idempotency_key(one, attempt) for one in places for attempt in (0, 1)}
    assert len(keys) == 8 and idempotency_key(place, 0) in keys
    assert all(
        re.fullmatch(r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}", key) for key in keys
    )


@pytest.mark.parametrize(
    ("status", "content", "meaning"),
    [
        (200, {"id": "a", "state": "ACCEPTED", "journal": {"signature": "s"}}, phases.RecordAccepted("a", "s")),
        (200, {"id": "a", "state": "ACCEPTED", "mode": "PROCESSING"}, PollRecord("a")),
        (200, {"id": "a", "state": "REJECTED", "logs": [{"message": "no"}]}, phases.RecordRejected("REJECTED: no")),
        (400, {"code": "E_BAD_REQUEST", "message": "wrong"}, phases.RecordRejected("400 E_BAD_REQUEST: wrong")),
        (422, None, phases.RecordRejected("422 : no reason was given")),
        (401, None, RetryRequest()),
        (409, None, RetryRequest()),
        (429, None, RetryRequest()),
        (500, None, phases.ResponseLost()),
        (503, None, phases.ResponseLost()),
        (200, None, phases.ResponseLost()),
    ],
)
def test_responses_are_classified_by_status_and_state(status: int, content: object, meaning: object) -> None:
    assert classify_response(status, {"content": content}) == meaning
