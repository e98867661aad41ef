"""Construction of double-spend proofs, and each way in which one can be invalid."""

from itertools import permutations

import pytest

from mesh.core.certificate import ForeignVenue
from mesh.core.codec import TooLarge, encode
from mesh.core.entry import BadSignature, decode_entry, entry_id
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.errors import PeerError
from mesh.limits import DOUBLE_SPEND_BYTES_MAX, DOUBLE_SPEND_TAPS_MAX
from mesh.payments.entries.tap_validation import ValidTap, author_of, read_tap
from mesh.payments.views.wristbands.evidence import (
    DoubleSpendProof,
    InvalidProof,
    SignedTap,
    is_tap,
    make_proof,
    verify_proof,
)
from tests.support.factory import LogWriter, Venue, Wristband

VENUE = Venue("Evidence exactly")
TILL = VENUE.device("till", Role.TILL)
BARS = [VENUE.device(f"bar {number}", Role.READER) for number in range(DOUBLE_SPEND_TAPS_MAX + 1)]


BAND, TILL_LOG = Wristband(VENUE, 1), LogWriter(TILL)
BAND.issue(TILL_LOG, 5000)
LOGS = [LogWriter(bar) for bar in BARS]
for _number, _log in enumerate(LOGS):
    BAND.clone().sell(_log, 100 + _number)


def pair(log, seq=1):
    return log.entries[0], log.entries[seq]


PAIRS = sorted((pair(log) for log in LOGS), key=lambda item: entry_id(item[1]))
TWO = PAIRS[:2]


def encode_proof(pairs, *, version=1, root=VENUE.root.der):
    return encode([version, root, [list(item) if isinstance(item, tuple) else item for item in pairs]])


def in_order(*pairs):
    return sorted(pairs, key=lambda item: entry_id(item[1]))


# -- Valid proofs ------------------------------------------------------------------------------------------------------


@pytest.mark.proves("B1", "M4")
def test_proof_identifies_the_wristband_record_and_signers():
    expected = []
    for genesis, tap in TWO:
        log = next(log for log in LOGS if log.entries[0] == genesis)
        entry = decode_entry(tap)
        certificate = log.device.certificate
        read = read_tap(entry.body, author_of(certificate), entry_id=entry_id(tap), log=0, seq=1)
        assert isinstance(read, ValidTap)
        expected.append(SignedTap(genesis, entry, certificate, read))
    consumed = expected[0].tap.fact.consumed
    proof = verify_proof(encode_proof(TWO), VENUE.root)
    assert proof == DoubleSpendProof(encode_proof(TWO), BAND.card, consumed, tuple(expected))
    assert [witness.tap.fact.seq for witness in proof.taps] == [1, 1]
    assert {witness.device.name for witness in proof.taps} <= {bar.certificate.name for bar in BARS}


def test_proof_encoding_is_canonical():
    for order in permutations(PAIRS[:3]):
        proof = make_proof(VENUE.root, order)
        assert proof.data == encode_proof(PAIRS[:3])
        assert proof == verify_proof(proof.data, VENUE.root)


@pytest.mark.parametrize("count", [2, 3, DOUBLE_SPEND_TAPS_MAX])
def test_two_to_sixteen_taps_make_a_proof(count):
    assert len(verify_proof(encode_proof(PAIRS[:count]), VENUE.root).taps) == count


# -- Invalid proofs ----------------------------------------------------------------------------------------------------


MALFORMED_PAIRS = [[PAIRS[1][0]], [*PAIRS[1], b""], [PAIRS[1][0], "tap"], ["genesis", PAIRS[1][1]], 7]


@pytest.mark.parametrize(
    ("data", "message"),
    [
        *((encode_proof(PAIRS[:count]), "2 to 16") for count in (0, 1, DOUBLE_SPEND_TAPS_MAX + 1)),
        *((encode_proof(TWO, version=version), "proof must be") for version in (0, 2, True, b"\x01")),
        (encode_proof(TWO, root="root"), "proof must be"),
        *((encode([1, VENUE.root.der, *rest]), "proof must be") for rest in ([b"taps"], [], [[], 0])),
        *((encode_proof([PAIRS[0], malformed]), r"\[genesis, tap\]") for malformed in MALFORMED_PAIRS),
        (encode_proof(TWO[::-1]), "order"),
        (encode_proof([PAIRS[0], PAIRS[2], PAIRS[1]]), "order"),
    ],
    ids=lambda value: value if isinstance(value, str) else "proof",
)
def test_malformed_proof_is_rejected(data, message):
    with pytest.raises(InvalidProof, match=message):
        verify_proof(data, VENUE.root)


def test_oversized_proof_is_not_decoded():
    with pytest.raises(TooLarge):
        verify_proof(bytes(DOUBLE_SPEND_BYTES_MAX + 1), VENUE.root)


