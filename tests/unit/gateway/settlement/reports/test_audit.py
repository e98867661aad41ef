"""Quarantine reasons are stored text that audits compare, so rewording one would fail a released ledger's audit."""

import pytest

from gateway.settlement.audit import audit
from mesh.core.certificate import parse_venue_root
from tests.support.processes.event import unpack_event
from tests.support.settlement.stores import SqliteLedgers


@pytest.mark.full
def test_released_ledger_with_quarantined_entries_passes_the_audit(tmp_path):
    """0.1b posted bodies of eight kinds from the fuzzers' corpus, and corrupted revocations and fork proofs."""
    unpack_event("68aeeda-quarantine", tmp_path)
    root = parse_venue_root((tmp_path / "root.der").read_bytes())
    assert audit(tmp_path, root).differences == ()
    with SqliteLedgers().open(tmp_path, root) as ledger:
        assert len({entry.reason for entry in ledger.reports.set_aside(1000)}) > 40
