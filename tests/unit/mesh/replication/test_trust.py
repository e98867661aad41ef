"""Trust in entries after forks and revocations, in every order of arrival."""

import hashlib
from itertools import permutations

import pytest

from mesh.core.chain import EntryBatch
from mesh.core.entry import Position
from mesh.core.revocation import RevocationStatement
from mesh.replication.trust import LogTrust, TrustView

LOG, OTHER_LOG = b"L" * 16, b"M" * 16
SERIAL, OTHER_SERIAL = 7, 8
ZERO_ID = bytes(32)


def chain(name, first_seq, last_seq):
    return [hashlib.sha256(f"{name} {seq}".encode()).digest() for seq in range(first_seq, last_seq + 1)]


MAIN = chain("main", 0, 9)
FORGED = [*MAIN[:4], *chain("forged", 4, 8)]
"""A fork after entry 3."""


def segment(ids, first_seq, last_seq):
    return first_seq, ids[first_seq - 1] if first_seq else ZERO_ID, ids[first_seq : last_seq + 1]


def revocation(*cutoff, serial=SERIAL, number=1):
    positions = {log_id: Position(seq, identifier) for log_id, seq, identifier in cutoff}
    return RevocationStatement(serial, number, positions, repr((serial, number, sorted(cutoff))).encode())


def view_of(*segments):
    trust = TrustView()
    trust.open_log(LOG, SERIAL)
    for item in segments:
        trust.hold(LOG, *item)
    return trust


def trusted_seqs(trust, ids, log_id=LOG):
    return [seq for seq, identifier in enumerate(ids) if trust.counts(log_id, seq, identifier)]


# -- Never revoked -------------------------------------------------------------------------------------------------


def test_stored_entries_are_trusted_by_default():
    trust = view_of(segment(MAIN, 0, 9))
    assert trusted_seqs(trust, MAIN) == list(range(10))
    assert trust.log_trust(LOG) == LogTrust(None, False, (), 9)
    assert trust.contested_from(LOG) is None
    assert trust.version == 0
    assert view_of().log_trust(LOG) == LogTrust(None, False, (), None)


@pytest.mark.parametrize(("from_seq", "counted_to"), [(0, None), (1, 0), (4, 3), (9, 8), (10, 9), (11, 9)])
def test_entries_before_a_fork_stay_trusted(from_seq, counted_to):
    trust = view_of(segment(MAIN, 0, 9))
    trust.contest(LOG, from_seq)
    assert trusted_seqs(trust, MAIN) == list(range(min(10, from_seq)))
    assert trust.log_trust(LOG) == LogTrust(from_seq, False, (), counted_to)
    assert trust.contested_from(LOG) == from_seq


def test_genesis_stays_trusted_after_a_fork():
    trust = view_of(segment(MAIN, 0, 0))
    assert trust.log_trust(LOG).counted_to == 0
    trust.contest(LOG, 1)
    assert trust.log_trust(LOG) == LogTrust(1, False, (), 0)


def test_lowest_untrusted_seq_wins():
    trust = view_of()
    versions = []
    for seq, expected in ((5, 5), (7, 5), (5, 5), (4, 4)):
        trust.contest(LOG, seq)
        versions.append(trust.version)
        assert trust.contested_from(LOG) == expected
    assert versions == [1, 1, 1, 2]


def test_open_log_is_idempotent():
    trust = view_of(segment(MAIN, 0, 3))
    trust.contest(LOG, 2)
    trust.open_log(LOG, OTHER_SERIAL)
    assert trust.log_trust(LOG) == LogTrust(2, False, (), 1)
    assert (trust.logs_of(SERIAL), trust.logs_of(OTHER_SERIAL)) == ([LOG], [])


def test_logs_of_a_device_are_listed_by_id():
    trust = TrustView()
    for log_id, serial in ((b"c", 7), (b"a", 7), (b"d", 8), (b"b", 7)):
        trust.open_log(log_id * 16, serial)
    assert trust.logs_of(7) == [b"a" * 16, b"b" * 16, b"c" * 16]
    assert trust.logs_of(9) == []


def test_logs_are_independent():
    trust = view_of(segment(MAIN, 0, 9))
    trust.open_log(OTHER_LOG, OTHER_SERIAL)
    trust.contest(OTHER_LOG, 0)
    trust.revoke(revocation(serial=OTHER_SERIAL))
    assert trusted_seqs(trust, MAIN) == list(range(10))
    assert trust.log_trust(LOG) == LogTrust(None, False, (), 9)


# -- Revoked -------------------------------------------------------------------------------------------------------


