"""Acknowledgement batches in the view: forgeries, evidence, and what a checkpoint keeps."""

import pytest

from mesh.core.tables import Tables
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.formats.acknowledgement import decode_acknowledgement, encode_origin, peek_head
from mesh.payments.views.settlement.acknowledgements import AcknowledgementsView
from tests.support.devices.saved_tables import save
from tests.support.settlement.epochs import GATEWAY, OTHER, OWN, SERVICES, VENUE, batch, epoch, receipt, succession

SERVICE = SERVICES[0]


def test_forged_batch_neither_settles_nor_displaces_anything():
    view = AcknowledgementsView(VENUE.root, {OWN})
    view.fold_batch(batch(SERVICE, 0, {OWN: 3}))
    for forged in (
        batch(SERVICE, 0, {OWN: 9})[:-64] + bytes(64),
        batch(SERVICE, 1, {OWN: 0})[:-64] + bytes(64),
        batch(GATEWAY, 0, {OWN: 9}),
        receipt(SERVICE, 0, OWN, 9),
    ):
        view.fold_batch(forged)
    assert (view.safe_seq(OWN), view.own_progress, view.batch_count) == (3, 1, 1)
    view.fold_batch(batch(SERVICE, 0, {OWN: 4}))
    assert (view.safe_seq(OWN), view.own_progress, view.batch_count) == (4, 2, 2)


def test_batch_does_not_make_an_individual_acknowledgement_redundant():
    view = AcknowledgementsView(VENUE.root, set())
    view.fold_batch(batch(SERVICE, 0, {OTHER: 3}))
    same, later = (decode_acknowledgement(receipt(SERVICE, 0, OTHER, seq)) for seq in (3, 4))
    assert (view.is_covered(same), view.is_covered(later), view.is_redundant(same)) == (True, False, False)


def test_only_the_batches_that_prove_a_head_are_kept():
    tables = Tables()
    view = AcknowledgementsView(VENUE.root, set(), tables=tables)
    first = batch(SERVICE, 0, {OWN: 1, OTHER: 1})
    view.fold_batch(first)
    for seq in range(2, 30):
        tables = save(tables)
        view = AcknowledgementsView(VENUE.root, set(), tables=tables)
        view.fold_batch(last := batch(SERVICE, 0, {OWN: seq}))
    assert view.receipts_beyond(SERVICE.certificate, epoch(0), {}) == [last, first]
    assert view.receipts_beyond(SERVICE.certificate, epoch(0), {}, since=0) == [last]
    assert view.receipts_beyond(SERVICE.certificate, epoch(0), {OWN: 29}) == [first]
    assert len(save(tables).saved.keys("ack batches")) == 2
    view.fold_succession(succession(SERVICE, 1, [0]))
    assert {name for name, _ in save(tables).saved.values} == {"ack services", "ack epochs"}


def test_pending_verifications_survive_a_restart():
    tables = Tables()
    view = AcknowledgementsView(VENUE.root, set(), tables=tables)
    for seq in (1, 2, 3):
        view.fold(receipt(SERVICE, 0, OTHER, seq), carrier=b"gateway")
    view.fold(receipt(SERVICE, 0, OTHER, 9)[:-64] + bytes(64), carrier=b"forger")
    view = AcknowledgementsView(VENUE.root, set(), tables=save(tables))
    assert (view.safe_seq(OTHER), view.verify_next(), view.safe_seq(OTHER), view.verify_next()) == (1, True, 3, False)


@pytest.mark.parametrize("seq", [0, 23, 24, 255, 256, 65_535, 65_536, ENTRY_SEQ_MAX])
def test_peeking_agrees_with_decoding(seq):
    data, der = receipt(SERVICE, 0, OTHER, seq), SERVICE.certificate.der
    assert peek_head(data, encode_origin(epoch(0), der)) == (OTHER, seq)
    assert peek_head(data, encode_origin(epoch(1), der)) is None
    assert peek_head(data[:19] + data[-64:], encode_origin(epoch(0), der)) is None
