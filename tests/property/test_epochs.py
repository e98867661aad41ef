"""Settlement across ledger epochs: the view against a plain model, in every format and arrival order, with restarts."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.revocation import parse_revocation
from mesh.core.tables import Tables
from mesh.limits import STORE_EPOCHS_MAX
from mesh.payments.formats.acknowledgement import decode_acknowledgement
from mesh.payments.views.settlement.acknowledgements import AcknowledgementsView
from mesh.replication.trust import TrustView
from tests.support.devices.saved_tables import save
from tests.support.settlement.epochs import GATEWAY, OTHER, OWN, SERVICES, VENUE, batch, receipt, succession

service_numbers, epoch_numbers = st.sampled_from([0, 0, 1]), st.integers(0, 2)


@pytest.mark.proves("B4")
@given(
    receipts=st.lists(st.tuples(service_numbers, epoch_numbers, st.integers(0, 8)), max_size=10),
    successions=st.lists(st.tuples(service_numbers, epoch_numbers, st.sets(epoch_numbers)), max_size=3),
    revoked=st.sets(service_numbers, max_size=1),
    data=st.data(),
)
def test_log_is_settled_as_far_as_every_live_epoch_acknowledged_it(receipts, successions, revoked, data):
    trust, tables = TrustView(), Tables()
    view = AcknowledgementsView(VENUE.root, {OWN}, trust, tables)
    events = [
        *(("fold_succession", succession(SERVICES[s], e, old - {e})) for s, e, old in successions),
        *(("revoke", parse_revocation(VENUE.revocation(SERVICES[s]), VENUE.root)) for s in revoked),
        ("verify", OTHER),
    ]
    for s, e, seq in receipts:
        if data.draw(st.booleans(), label="in a batch"):
            events.append(("fold_batch", batch(SERVICES[s], e, {OWN: seq, OTHER: seq})))
        else:
            events += [("fold", receipt(SERVICES[s], e, log, seq)) for log in (OWN, OTHER)]
    for method, argument in data.draw(st.permutations(events)):
        progress = view.own_progress
        getattr(trust if method == "revoke" else view, method)(argument)
        assert view.own_progress >= progress
        if data.draw(st.booleans(), label="restart"):
            tables = save(tables)
            view = AcknowledgementsView(VENUE.root, {OWN}, trust, tables)
    view.verify(OTHER)

    known = {(s, e) for s, e, _ in receipts + successions if s not in revoked}
    live = known - {(s, dead) for s, e, old in successions for dead in old - {e}}
    expected = min((max((seq for s, e, seq in receipts if (s, e) == one), default=-1) for one in live), default=-1)
    if {s for s, _ in known} != {s for s, _ in live}:
        expected = -1
    assert view.safe_seq(OWN) == view.safe_seq(OTHER) == expected


@pytest.mark.parametrize("signer", [SERVICES[1], GATEWAY], ids=["another service", "a gateway"])
def test_only_its_own_service_supersedes_an_epoch(signer):
    view = AcknowledgementsView(VENUE.root, {OWN})
    view.fold(receipt(SERVICES[0], 0, OWN, 3))
    view.fold(receipt(signer, 1, OWN, 8))
    view.fold_succession(succession(signer, 1, [0]))
    assert view.safe_seq(OWN) == 3


def test_stolen_service_cannot_use_up_the_epochs_of_its_replacement():
    trust = TrustView()
    view = AcknowledgementsView(VENUE.root, {OWN}, trust)
    for number in range(2 * STORE_EPOCHS_MAX):
        view.fold(receipt(SERVICES[0], number, OWN, 99))
    view.fold(receipt(SERVICES[1], 999, OWN, 5))
    trust.revoke(parse_revocation(VENUE.revocation(SERVICES[0]), VENUE.root))
    assert view.safe_seq(OWN) == 5


def test_receipt_of_a_new_epoch_is_not_redundant():
    view = AcknowledgementsView(VENUE.root, {OWN})
    view.fold(receipt(SERVICES[0], 0, OWN, 8))
    assert view.is_redundant(decode_acknowledgement(receipt(SERVICES[0], 0, OWN, 3)))
    assert not view.is_redundant(decode_acknowledgement(receipt(SERVICES[0], 1, OWN, 3)))
    assert not view.is_redundant(decode_acknowledgement(receipt(SERVICES[1], 0, OWN, 3)))
