"""Construction of double-spend proofs, and each way in which one can be invalid."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import permutations
from typing import Any, Final

import pytest

from mesh.core.certificate import ForeignVenue
from mesh.core.codec import TooLarge, encode
from mesh.core.entry import BadSignature, decode_entry, entry_id
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.entries.tap_validation import ValidTap, author_of, read_tap
from mesh.errors import PeerError
from mesh.limits import DOUBLE_SPEND_BYTES_MAX, DOUBLE_SPEND_TAPS_MAX
from mesh.views.wristbands.evidence import DoubleSpendProof, InvalidProof, SignedTap, is_tap, make_proof, verify_proof
from tests.factory import EnrolledDevice, LogWriter, Venue, Wristband

VENUE: Final = Venue("Evidence exactly")
TILL: Final = VENUE.device("till", Role.TILL)
BARS: Final = [VENUE.device(f"bar {number}", Role.READER) for number in range(DOUBLE_SPEND_TAPS_MAX + 1)]

Pair = tuple[bytes, bytes]
"""Genesis and tap, raw."""


def issued(number: int = 1) -> Wristband:
    band = Wristband(VENUE, number)
    band.issue(LogWriter(TILL), 5000)
    return band


BAND: Final = issued()
LOGS: Final = [LogWriter(bar) for bar in BARS]
for _number, _log in enumerate(LOGS):
    BAND.clone().sell(_log, 100 + _number)


def pair(log: LogWriter, seq: int = 1) -> Pair:
    return log.entries[0], log.entries[seq]


PAIRS: Final = sorted((pair(log) for log in LOGS), key=lambda one: entry_id(one[1]))
TWO: Final = PAIRS[:2]


def case_of(pairs: Sequence[Any], *, version: Any = 1, root: Any = VENUE.root.der) -> bytes:
    return encode([version, root, [list(one) if isinstance(one, tuple) else one for one in pairs]])


def in_order(*pairs: Pair) -> list[Pair]:
    return sorted(pairs, key=lambda one: entry_id(one[1]))


# -- Valid proofs ------------------------------------------------------------------------------------------------------


@pytest.mark.proves("B1", "M4")
def test_proof_shows_the_wristband_the_record_and_who_signed_what() -> None:
    expected = []
    for genesis, tap in TWO:
        log = next(log for log in LOGS if log.entries[0] == genesis)
        entry = decode_entry(tap)
        certificate = log.device.certificate
        read = read_tap(entry.body, author_of(certificate), entry_id=entry_id(tap), log=0, seq=1)
        assert isinstance(read, ValidTap)
        expected.append(SignedTap(genesis, entry, certificate, read))
    consumed = expected[0].tap.fact.consumed
    case = verify_proof(case_of(TWO), VENUE.root)
    assert case == DoubleSpendProof(case_of(TWO), BAND.card, consumed, tuple(expected))
    assert [witness.tap.fact.seq for witness in case.taps] == [1, 1]
    assert {witness.device.name for witness in case.taps} <= {bar.certificate.name for bar in BARS}


def test_proof_is_the_same_bytes_whoever_makes_it_in_whatever_order() -> None:
    for order in permutations(PAIRS[:3]):
        case = make_proof(VENUE.root, order)
        assert case.data == case_of(PAIRS[:3])
        assert case == verify_proof(case.data, VENUE.root)


@pytest.mark.parametrize("count", [2, 3, DOUBLE_SPEND_TAPS_MAX])
def test_two_to_sixteen_taps_make_a_proof(count: int) -> None:
    assert len(verify_proof(case_of(PAIRS[:count]), VENUE.root).taps) == count


# -- Invalid proofs ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("count", [0, 1, DOUBLE_SPEND_TAPS_MAX + 1])
def test_too_few_or_too_many_taps_are_refused(count: int) -> None:
    with pytest.raises(InvalidProof, match="2 to 16"):
        verify_proof(case_of(PAIRS[:count]), VENUE.root)


@pytest.mark.parametrize(
    "data",
    [
        case_of(TWO, version=0),
        case_of(TWO, version=2),
        case_of(TWO, version=True),
        case_of(TWO, version=b"\x01"),
        case_of(TWO, root="root"),
        encode([1, VENUE.root.der, b"taps"]),
        encode([1, VENUE.root.der]),
        encode([1, VENUE.root.der, [], 0]),
    ],
)
def test_bytes_of_another_shape_are_no_proof(data: bytes) -> None:
    with pytest.raises(InvalidProof, match="proof must be"):
        verify_proof(data, VENUE.root)


def test_proof_is_valid_only_at_its_own_venue() -> None:
    other = Venue("Another")
    with pytest.raises(InvalidProof, match="another venue"):
        verify_proof(case_of(TWO), other.root)
    with pytest.raises(InvalidProof, match="another venue"):
        verify_proof(case_of(TWO, root=other.root.der), VENUE.root)


def test_proof_longer_than_its_bound_is_not_decoded() -> None:
    with pytest.raises(TooLarge):
        verify_proof(bytes(DOUBLE_SPEND_BYTES_MAX + 1), VENUE.root)


@pytest.mark.parametrize("wrong", [[PAIRS[1][0]], [*PAIRS[1], b""], [PAIRS[1][0], "tap"], ["genesis", PAIRS[1][1]], 7])
def test_each_tap_comes_with_its_genesis_and_nothing_else(wrong: object) -> None:
    with pytest.raises(InvalidProof, match=r"\[genesis, tap\]"):
        verify_proof(case_of([PAIRS[0], wrong]), VENUE.root)


def test_taps_the_other_way_round_are_no_proof() -> None:
    with pytest.raises(InvalidProof, match="order"):
        verify_proof(case_of(TWO[::-1]), VENUE.root)
    with pytest.raises(InvalidProof, match="order"):
        verify_proof(case_of([PAIRS[0], PAIRS[2], PAIRS[1]]), VENUE.root)


def sold(band: Wristband, device: EnrolledDevice, number: int, amount: int = 50, tap_id: bytes | None = None) -> Pair:
    log = LogWriter(device, number=number)
    band.tap(log, Operation.SALE, amount, tap_id=tap_id)
    return pair(log)


def another_card() -> Pair:
    """A tap of another card whose record is otherwise as old."""
    return sold(issued(2), BARS[0], 90)


def a_later_record() -> Pair:
    """An honest sale from the record that an honest sale wrote."""
    band = BAND.clone()
    sold(band, BARS[0], 91)
    return sold(band, BARS[1], 92)


def a_first_record() -> Pair:
    """The issue of the same card, which consumed no record."""
    return pair(issued_log())


def issued_log() -> LogWriter:
    log = LogWriter(TILL)
    Wristband(VENUE, 1).issue(log, 5000)
    return log


@pytest.mark.parametrize("other", [another_card, a_later_record, a_first_record])
@pytest.mark.parametrize("beside", [1, 2])
def test_honest_taps_of_other_records_prove_nothing(other: Callable[[], Pair], beside: int) -> None:
    with pytest.raises(InvalidProof, match="same record of the same wristband"):
        verify_proof(case_of(in_order(*PAIRS[:beside], other())), VENUE.root)


@pytest.mark.proves("S1.16")
def test_one_tap_written_twice_or_signed_twice_proves_nothing() -> None:
    first = sold(BAND.clone(), BARS[0], 93, tap_id=b"t" * 16)
    again = sold(BAND.clone(), BARS[0], 94, 60, tap_id=b"t" * 16)
    same_write = sold(BAND.clone(), BARS[0], 95, tap_id=b"u" * 16)
    for pairs in ([first, again], [first, same_write], [first, first], [PAIRS[5], first, again]):
        with pytest.raises(InvalidProof, match="same tap twice"):
            verify_proof(case_of(in_order(*pairs)), VENUE.root)


@pytest.mark.proves("M4")
def test_two_devices_under_one_tap_id_are_two_taps() -> None:
    pairs = in_order(*(sold(BAND.clone(), bar, 96, 50, tap_id=b"t" * 16) for bar in BARS[:2]))
    assert len(verify_proof(case_of(pairs), VENUE.root).taps) == 2


def test_only_a_signed_tap_of_the_log_beside_it_is_evidence() -> None:
    log = LogWriter(BARS[0], number=97)
    tap = BAND.clone().sell(log, 10)
    log.abort(tap.tap_id, tap.written)
    log.append(999, decode_entry(log.entries[1]).body)
    for seq in (2, 3, 0):
        with pytest.raises(InvalidProof, match="not a tap of the log"):
            verify_proof(case_of(in_order(PAIRS[0], pair(log, seq))), VENUE.root)
    with pytest.raises(InvalidProof, match="not a tap of the log"):
        verify_proof(case_of([PAIRS[0], (PAIRS[0][0], PAIRS[1][1])]), VENUE.root)


def test_tap_that_is_invalid_proves_nothing_and_the_reason_is_said() -> None:
    till = LogWriter(TILL, number=98)
    BAND.clone().sell(till, 10)
    with pytest.raises(InvalidProof, match="role does not allow"):
        verify_proof(case_of(in_order(PAIRS[0], pair(till))), VENUE.root)


@pytest.mark.parametrize("lane", [Lane.CONTROL, Lane.TELEMETRY])
def test_tap_in_a_log_that_is_not_for_money_proves_nothing(lane: Lane) -> None:
    log = LogWriter(BARS[0], lane, number=98)
    BAND.clone().sell(log, 10)
    with pytest.raises(InvalidProof, match=f"{lane.name.lower()} lane"):
        verify_proof(case_of(in_order(PAIRS[0], pair(log))), VENUE.root)


def flipped(data: bytes) -> bytes:
    return data[:-1] + bytes([data[-1] ^ 1])


def test_forged_signature_of_a_tap_or_of_a_genesis_proves_nothing() -> None:
    forged_tap = (PAIRS[1][0], flipped(PAIRS[1][1]))
    with pytest.raises(BadSignature):
        verify_proof(case_of(in_order(PAIRS[0], forged_tap)), VENUE.root)
    log = LogWriter(BARS[0], number=99)
    log.entries[0] = flipped(log.entries[0])
    log.log_id = entry_id(log.entries[0])[:16]
    BAND.clone().sell(log, 10)
    with pytest.raises(BadSignature):
        verify_proof(case_of(in_order(PAIRS[0], pair(log))), VENUE.root)


def test_genesis_of_another_venue_proves_nothing() -> None:
    stranger = LogWriter(Venue("Another").device("bar", Role.READER))
    BAND.clone().sell(stranger, 10)
    with pytest.raises(ForeignVenue):
        verify_proof(case_of(in_order(PAIRS[0], pair(stranger))), VENUE.root)


def test_invalid_proof_is_not_created() -> None:
    with pytest.raises(PeerError):
        make_proof(VENUE.root, [PAIRS[0]])


# -- Finding the tap -----------------------------------------------------------------------------------------------


def test_the_right_tap_of_a_forked_log_is_found_by_its_id() -> None:
    log = LogWriter(BARS[0], number=100)
    tap = BAND.clone().sell(log, 10)
    log.abort(tap.tap_id, tap.written)
    log.append(Kind.TAP, b"garbage")
    log.append(999, tap.encode())
    assert is_tap(log.entries[1], tap.tap_id)
    assert not is_tap(log.entries[1], bytes(16))
    assert [is_tap(data, tap.tap_id) for data in (*log.entries, b"garbage")] == [
        False,
        True,
        False,
        False,
        False,
        False,
    ]
