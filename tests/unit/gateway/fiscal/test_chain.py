"""The fiscal submission state machine: online records, replays, stops and serialisation."""

import json
import re
from copy import replace
from itertools import product
from typing import Any, Final

import pytest

from gateway.fiscal import phases
from gateway.fiscal.chain import HOUR_MS, is_too_old, step
from gateway.fiscal.protocol import RecordRequest, RetryRequest, classify_response, idempotency_key, is_processing
from gateway.fiscal.records import FiscalRecord, RecordSource, RecordStep
from gateway.fiscal.settings import ReplayRecord, Settings
from gateway.fiscal.state import Chain, InFlightRequest, InvalidChainEvent, SendMode, decode_chain, encode_chain
from mesh.core.codec import encode
from mesh.errors import StorageError
from tests.support.fiscal.sales import BEERS, DECLARED, SOLD_MS, records, sold

SYSTEM: Final = "019b3a00-0000-7000-8000-000000000001"
LAST: Final = phases.Online("anchor", "first-seed")
LIVE: Final = Chain(SYSTEM, phases.Live(LAST))


class Driver:
    """A chain, and the sales of its register. Each sale is two records."""

    def __init__(self, sales: int, chain: Chain = LIVE, settings: Settings = DECLARED.settings) -> None:
        self.chain = chain
        self.declared = replace(DECLARED, settings=settings)
        self.waiting: list[FiscalRecord] = []
        self.now_ms = SOLD_MS + 1000
        self.responses = 0
        self.sell(sales)

    def sell(self, sales: int) -> None:
        for _ in range(sales):
            log = len(self.waiting).to_bytes(16, "big")
            self.waiting += [replace(item, source=replace(item.source, log_id=log)) for item in records(sold(*BEERS))]

    def apply(self, *events: phases.Event) -> None:
        for event in events:
            self.chain = step(self.chain, event, self.declared)
            assert decode_chain(encode_chain(self.chain)) == self.chain

    def due(self) -> None:
        first = self.waiting[0] if self.waiting else None
        self.apply(phases.Due(self.now_ms, self.now_ms, first, max(0, len(self.waiting) - 1)))

    def next_request(self) -> dict[str, Any]:
        """The content of the next request."""
        self.due()
        return json.loads(self.chain.request.body)["content"]

    @property
    def headers(self) -> dict[str, str]:
        return dict(self.chain.request.headers)

    def accept(self) -> None:
        is_record = self.chain.sending.source.step is not RecordStep.EVENT
        self.responses += 1
        self.apply(phases.RecordAccepted(f"id{self.responses}", f"signature{self.responses}"))
        if is_record:
            self.waiting.pop(0)

    def lose_network(self) -> None:
        self.due()
        self.apply(phases.NotSent())


def test_online_sale_is_sent_immediately():
    till = Driver(1)
    assert till.next_request()["operation"]["type"] == "TRANSACTION"
    assert "X-Replay-Hash" not in till.headers
    till.accept()
    receipt = till.next_request()
    assert (receipt["type"], receipt["record"]) == ("TRANSACTION", {"id": "id1"})
    till.accept()
    till.due()
    assert till.chain.request is None and till.chain.phase == phases.Live(phases.Online("id2", "signature2"))


@pytest.mark.proves("S4.4", "S4.5", "S4.7", "S4.9")
def test_an_outage_is_replayed_by_index_and_seed_and_ends_with_an_event():
    till = Driver(2)
    till.lose_network()
    till.due()
    assert till.chain.request is None
    till.apply(phases.ApiReachable())
    seed = "first-seed"
    for index in range(4):
        replay = till.next_request()["operation"]
        assert (replay["type"], replay["record"], replay["seed"]) == ("REPLAY", {"id": "anchor"}, seed)
        if index % 2:
            assert replay["content"]["record"] == {"id": "anchor", "offset": str(index - 1)}
        assert till.headers["X-Replay-Remaining"] == str(3 - index)
        seed = till.headers["X-Replay-Hash"]
        till.accept()
    event = till.next_request()["operation"]
    assert event["details"]["properties"]["offline_mode_timestamp_start"] == "2026-07-04T21:10:05+02:00"
    assert len(event["code"]) <= 32 and len(event["description"]) <= 128
    assert isinstance(till.chain.phase, phases.Closing) and "X-Replay-Hash" not in till.headers
    till.accept()
    assert till.chain.phase == phases.Live(phases.Online("id5", "signature5"))