def test_proof_is_valid_only_at_its_own_venue():
    other = Venue("Another")
    with pytest.raises(InvalidProof, match="another venue"):
        verify_proof(encode_proof(TWO), other.root)
    with pytest.raises(InvalidProof, match="another venue"):
        verify_proof(encode_proof(TWO, root=other.root.der), VENUE.root)


def sell(band, device, number, amount=50, tap_id=None):
    log = LogWriter(device, number=number)
    band.tap(log, Operation.SALE, amount, tap_id=tap_id)
    return pair(log)


@pytest.mark.parametrize("count", [1, 2])
def test_taps_must_consume_the_same_record(count):
    other_band, later = Wristband(VENUE, 2), BAND.clone()
    other_band.issue(LogWriter(TILL), 5000)
    sell(later, BARS[0], 91)
    for unrelated in (sell(other_band, BARS[0], 90), sell(later, BARS[1], 92), pair(TILL_LOG)):
        with pytest.raises(InvalidProof, match="same record of the same wristband"):
            verify_proof(encode_proof(in_order(*PAIRS[:count], unrelated)), VENUE.root)


@pytest.mark.proves("S1.16")
def test_duplicate_tap_is_not_a_double_spend():
    first = sell(BAND.clone(), BARS[0], 93, tap_id=b"t" * 16)
    again = sell(BAND.clone(), BARS[0], 94, 60, tap_id=b"t" * 16)
    same_write = sell(BAND.clone(), BARS[0], 95, tap_id=b"u" * 16)
    for pairs in ([first, again], [first, same_write], [first, first], [PAIRS[5], first, again]):
        with pytest.raises(InvalidProof, match="same tap twice"):
            verify_proof(encode_proof(in_order(*pairs)), VENUE.root)


@pytest.mark.proves("M4")
def test_two_devices_under_one_tap_id_are_two_taps():
    pairs = in_order(*(sell(BAND.clone(), bar, 96, 50, tap_id=b"t" * 16) for bar in BARS[:2]))
    assert len(verify_proof(encode_proof(pairs), VENUE.root).taps) == 2


def test_entry_must_be_a_tap_of_the_given_log():
    log = LogWriter(BARS[0], number=97)
    tap = BAND.clone().sell(log, 10)
    log.abort(tap.tap_id, tap.written)
    log.append(999, decode_entry(log.entries[1]).body)
    for seq in (2, 3, 0):
        with pytest.raises(InvalidProof, match="not a tap of the log"):
            verify_proof(encode_proof(in_order(PAIRS[0], pair(log, seq))), VENUE.root)
    with pytest.raises(InvalidProof, match="not a tap of the log"):
        verify_proof(encode_proof([PAIRS[0], (PAIRS[0][0], PAIRS[1][1])]), VENUE.root)


@pytest.mark.parametrize(
    ("device", "lane", "error", "message"),
    [
        (TILL, Lane.MONEY, InvalidProof, "role does not allow"),
        (BARS[0], Lane.CONTROL, InvalidProof, "control lane"),
        (BARS[0], Lane.TELEMETRY, InvalidProof, "telemetry lane"),
        (Venue("Another").device("bar", Role.READER), Lane.MONEY, ForeignVenue, None),
    ],
)
def test_tap_with_the_wrong_role_lane_or_venue_is_rejected(device, lane, error, message):
    log = LogWriter(device, lane, number=98)
    BAND.clone().sell(log, 10)
    with pytest.raises(error, match=message):
        verify_proof(encode_proof(in_order(PAIRS[0], pair(log))), VENUE.root)


def flipped(data):
    return data[:-1] + bytes([data[-1] ^ 1])


def test_forged_signature_of_a_tap_or_of_a_genesis_proves_nothing():
    forged_tap = (PAIRS[1][0], flipped(PAIRS[1][1]))
    with pytest.raises(BadSignature):
        verify_proof(encode_proof(in_order(PAIRS[0], forged_tap)), VENUE.root)
    log = LogWriter(BARS[0], number=99)
    log.entries[0] = flipped(log.entries[0])
    log.log_id = entry_id(log.entries[0])[:16]
    BAND.clone().sell(log, 10)
    with pytest.raises(BadSignature):
        verify_proof(encode_proof(in_order(PAIRS[0], pair(log))), VENUE.root)


def test_invalid_proof_is_not_created():
    with pytest.raises(PeerError):
        make_proof(VENUE.root, [PAIRS[0]])


def test_the_right_tap_of_a_forked_log_is_found_by_its_id():
    log = LogWriter(BARS[0], number=100)
    tap = BAND.clone().sell(log, 10)
    log.abort(tap.tap_id, tap.written)
    log.append(Kind.TAP, b"garbage")
    log.append(999, tap.encode())
    assert not is_tap(log.entries[1], bytes(16))
    assert [data for data in (*log.entries, b"garbage") if is_tap(data, tap.tap_id)] == [log.entries[1]]
