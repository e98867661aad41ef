"""How the office's ledger responds to the epochs of its copies."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from gateway.settlement.api import epochs
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import SuccessionRequest
from mesh.payments.formats.succession import sign_succession
from tests.support.settlement.epochs import SERVICES, VENUE, epoch

SERVICE = SERVICES[0]


@pytest.fixture
def ledger(tmp_path):
    with closing(SqliteLedger(tmp_path / "settlement.db", VENUE.root)) as ledger:
        yield ledger


def test_succession_is_not_contested(ledger):
    handler, own = epochs.SuccessionHandler(ledger, SERVICE.certificate, yields_to_copies=True), ledger.epoch
    takeover = sign_succession(SERVICE.sign, epoch(2), [own], SERVICE.certificate.der)
    with pytest.raises(epochs.DuplicateService, match="taken over"):
        handler.decide(SuccessionRequest((epoch(2),), (takeover,)))
    assert ledger.epoch == own


@pytest.mark.parametrize(("is_original", "patience_s"), [(False, 20), (True, 60)])
def test_unknown_epoch_is_ended_only_after_its_succession_could_have_arrived(
    ledger, monkeypatch, is_original, patience_s
):
    ledger.is_original = is_original
    handler = epochs.SuccessionHandler(ledger, SERVICE.certificate, yields_to_copies=True)

    def ended_at(now_s):
        monkeypatch.setattr(epochs, "time", SimpleNamespace(monotonic=lambda: now_s))
        return handler.decide(SuccessionRequest((epoch(2),)))[1]

    assert ended_at(1000) == ended_at(999 + patience_s) == set()
    assert ended_at(1000 + patience_s) == {epoch(2)}