def test_replayed_transaction_can_reference_the_resolved_id():
    till = Driver(1, settings=Settings(replay_record=ReplayRecord.RESOLVED))
    till.lose_network()
    till.apply(phases.ApiReachable())
    till.due()
    till.apply(phases.RecordAccepted("id", "signature", "resolved"))
    till.waiting.pop(0)
    assert till.next_request()["operation"]["content"]["record"] == {"id": "resolved", "offset": "0"}


@pytest.mark.proves("S4.12")
def test_interrupted_replay_resumes():
    till = Driver(2)
    till.lose_network()
    till.apply(phases.ApiReachable())
    till.due()
    till.accept()
    till.due()
    lost = till.chain.request
    till.apply(phases.ResponseLost())
    till.sell(1)
    assert till.chain.request is None
    till.apply(phases.ApiReachable())
    till.due()
    assert till.chain.request == lost, "the same key and the same body"
    till.accept()
    replay = till.next_request()["operation"]
    assert replay["record"] == {"id": "anchor"}
    assert till.headers["X-Replay-Remaining"] == "1", "sales of the meantime are not counted"
    assert isinstance(till.chain.phase, phases.Replaying) and till.chain.phase.buffer.index == 2


def test_in_doubt_online_request_is_retried_before_the_replay():
    till = Driver(2)
    till.due()
    lost = till.chain.request
    till.apply(phases.ResponseLost(), phases.ApiReachable())
    till.due()
    assert till.chain.request == lost
    till.apply(phases.NotSent())
    assert till.chain.sending is not None, "the first time, it may have arrived"
    till.apply(phases.ApiReachable())
    till.accept()
    assert till.next_request()["record"] == {"id": "id1"}, "its transaction is online too"
    till.accept()
    replay = till.next_request()["operation"]
    assert (replay["type"], replay["record"], replay["seed"]) == ("REPLAY", {"id": "id2"}, "signature2")


def test_lost_response_alone_starts_no_replay():
    till = Driver(1)
    till.due()
    till.accept()
    till.due()
    till.apply(phases.ResponseLost(), phases.ApiReachable())
    till.accept()
    till.due()
    assert till.chain.phase == phases.Live(phases.Online("id2", "signature2")) and till.chain.request is None


@pytest.mark.proves("S4.11")
def test_intention_left_open_by_a_replay_is_referenced_by_id():
    till = Driver(1)
    transaction = till.waiting.pop()
    till.lose_network()
    till.apply(phases.ApiReachable())
    till.due()
    till.apply(phases.RecordAccepted("id", "signature", "resolved"))
    till.waiting.clear()
    assert till.next_request()["operation"]["type"] == "EVENT"
    till.accept()
    till.waiting = [transaction]
    till.now_ms += HOUR_MS
    assert till.next_request()["record"] == {"id": "resolved"}


def test_sales_during_a_replay_wait_until_it_is_closed():
    till = Driver(1)
    till.lose_network()
    till.apply(phases.ApiReachable())
    for _ in range(2):
        till.due()
        till.accept()
    till.due()
    assert isinstance(till.chain.phase, phases.Closing)
    till.apply(phases.NotSent())
    till.sell(1)
    till.apply(phases.ApiReachable())
    assert till.next_request()["operation"]["type"] == "EVENT"
    till.accept()
    assert isinstance(till.chain.phase, phases.Live)


def test_late_sale_is_replayed_although_the_api_is_reachable():
    till = Driver(1)
    till.now_ms = SOLD_MS + 61_000
    till.due()
    assert isinstance(till.chain.phase, phases.Outage)
    till.apply(phases.ApiReachable())
    assert till.next_request()["operation"]["recorded_at"] == "2026-07-04T21:10:05+02:00"


