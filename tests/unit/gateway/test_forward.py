"""The forwarding policy, against an in-memory model of the settlement service."""

from copy import replace
from dataclasses import dataclass, field
from itertools import accumulate
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.forward import Forwarder, LocalHead, MissingRange, SentBatch, Upload, UploadPacer
from gateway.forwarding.acknowledgements import AcknowledgementQueue
from gateway.settlement_api import BatchResult, BatchStatus, HeadsResponse, LogHeads, OfferedBatch, encode_upload
from mesh.core.entry import Position
from mesh.core.kinds import Lane, Role
from mesh.limits import ACK_DELAY_S_MAX, UPSTREAM_BATCH_BYTES_MAX, UPSTREAM_RETRY_S_MAX
from mesh.payments.formats.acknowledgement import sign_acknowledgement, verify_acknowledgement
from tests.support.factory import LogWriter, Venue
from tests.support.settlement.acknowledgements import receipt_about

BATCH_ENTRIES = 10


@dataclass
class Chain:
    """One branch of a gateway's log, reduced to entry ids."""

    log_id: bytes
    branch: int
    ids: list[bytes]

    @property
    def head(self) -> LocalHead:
        return LocalHead(self.log_id, self.branch, Position(len(self.ids) - 1, self.ids[-1]))

    def send(self, missing: MissingRange) -> SentBatch:
        count = min(BATCH_ENTRIES, missing.entries)
        return SentBatch(missing.target, missing.first_seq, OfferedBatch(self.log_id, count, bytes(100)))


def chain(name: str, length: int, *, branch: int = 0, shared: Chain | None = None, shared_length: int = 0) -> Chain:
    log_id = name.encode().ljust(16, b"-")
    own = [f"{name}/{branch}/{seq}".encode().ljust(32, b"-") for seq in range(length)]
    base = [] if shared is None else shared.ids[:shared_length]
    return Chain(log_id, branch, base + own[len(base) :])