@pytest.mark.proves("M7")
def test_latest_cutoff_trusts_exactly_its_entry_and_ancestors():
    trust = view_of(segment(MAIN, 0, 9))
    for number, cutoff in enumerate((0, 8, 1, 9, 4), 1):
        trust.revoke(revocation((LOG, cutoff, MAIN[cutoff]), number=number))
        for _ in range(2):
            assert trust.log_trust(LOG) == LogTrust(None, True, (Position(cutoff, MAIN[cutoff]),), cutoff)
            assert trusted_seqs(trust, MAIN) == list(range(cutoff + 1))


@pytest.mark.proves("M7")
def test_cutoff_overrides_forks_and_bad_signatures():
    trust = view_of(segment(MAIN, 0, 9), segment(FORGED, 4, 8))
    trust.contest(LOG, 2)
    trust.revoke(revocation((LOG, 6, MAIN[6])))
    assert (trusted_seqs(trust, MAIN), trusted_seqs(trust, FORGED)) == ([0, 1, 2, 3, 4, 5, 6], [0, 1, 2, 3])
    assert trust.log_trust(LOG) == LogTrust(2, True, (Position(6, MAIN[6]),), 6)


def test_log_without_a_cutoff_is_entirely_untrusted():
    trust = view_of(segment(MAIN, 0, 9))
    trust.revoke(revocation())
    assert trusted_seqs(trust, MAIN) == []
    assert trust.log_trust(LOG) == LogTrust(None, True, (None,), None)


def test_ids_are_compared_by_16_byte_prefix():
    trust = view_of(segment(MAIN, 0, 9))
    trust.revoke(revocation((LOG, 5, MAIN[5])))
    assert trust.counts(LOG, 5, MAIN[5][:16])
    assert not trust.counts(LOG, 5, MAIN[5][:15] + bytes([MAIN[5][15] ^ 1]) + MAIN[5][16:])
    assert not trust.counts(LOG, 4, MAIN[5])


@pytest.mark.proves("M7")
def test_only_a_revocation_cuts_entries_off():
    trust = view_of(segment(MAIN, 0, 9))
    trust.contest(LOG, 3)
    assert not any(trust.is_cut_off(LOG, seq, MAIN[seq]) for seq in range(10)), "a fork cuts nothing off"
    assert not trust.is_cut_off(OTHER_LOG, 0, MAIN[0]), "nor does being unknown here"
    trust.revoke(revocation((LOG, 5, MAIN[5])))
    assert [seq for seq in range(10) if trust.is_cut_off(LOG, seq, MAIN[seq])] == [6, 7, 8, 9]


ARRIVALS = (
    segment(MAIN, 0, 2),
    segment(MAIN, 2, 6),
    segment(MAIN, 7, 9),
    segment(FORGED, 3, 5),
    segment(FORGED, 6, 8),
)


def reachable(stored, seq, identifier):
    """Reference implementation: walk from an entry through its stored ancestors."""
    prevs = {
        (first + at, item): ids[at - 1] if at else prev for first, prev, ids in stored for at, item in enumerate(ids)
    }
    found = set()
    while (seq, identifier) in prevs:
        found.add((seq, identifier))
        seq, identifier = seq - 1, prevs[seq, identifier]
    return found


@pytest.mark.proves("M7", "M3")
@pytest.mark.parametrize(
    ("ids", "cutoff"), [(MAIN, 8), (MAIN, 3), (FORGED, 7)], ids=["main", "before the fork", "forged"]
)
def test_segments_are_trusted_once_linked_to_the_cutoff(ids, cutoff):
    for order in permutations(ARRIVALS):
        trust = view_of()
        trust.revoke(revocation((LOG, cutoff, ids[cutoff])))
        for number, item in enumerate(order, 1):
            trust.hold(LOG, *item)
            assert trust.version == 1 + number
            expected = reachable(list(order[:number]), cutoff, ids[cutoff])
            assert {(seq, MAIN[seq]) for seq in trusted_seqs(trust, MAIN)} == expected & set(enumerate(MAIN))
            assert {(seq, FORGED[seq]) for seq in trusted_seqs(trust, FORGED)} == expected & set(enumerate(FORGED))
            assert trust.log_trust(LOG).counted_to == max((seq for seq, _ in expected), default=None)
        for item in order:
            trust.hold(LOG, *item)
        assert trust.version == 1 + len(order), "duplicates change nothing"


def test_duplicates_use_no_memory():
    for order in permutations(ARRIVALS):
        trust = view_of(*order)
        stored = trust._logs[LOG].ids.segments()
        sizes = [len(item.ids) for item in stored]
        for item in order:
            trust.hold(LOG, *item)
        assert [len(item.ids) for item in stored] == sizes
        assert len(sizes) <= 3
        known = {(seq, item.id_at(seq)) for item in stored for seq in range(item.first_seq, item.end_seq)}
        assert known == {(seq, ids[seq][:16]) for ids in (MAIN, FORGED) for seq in range(len(ids))}