def test_times_never_go_back_and_never_lie_in_the_future():
    till = Driver(1, replace(LIVE, last_ms=SOLD_MS - 5000))
    till.now_ms = SOLD_MS - 2000
    till.due()
    assert till.chain.sending is not None and till.chain.sending.at_ms == SOLD_MS - 5000
    till.accept()
    assert till.next_request()["operation"]["document"]["issued_at"] == "2026-07-04T21:10:19+02:00"


def test_a_new_system_gets_its_first_signature_by_an_event():
    till = Driver(1, Chain(SYSTEM))
    event = till.next_request()["operation"]
    assert event["type"] == "EVENT" and len(event["code"]) <= 32 and len(event["description"]) <= 128
    till.apply(phases.ResponseLost())
    assert till.chain.phase == phases.New() and till.chain.request is not None
    till.accept()
    assert till.chain.phase == phases.Live(phases.Online("id1", "signature1"))


# --- Stopped ----------------------------------------------------------------------------------------------------


def test_refusal_of_the_system_stops_the_chain_and_the_retry_has_a_new_key():
    till = Driver(1)
    till.due()
    refused = till.headers["X-Idempotency-Key"]
    till.apply(phases.RecordRejected("405", phases.StopReason.REFUSED))
    till.due()
    assert till.chain.phase == phases.Stopped(phases.StopReason.REFUSED, phases.Live(LAST), "405")
    assert till.chain.request is None
    till.apply(phases.RejectionCorrected())
    assert till.next_request()["operation"]["type"] == "TRANSACTION"
    assert till.headers["X-Idempotency-Key"] != refused


def test_events_take_the_places_of_a_rejected_sale_in_a_replay():
    till = Driver(2)
    till.lose_network()
    till.apply(phases.ApiReachable())
    till.due()
    till.apply(phases.RecordRejected("400"))
    for remaining, operation in zip("3210", ("EVENT", "EVENT", "TRANSACTION", "RECEIPT"), strict=True):
        assert till.next_request()["operation"]["content"]["operation"]["type"] == operation
        assert till.headers["X-Replay-Remaining"] == remaining
        till.accept()


@pytest.mark.parametrize("is_intention_replaced", [False, True])
def test_rejection_of_the_replacing_event_stops_the_chain(is_intention_replaced):
    till = Driver(1)
    till.due()
    if is_intention_replaced:
        till.apply(phases.RecordRejected("first"))
        till.due()
    till.accept()
    if not is_intention_replaced:
        till.due()
        till.apply(phases.RecordRejected("first"))
    till.due()
    till.apply(phases.RecordRejected("second"))
    assert re.fullmatch("first.*second", till.chain.phase.message)
    till.apply(phases.RejectionCorrected())
    assert till.next_request()["operation"]["type"] == ("EVENT" if is_intention_replaced else "RECEIPT")


def test_long_outage_is_split_so_that_offsets_have_four_digits():
    till = Driver(1)
    till.lose_network()
    till.apply(phases.ApiReachable(), phases.Due(till.now_ms, till.now_ms, till.waiting[0], 25_000))
    assert till.headers["X-Replay-Remaining"] == "9999"


def test_sale_that_is_a_day_old_is_still_tried():
    till = Driver(1)
    till.lose_network()
    till.now_ms = SOLD_MS + 24 * HOUR_MS
    till.apply(phases.ApiReachable())
    assert till.next_request()["operation"]["type"] == "REPLAY"
    assert is_too_old(till.chain, phases.Due(till.now_ms, till.now_ms, till.waiting[0], 1))


def test_the_day_is_counted_by_the_clock_of_the_register():
    till = Driver(1)
    two_days_ahead = till.now_ms + 48 * HOUR_MS
    assert not is_too_old(till.chain, phases.Due(two_days_ahead, till.now_ms, till.waiting[0], 1))


def test_request_with_an_expired_key_is_looked_up_instead_of_retried():
    till = Driver(1)
    till.due()
    till.apply(phases.ResponseLost(), phases.ApiReachable())
    till.apply(phases.Due(till.now_ms + 23 * HOUR_MS, till.now_ms, till.waiting[0], 1))
    assert till.chain.phase.reason is phases.StopReason.UNKNOWN and till.chain.request is None
    till.apply(phases.RecordNotFound())
    assert till.next_request()["operation"]["type"] == "REPLAY"