@dataclass
class Service:
    """Stores each id once, and only if its predecessor is stored."""

    epoch: bytes = b"first life------"
    stored: dict[bytes, dict[bytes, tuple[int, bytes | None]]] = field(default_factory=dict)
    refuses: set[bytes] = field(default_factory=set)
    received: int = 0

    def heads(self) -> HeadsResponse:
        logs = []
        for log_id, entries in self.stored.items():
            followed = {prev for _, prev in entries.values()}
            heads = tuple(Position(seq, i) for i, (seq, _) in entries.items() if i not in followed)
            logs.append(LogHeads(log_id, heads))
        return HeadsResponse(self.epoch, tuple(logs))

    def receive(self, chain: Chain, sent: SentBatch) -> BatchResult:
        self.received += sent.run.count
        if chain.log_id in self.refuses:
            return BatchResult(BatchStatus.REFUSED, sentence="its last signature does not verify")
        entries = self.stored.setdefault(chain.log_id, {})
        first = sent.first_seq
        if first and chain.ids[first - 1] not in entries:
            highest = max((seq for seq, _ in entries.values()), default=-1)
            if not entries:
                del self.stored[chain.log_id]
            return BatchResult(BatchStatus.NEED, need_from=highest + 1 if highest < first - 1 else first // 2)
        new = 0
        for seq in range(first, first + sent.run.count):
            if chain.ids[seq] not in entries:
                entries[chain.ids[seq]] = (seq, chain.ids[seq - 1] if seq else None)
                new += 1
        return BatchResult(BatchStatus.ACCEPTED, stored=new, known=sent.run.count - new)


def forward_all(forwarder: Forwarder, service: Service, chains: list[Chain], now: float = 0.0) -> int:
    """Run batches until nothing is missing; returns how many entries were new to the service."""
    by_branch = {(one.log_id, one.branch): one for one in chains}
    stored = 0
    for _ in range(10_000):
        missing = forwarder.missing([one.head for one in chains], now)
        if not missing:
            return stored
        batch = Upload()
        for one in missing[:4]:
            batch.add(by_branch[one.target.log_id, one.target.branch].send(one))
        outcomes = [service.receive(by_branch[s.target.log_id, s.target.branch], s) for s in batch.sent]
        stored += forwarder.answered(batch.sent, outcomes, now).stored
    raise AssertionError("forwarding does not come to an end")


def connected(service: Service) -> Forwarder:
    forwarder = Forwarder(Random(1))
    forwarder.compared(service.heads())
    return forwarder


@pytest.mark.proves("M6")
def test_all_entries_are_sent_exactly_once():
    service = Service()
    chains = [chain("a", 35), chain("b", 1), chain("c", 20)]
    forwarder = connected(service)
    assert forward_all(forwarder, service, chains) == service.received == 56
    chains[1].ids.append(b"one more sale".ljust(32, b"-"))
    assert forward_all(forwarder, service, chains) == 1
    assert service.received == 57


@pytest.mark.parametrize(("remote", "local", "new", "sent"), [(20, 35, 15, 15), (100, 40, 0, 1)])
def test_new_gateway_sends_the_missing_entries_or_one_if_it_is_behind(remote, local, new, sent):
    service = Service()
    forward_all(connected(service), service, [chain("a", remote), chain("b", 12)])
    service.received = 0
    assert forward_all(connected(service), service, [chain("a", local), chain("b", 12)]) == new
    assert service.received == sent


@pytest.mark.proves("S1.15")
def test_resend_sends_every_entry_again_and_changes_none():
    service = Service()
    chains = [chain("a", 35), chain("b", 12)]
    forwarder = connected(service)
    forward_all(forwarder, service, chains)
    service.received = 0
    forwarder.forget()
    forwarder.compared(service.heads())  # A reconnection in between does not shorten it.
    assert forward_all(forwarder, service, chains) == 0
    assert service.received == 47


@pytest.mark.parametrize(
    ("epoch", "surviving", "lost"),
    [
        pytest.param(b"second life-----", [chain("a", 15)], 20 + 12, id="restored"),
        pytest.param(Service.epoch, [chain("a", 15), chain("b", 12)], 20, id="restored with the same epoch"),
        pytest.param(Service.epoch, [chain("a", 35), chain("b", 12)], 0, id="restarted"),
    ],
)
def test_service_is_resent_exactly_the_entries_that_it_lost(epoch, surviving, lost):
    service, restored = Service(), Service(epoch)
    chains = [chain("a", 35), chain("b", 12)]
    forwarder = connected(service)
    forward_all(forwarder, service, chains)
    forward_all(connected(restored), restored, surviving)
    restored.received = 0
    assert forwarder.compared(restored.heads()) == bool(lost)
    assert forward_all(forwarder, restored, chains) == restored.received == lost
    assert restored.stored == service.stored


@pytest.mark.parametrize("length", [8, 12])
def test_lost_branch_is_resent_although_the_other_is_as_long(length):
    service, restored = Service(), Service()
    one = chain("a", 12)
    chains = [one, chain("a", length, branch=1, shared=one, shared_length=5)]
    forwarder = connected(service)
    forward_all(forwarder, service, chains)
    forward_all(connected(restored), restored, [one])
    forwarder.compared(restored.heads())
    assert forward_all(forwarder, restored, chains) == length - 5
    assert restored.stored == service.stored


@given(st.integers(1, 60), st.integers(1, 60), st.data())
def test_both_branches_of_a_fork_arrive_whatever_the_service_held_before(length, other_length, data):
    one = chain("a", length)
    shared = data.draw(st.integers(1, min(length, other_length)))
    other = chain("a", other_length, branch=1, shared=one, shared_length=shared)
    held = data.draw(st.integers(0, other_length))
    service = Service()
    if held:
        forward_all(connected(service), service, [Chain(other.log_id, 0, other.ids[:held])])
    forward_all(connected(service), service, [one, other])
    assert set(service.stored[one.log_id]) == set(one.ids) | set(other.ids)


def test_a_refused_log_is_named_and_does_not_hold_up_the_others():
    service = Service()
    chains = [chain("bad", 5), chain("good", 25)]
    service.refuses.add(chains[0].log_id)
    forwarder = connected(service)
    assert forward_all(forwarder, service, chains) == 25
    assert forwarder.refused() == {chains[0].log_id: "its last signature does not verify"}
    service.refuses.clear()
    assert forward_all(forwarder, service, chains, now=UPSTREAM_RETRY_S_MAX) == 5
    assert forwarder.refused() == {}


def test_a_service_that_asks_for_more_than_there_is_does_not_trap_the_gateway():
    forwarder = Forwarder(Random(1))
    one = chain("a", 5)
    (missing,) = forwarder.missing([one.head], 0.0)
    progress = forwarder.answered([one.send(missing)], [BatchResult(BatchStatus.NEED)], 0.0)
    assert [log_id for log_id, _ in progress.refused] == [one.log_id]
    assert forwarder.missing([one.head], 0.0) == []


def test_logs_take_turns():
    service = Service()
    long, *short = chains = [chain("a", 10_000), *(chain(f"log {n}", 1) for n in range(12))]
    forwarder = connected(service)
    by_id = {one.log_id: one for one in chains}
    for _ in range(4):
        batch = [by_id[m.target.log_id].send(m) for m in forwarder.missing([c.head for c in chains], 0.0)[:4]]
        forwarder.answered(batch, [service.receive(by_id[s.target.log_id], s) for s in batch], 0.0)
    assert set(service.stored) == {long.log_id, *(one.log_id for one in short)}


def test_retries_are_frequent_for_a_minute_and_then_back_off_with_jitter():
    forwarder = Forwarder(Random(7))
    pauses = [forwarder.failed() for _ in range(60)]
    first_minute = [pause for pause, end in zip(pauses, accumulate(pauses), strict=True) if end - pause < 60]
    assert pauses[0] < 1 < max(first_minute) <= 2
    assert UPSTREAM_RETRY_S_MAX / 2 <= min(pauses[-5:]) <= max(pauses) <= UPSTREAM_RETRY_S_MAX
    assert len(set(pauses)) == len(pauses)
    forwarder.answered([], [], 0.0)
    assert forwarder.failed() < 1 < max(forwarder.failed() for _ in range(20)) <= 2


def test_upload_never_exceeds_the_size_limit():
    batch = Upload()
    one = chain("a", 1)
    while batch.room_bytes >= 250_000:
        batch.add(SentBatch(one.head, 0, OfferedBatch(one.log_id, 1, bytes(250_000))))
    size = len(encode_upload([sent.run for sent in batch.sent]))
    assert UPSTREAM_BATCH_BYTES_MAX - 300_000 < size <= UPSTREAM_BATCH_BYTES_MAX


def paced(bytes_per_s, latency_s=0.0, busy_s=0.0):
    pace = UploadPacer()
    pace.latency_s = latency_s
    for _ in range(30):
        pace.took(pace.bytes_wanted, pace.bytes_wanted / bytes_per_s + latency_s + busy_s, busy_s)
    return pace


@pytest.mark.parametrize(("latency_s", "busy_s"), [(0, 0), (1.5, 0), (0, 7)])
@pytest.mark.parametrize(("bytes_per_s", "size"), [(125_000, 125_000), (4000, 8192), (50_000_000, 8 * 2**20)])
def test_request_takes_a_second_to_transfer(bytes_per_s, size, latency_s, busy_s):
    assert paced(bytes_per_s, latency_s, busy_s).bytes_wanted == pytest.approx(size, rel=0.01)


def test_size_shrinks_in_proportion_and_a_small_request_does_not_grow_it():
    pace = paced(2**20)
    pace.took(1000, 0.1)
    assert pace.bytes_wanted == 2**20
    pace.took(2**20, 16)
    assert pace.bytes_wanted == 2**16


def test_backlog_begins_small_after_a_pause_or_a_failure():
    forwarder, rested = Forwarder(Random(1)), paced(2**20)
    forwarder.pace = paced(2**20)
    forwarder.failed()
    for _ in range(7):
        rested.rest()
    assert forwarder.pace.bytes_wanted == rested.bytes_wanted == UploadPacer().bytes_wanted


def test_only_a_request_that_could_be_smaller_is_abandoned():
    assert paced(2**20).patience_s(2**20) < 3
    assert paced(2**20, busy_s=7).patience_s(2**20) > 4 * 7
    assert paced(2**20).patience_s(1000) == UploadPacer().patience_s(2**20) == float("inf")


def test_acknowledgements_are_published_on_change_and_never_for_control_logs():
    venue = Venue()
    settlement = venue.device("settlement", Role.SETTLEMENT)
    log = LogWriter(venue.device("bar A", Role.READER))
    data = sign_acknowledgement(settlement.sign, receipt_about(log, settlement))
    verified = verify_acknowledgement(data, venue.root)
    queue = AcknowledgementQueue()
    queue.offer(verified, Lane.CONTROL, 0.0)
    queue.offer(verified, None, 0.0)
    assert queue.pop_due(0.0) == []
    queue.offer(verified, Lane.MONEY, 0.0)
    assert queue.pop_due(0.0) == [data]
    queue.offer(verified, Lane.MONEY, 1.0)
    assert queue.pop_due(100.0) == []


def test_acknowledgement_waits_a_bounded_time_for_verification():
    venue = Venue()
    settlement = venue.device("settlement", Role.SETTLEMENT)
    log = LogWriter(venue.device("bar A", Role.READER))
    early = replace(receipt_about(log, settlement), verified_up_to=0)
    verified = verify_acknowledgement(sign_acknowledgement(settlement.sign, early), venue.root)
    queue = AcknowledgementQueue()
    queue.offer(verified, Lane.MONEY, 10.0)
    assert queue.pop_due(10.0) == []
    assert queue.pop_due(10.0 + ACK_DELAY_S_MAX) == [verified.data]
