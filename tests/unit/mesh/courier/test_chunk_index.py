"""Deterministic chunk boundaries, download order and superseded chunks."""

from __future__ import annotations

import random
from itertools import pairwise

import pytest

from mesh.core.entry import entry_id
from mesh.core.kinds import Kind, Lane, Role
from mesh.courier.chunk_index import Chunk, ChunkedChain, chunks_to_offer, superseded_chunks
from mesh.courier.parcels import TIP_BYTES, ChunkName
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENTRY_BODY_BYTES_MAX
from tests.factory import LogWriter, Venue, Wristband

VENUE = Venue()
BAR_A, BAR_B = VENUE.device("bar A", Role.READER), VENUE.device("bar B", Role.READER)
TILL = VENUE.device("till", Role.TILL)


def chunks_of(log: LogWriter, lane: Lane = Lane.MONEY, *, upto: int | None = None) -> list[Chunk]:
    chain = ChunkedChain(log.log_id, lane)
    chain.extend(log.entries[:upto])
    return chain.chunks


@pytest.mark.parametrize("seed", range(4))
def test_chunk_boundaries_do_not_depend_on_batching(seed: int) -> None:
    rng = random.Random(seed)
    log = LogWriter(BAR_A, Lane.CONTROL)
    for _ in range(1400):
        log.append(999, bytes(rng.choice((10, 10, 10, 500, ENTRY_BODY_BYTES_MAX // 8))))
    whole, chain = chunks_of(log, Lane.CONTROL), ChunkedChain(log.log_id, Lane.CONTROL)
    while chain.next_seq < len(log.entries):
        chain.extend(log.entries[chain.next_seq : chain.next_seq + rng.randint(1, 700)])
    assert chain.chunks == whole
    assert len(whole) > 2
    for chunk in whole:
        first, last = chunk.name.first_seq, chunk.name.last_seq
        assert last - first < BATCH_ENTRIES_MAX and chunk.size_bytes <= BATCH_BYTES_MAX
        assert chunk.name.tip == entry_id(log.entries[last])[:TIP_BYTES]
    assert all(after.name.first_seq == before.name.last_seq + 1 for before, after in pairwise(whole))


def test_largest_unsettled_amount_goes_first_and_telemetry_last() -> None:
    till, few, much, settled = LogWriter(TILL), LogWriter(BAR_A), LogWriter(BAR_B), LogWriter(BAR_B, number=1)
    for number, (log, amount) in enumerate(((few, 100), (much, 900), (settled, 2000)), 1):
        band = Wristband(VENUE, number)
        band.issue(till, 3000)
        band.sell(log, amount)
    control, latency = LogWriter(BAR_A, Lane.CONTROL), LogWriter(BAR_A, Lane.TELEMETRY)
    control.append(Kind.RECEIPT, b"")
    chunks = [
        *chunks_of(latency, Lane.TELEMETRY),
        *chunks_of(settled),
        *chunks_of(few),
        *chunks_of(control, Lane.CONTROL),
        *chunks_of(much),
        *chunks_of(till),
    ]
    offered = chunks_to_offer(chunks, set(), set(), lambda name: name.log_id == settled.log_id)
    assert [chunk.name.log_id for chunk in offered] == [
        log.log_id for log in (till, much, few, control, settled, latency)
    ]


def test_phone_that_has_more_of_a_log_is_offered_none_of_it_unless_it_forked() -> None:
    log = LogWriter(BAR_A)
    for _ in range(5):
        log.append(999, b"")
    short, long = chunks_of(log, upto=3), chunks_of(log)
    assert chunks_to_offer(short, {long[0].name}, set(), lambda name: False) == []
    assert chunks_to_offer(short, {long[0].name}, {log.log_id}, lambda name: False) == short
    assert chunks_to_offer(long, {short[0].name}, set(), lambda name: False) == long


def test_chunk_is_superseded_only_by_a_verified_longer_one() -> None:
    short, long = ChunkName(bytes(16), 0, 3, bytes(8)), ChunkName(bytes(16), 0, 9, bytes(8))
    other = ChunkName(bytes(16), 512, 600, bytes(8))
    assert list(superseded_chunks([short, long, other], lambda name: True)) == [short]
    assert list(superseded_chunks([short, long, other], lambda name: name != long)) == []


def test_key_chunks_cover_a_long_log_under_distinct_names():
    log = LogWriter(VENUE.device("office", Role.MANAGER), Lane.CONTROL)
    for _ in range(30):
        log.append(Kind.BUNDLE_KEY, bytes(27_000))
    whole, stepwise = (ChunkedChain(log.log_id, Lane.CONTROL, is_manager_log=True) for _ in range(2))
    whole.extend(log.entries)
    for entry in log.entries:
        stepwise.extend([entry])
    assert stepwise == whole
    names = [chunk.name for chunk in whole.key_chunks]
    assert {seq for name in names for seq in range(name.first_seq, name.last_seq + 1)} == set(range(1, 31))
    assert {name.first_seq for name in names}.isdisjoint(chunk.name.first_seq for chunk in whole.chunks)