@pytest.mark.parametrize(
    "event",
    [
        phases.RecordAccepted("id", "signature"),
        phases.ApiReachable(),
        phases.RecordNotFound(),
        phases.RejectionCorrected(),
    ],
)
def test_invalid_events_are_rejected(event):
    with pytest.raises(InvalidChainEvent):
        step(LIVE, event, DECLARED)


def test_records_out_of_their_order_are_refused():
    till = Driver(1)
    till.waiting.pop(0)
    with pytest.raises(InvalidChainEvent, match="without its intention"):
        till.due()


def test_refund_needs_the_original_record_id():
    till = Driver(1)
    till.due()
    till.accept()
    till.waiting[0] = replace(till.waiting[0], original_nonce=b"earlier")
    with pytest.raises(InvalidChainEvent, match="needs the id"):
        till.due()


def test_stored_tags_are_independent_of_class_names():
    source = RecordSource(b"log", 7, RecordStep.TRANSACTION)
    sending = InFlightRequest(RecordRequest({"k": "v"}, b"body"), SendMode.ONLINE, source, 1, 2)
    chain = Chain("id", phases.Stopped(phases.StopReason.UNKNOWN, phases.New()), sending)
    request, place = ["Request", ["headers", "k", "v"], b"body"], ["Place", b"log", 7, ["Step", 1]]
    in_flight = ["Sending", request, ["How", "online"], place, 1, 2, "", False]
    released = ["Chain", "id", ["Stopped", ["Why", "unknown"], ["New"], ""], in_flight, None, None, 0, 0]
    assert encode_chain(chain) == encode([*released, 0, None])
    assert decode_chain(encode(released)) == chain


def test_corrupt_stored_chain_raises_storage_error():
    for data in (b"", b"\x00", encode_chain(LIVE)[:-1], b"\x81\x63How"):
        with pytest.raises(StorageError):
            decode_chain(data)


# --- Requests and answers ---------------------------------------------------------------------------------------


def test_idempotency_key_is_a_uuid4_of_system_position_and_attempt():
    keys = {idempotency_key(*arguments) for arguments in product("ab", (1, 2), (0, 1))}
    assert len(keys) == 8 and idempotency_key("a", 1, 0) in keys
    assert all(
        re.fullmatch(r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}", key) for key in keys
    )


@pytest.mark.parametrize(
    ("status", "content", "expected"),
    [
        (200, {"id": "a", "state": "ACCEPTED", "journal": {"signature": "s"}}, phases.RecordAccepted("a", "s")),
        (200, {"id": "a", "state": "ACCEPTED", "mode": "PROCESSING"}, phases.ResponseLost()),
        (200, {"id": "a", "state": "REJECTED", "logs": [{"message": "no"}]}, phases.RecordRejected("REJECTED: no")),
        (400, {"code": "E_BAD_REQUEST", "message": "wrong"}, phases.RecordRejected("400 E_BAD_REQUEST: wrong")),
        (400, None, phases.RecordRejected("400 : no reason was given", phases.StopReason.REFUSED)),
        (405, {"message": "no\x1b[2J"}, phases.RecordRejected("405 : no [2J", phases.StopReason.REFUSED)),
        (413, None, phases.RecordRejected("413 : no reason was given")),
        (408, None, RetryRequest()),
        (401, None, RetryRequest()),
        (409, None, RetryRequest()),
        (429, None, RetryRequest()),
        (500, None, phases.ResponseLost()),
        (503, None, phases.ResponseLost()),
        (200, None, phases.ResponseLost()),
    ],
)
def test_responses_are_classified_by_status_and_state(status, content, expected):
    assert classify_response(status, {"content": content}) == expected


def test_signed_transaction_is_polled_until_finished_but_an_open_intention_is_not():
    processing = {"mode": "PROCESSING", "journal": {"signature": "s"}}
    assert is_processing({**processing, "type": "TRANSACTION::RECEIPT"})
    assert not is_processing({**processing, "type": "INTENTION::TRANSACTION"})
    assert is_processing({"mode": "PROCESSING", "type": "INTENTION::TRANSACTION"})
