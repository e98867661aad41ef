"""Building and caching double-spend proofs."""

from mesh.core.entry import SIGNATURE_BYTES
from mesh.core.kinds import Role
from mesh.limits import DOUBLE_SPEND_TAPS_MAX
from mesh.payments.device.proofs import DoubleSpendProofs, find_signed_tap
from mesh.replication.events import SignatureFailed
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.replication.batches import genesis_of
from tests.support.replication.network import runs_of
from tests.support.rules import make_wristbands_view

VENUE = Venue("Proofs")
BAND = Wristband(VENUE, 1)
BAND.issue(LogWriter(VENUE.device("till", Role.TILL)), 5000)
LOGS = [LogWriter(VENUE.device(f"bar {number}", Role.READER)) for number in range(DOUBLE_SPEND_TAPS_MAX + 1)]
for _number, _log in enumerate(LOGS):
    BAND.clone().sell(_log, 100 + _number)


def conflict_of(logs):
    cards = make_wristbands_view()
    for log in logs:
        cards.open_log(log.log_id, genesis_of(log))
        cards.fold(runs_of(log)[0])
    (conflict,) = cards.conflicts(BAND.card)
    return conflict


def read(taps, *forged):
    """Read taps from their logs, zeroing the signatures of the `forged` ones."""
    found = {}
    for tap in taps:
        log = next(log for log in LOGS if log.log_id == tap.log_id)
        entry = log.entries[tap.seq]
        entry = entry[:-SIGNATURE_BYTES] + bytes(SIGNATURE_BYTES) if tap in forged else entry
        found[tap] = find_signed_tap(tap, log.entries[0], [log.entries[0], entry])
    return found


def test_taps_of_a_stored_proof_are_not_read_again():
    proofs, conflict = DoubleSpendProofs(VENUE.root), conflict_of(LOGS[:2])
    proof, forged = proofs.prove(conflict, read(proofs.to_read([conflict])))
    assert proof is not None and forged == []
    ((_, new),) = proofs.unstored([proof, proof]).items()
    proofs.remember(new)
    assert proofs.unstored([proof]) == {}
    assert proofs.prove(conflict, {}) == (proof, [])
    assert {tap.log_id for tap in proofs.to_read([conflict_of(LOGS[:3])])} == {LOGS[2].log_id}


def test_oversized_conflict_is_proven_by_a_subset():
    proofs, conflict = DoubleSpendProofs(VENUE.root), conflict_of(LOGS)
    taps = proofs.to_read([conflict])
    assert len(taps) == DOUBLE_SPEND_TAPS_MAX < len(conflict.taps)
    proof, _ = proofs.prove(conflict, read(taps))
    assert proof is not None


def test_forged_tap_is_reported_and_the_rest_are_used():
    proofs, three, two = DoubleSpendProofs(VENUE.root), conflict_of(LOGS[:3]), conflict_of(LOGS[:2])
    first = three.taps[0]
    proof, forged = proofs.prove(three, read(list(three.taps), first))
    assert proof is not None and len(proof.taps) == 2
    assert forged == [SignatureFailed(first.log_id, first.seq)]
    assert proofs.prove(two, read(list(two.taps), two.taps[0]))[0] is None