def test_adjacent_segments_merge():
    for order in permutations([segment(MAIN, 0, 2), segment(MAIN, 3, 3), segment(MAIN, 4, 6), segment(MAIN, 7, 9)]):
        [item] = view_of(*order)._logs[LOG].ids.segments()
        assert (item.first_seq, item.prev, bytes(item.ids)) == (0, bytes(16), b"".join(i[:16] for i in MAIN))
        assert item.end_seq == 10


@pytest.mark.parametrize(
    ("second", "joined"),
    [(segment(MAIN, 2, 5), 1), (segment(MAIN, 0, 5), 1), (segment(MAIN, 3, 4), 1), (segment(FORGED, 2, 6), 2)],
)
def test_overlapping_segment_adds_only_new_entries(second, joined):
    trust = view_of(segment(MAIN, 0, 4), second)
    stored = trust._logs[LOG].ids.segments()
    total = {(seq, i) for first, _, ids in (segment(MAIN, 0, 4), second) for seq, i in enumerate(ids, first)}
    assert (len(stored), sum(len(item.ids) for item in stored)) == (joined, 16 * len(total))


def test_same_ids_at_another_seq_and_other_ids_at_one_seq_are_not_joined():
    trust = view_of(segment(MAIN, 0, 2), (4, MAIN[2], MAIN[4:6]), (3, MAIN[1], MAIN[3:4]))
    assert sorted((item.first_seq, item.end_seq) for item in trust._logs[LOG].ids.segments()) == [
        (0, 3),
        (3, 4),
        (4, 6),
    ]


def test_batch_is_stored_with_its_place_and_its_ids():
    fields = [(1, LOG, seq, MAIN[seq - 1], 0, 999, b"") for seq in (4, 5)]
    trust = view_of()
    trust.fold(EntryBatch(LOG, [b"", b""], fields, MAIN[4:6]))
    [item] = trust._logs[LOG].ids.segments()
    assert (item.first_seq, item.prev, bytes(item.ids)) == (4, MAIN[3][:16], MAIN[4][:16] + MAIN[5][:16])


# -- Version counter ---------------------------------------------------------------------------------------------------


def test_version_increases_only_when_trust_may_change():
    trust = view_of(segment(MAIN, 0, 3))
    assert trust.version == 0, "a trusted device's new entries change nothing about the old ones"
    trust.revoke(revocation((LOG, 6, MAIN[6])))
    assert trust.version == 1
    trust.revoke(revocation((LOG, 6, MAIN[6])))
    assert trust.version == 1
    trust.hold(LOG, *segment(MAIN, 1, 2))
    assert trust.version == 1
    trust.hold(LOG, *segment(MAIN, 3, 5))
    assert trust.version == 2
    trust.revoke(revocation((LOG, 2, MAIN[2]), number=2))
    assert trust.version == 3
    trust.revoke(revocation((LOG, 9, MAIN[9])))
    assert trust.version == 3, "an older statement is superseded"


# -- Contradictions ------------------------------------------------------------------------------------------------


@pytest.mark.proves("M7")
@pytest.mark.parametrize(
    ("item", "other", "expected"),
    [
        ((LOG, 8, MAIN[8]), (LOG, 5, MAIN[5]), 5),
        ((LOG, 8, MAIN[8]), (LOG, 7, FORGED[7]), 3),
        ((LOG, 4, MAIN[4]), (LOG, 4, FORGED[4]), 3),
        ((LOG, 0, MAIN[0]), (LOG, 8, MAIN[8]), 0),
        ((LOG, 8, MAIN[8]), (OTHER_LOG, 8, MAIN[8]), None),
        ((LOG, 8, MAIN[8]), (LOG, 8, ZERO_ID), None),
    ],
)
def test_contradictory_cutoffs_trust_their_intersection(item, other, expected):
    for cutoffs in permutations((item, other)):
        for order in (ARRIVALS, ARRIVALS[::-1]):
            trust = view_of(*order)
            for cutoff in cutoffs:
                trust.revoke(revocation(cutoff))
            to = -1 if expected is None else expected
            assert trusted_seqs(trust, MAIN) == list(range(to + 1))
            assert trusted_seqs(trust, FORGED) == list(range(min(to, 3) + 1))
            assert trust.log_trust(LOG).counted_to == expected
            assert len(trust.log_trust(LOG).cuts) == 2


def test_disjoint_cutoffs_trust_nothing():
    unrelated = chain("strange", 0, 5)
    trust = view_of(segment(MAIN, 0, 9), segment(unrelated, 0, 5))
    for cutoff in ((LOG, 8, MAIN[8]), (LOG, 5, unrelated[5])):
        trust.revoke(revocation(cutoff))
    assert (trusted_seqs(trust, MAIN), trusted_seqs(trust, unrelated)) == ([], [])
    assert trust.log_trust(LOG).counted_to is None
