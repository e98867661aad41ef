"""An independent audit agrees with the readers and the ledger to the cent.

The oracle, `tools/audit/accounts/run.py`, was written from docs/spec/ and imports no production code.
"""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.settlement.api.service import check_signatures
from gateway.settlement.reports.report import ledger_report
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.chain import encode_batch
from tests.support.histories.nights import OLDER_RULES, nights, split_into_batches
from tests.support.replication.network import runs_of
from tests.support.settlement.auditor import (
    Deliveries,
    Night,
    assert_matches_ledger,
    assert_matches_views,
    audit,
    build_views,
)
from tests.support.tiers import costly_examples

# -- Results of the production code ---------------------------------------------------------------------------------


def build_ledger_report(ledgers, arrived):
    offered = [OfferedBatch(run.log_id, len(run.entries), encode_batch(run.entries)) for run in arrived.runs]
    with ledgers.new(arrived.root) as ledger:
        for _ in offered:
            # Retry batches that arrived before their predecessors.
            if all(outcome.code is not BatchStatus.NEED for outcome in ledger.accept(offered)):
                break
        while arrived.forged and (work := ledger.next_unverified_logs(7)):
            ledger.mark_all_verified(check_signatures(work))
        return ledger_report(ledger)


# -- Comparison -----------------------------------------------------------------------------------------------------


def assert_audit_matches_ledger_and_devices(ledgers, night, seed):
    rng = random.Random(seed)
    config, *logs = night.logs
    runs = [*runs_of(config), *split_into_batches(logs, rng)]
    runs += rng.choices(runs, k=4)
    arrived = Deliveries(night.root, rng.sample(runs, len(runs)))
    views = build_views(arrived)
    books = audit(arrived, rng, views.money_rules())
    assert_matches_ledger(books, build_ledger_report(ledgers, arrived))
    assert_matches_views(books, views)


def assert_audit_matches_a_device_with_gaps(night, seed):
    rng = random.Random(seed)
    config, *logs = night.logs  # Without its configuration, a device would apply version 1.
    runs = [run for run in split_into_batches(logs, rng) if run.first_seq == 0 or rng.random() < 0.8]
    arrived = Deliveries(night.root, [*runs_of(config), *runs])
    views = build_views(arrived)
    assert_matches_views(audit(arrived, rng, views.money_rules()), views)


@pytest.mark.full
@pytest.mark.proves("C5")
@settings(max_examples=costly_examples(100))
@given(nights(), st.integers(0, 2**32))
def test_a_stranger_comes_to_the_books_of_the_settlement_service_and_of_every_device(ledgers, night, seed):
    assert_audit_matches_ledger_and_devices(ledgers, night, seed)


@settings(max_examples=costly_examples(100))
@given(nights(), st.integers(0, 2**32))
def test_a_stranger_and_a_device_that_lack_the_same_entries_say_the_same(night: Night, seed: int) -> None:
    assert_audit_matches_a_device_with_gaps(night, seed)


@pytest.mark.full
@settings(max_examples=costly_examples(50))
@given(nights(OLDER_RULES), st.integers(0, 2**32))
def test_audit_agrees_under_older_rules(ledgers, night, seed):
    assert_audit_matches_ledger_and_devices(ledgers, night, seed)
    assert_audit_matches_a_device_with_gaps(night, seed)
