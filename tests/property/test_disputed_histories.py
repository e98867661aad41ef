"""Devices, the ledger, the backends and the independent audit agree on disputed histories (docs/spec/money.md)."""

from collections import Counter, defaultdict
from contextlib import closing
from itertools import combinations_with_replacement, permutations, product

import pytest

from gateway.backends.local_ledger import open_local_ledger
from gateway.office.text import cases as cases_text
from gateway.office.text.cases_json import cases_document, history_document
from gateway.settlement.audit import audit as verify_ledger
from gateway.settlement.cases import open_ledger_cases
from gateway.settlement.reports.report import ledger_report
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.wristbands.cases import find_cases
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.clone_case import BARS, TILL, VENUE, Replica
from tests.support.histories.decisions import upload
from tests.support.histories.disputes import DisputedHistory
from tests.support.rules import config_log
from tests.support.settlement.auditor import assert_matches_ledger, assert_matches_views, audit, build_views
from tests.support.tiers import first_is_quick, seed_sweep


def case_output(source, wristbands):
    """Return the documents and text of `cases list`, `cases show` and `cases history`."""
    cases = cases_document(source, find_cases(source))
    histories = [history_document(source, card) for card in sorted(wristbands)]
    text = [*cases_text.list_lines(cases, only_open=False), *cases_text.show_lines(cases)]
    return cases, histories, text + [line for history in histories for line in cases_text.history_lines(history)]


@pytest.mark.parametrize("seed", seed_sweep(range(150), quick=10))
@pytest.mark.parametrize("has_older_rules", first_is_quick([False, True]))
def test_devices_agree_with_the_audit_in_any_order(seed, has_older_rules):
    history = DisputedHistory(seed, has_older_rules=has_older_rules)
    replica = history.replica()
    wristbands = list(replica.views.cards.cards())
    expected = case_output(replica.source, wristbands), [replica.accepts(chip) for chip in history.chips]
    for share in (1, 0.7):
        arrived = history.deliveries(share)
        replica.views = views = build_views(arrived)
        assert_matches_views(audit(arrived, history.rng, views.money_rules()), views)
        output = case_output(replica.source, views.cards.cards())
        if share == 1:
            assert (output, [replica.accepts(chip) for chip in history.chips]) == expected
        for account in map(views.cards.account, wristbands):
            reimbursed_minor = sum(credit.amount_minor for credit in account.borne if not credit.is_top_up)
            assert 0 <= reimbursed_minor <= sum(max(0, -tap.delta_minor) for tap in account.counted)


@pytest.mark.parametrize("seed", seed_sweep(range(40), quick=4))
@pytest.mark.parametrize("has_older_rules", first_is_quick([False, True]))
def test_ledger_agrees_with_devices_and_the_audit(ledgers, seed, has_older_rules, tmp_path):
    history = DisputedHistory(seed, has_older_rules=has_older_rules)
    replica, arrived = history.replica(), history.deliveries()
    with ledgers.open(tmp_path, VENUE.root) as ledger:
        upload(ledger, arrived.runs)
        report = ledger_report(ledger)
        ledger.book_anew()
        assert ledger_report(ledger) == report
    assert not verify_ledger(tmp_path, VENUE.root).differences
    assert_matches_ledger(audit(arrived, history.rng, history.rules), report)
    wristbands = list(replica.views.cards.cards())
    with open_ledger_cases(tmp_path, VENUE.root) as source:
        assert case_output(source, wristbands) == case_output(replica.source, wristbands)


@pytest.mark.parametrize("seed", seed_sweep(range(15), quick=2))
@pytest.mark.parametrize("has_older_rules", first_is_quick([False, True]))
def test_backends_converge_on_the_audited_accounts(seed, has_older_rules, tmp_path):
    """A backend keeps the highest revision of each amount, from whichever gateway and at whatever stage it was sent."""
    history, revisions = DisputedHistory(seed, has_older_rules=has_older_rules), defaultdict(dict)
    for gateway in ("north", "south"):
        arrived = history.deliveries()
        with closing(open_local_ledger(tmp_path / gateway, VENUE.root)) as ledger:
            for batch in sorted(arrived.runs, key=lambda batch: batch.first_seq):
                upload(ledger, [batch])
                for change in ledger.outbox.changes_after(0, 1000):
                    revisions[change.id][change.posted.revision] = change.posted
    totals = Counter()
    for posted in (versions[max(versions)] for versions in revisions.values()):
        totals[posted.account.name.lower()] += posted.debit_minor
    accounts = audit(arrived, history.rng, history.rules).accounts
    del accounts["card_liability"], accounts["suspense"]  # These are the other side of each amount.
    assert totals == accounts


@pytest.mark.parametrize("seed", seed_sweep(range(40), quick=5))
def test_missing_writes_never_make_a_double_spend_of_one_wristband(seed):
    history = DisputedHistory(seed, is_empty=True)
    chip = history.chips[0]
    for step in history.rng.choices([history.sell, history.unposted_writes, history.top_up, history.void], k=8):
        step(chip)
    for share in (1, 0.7, 0.4):
        assert not build_views(history.deliveries(share)).cards.account(chip.card).conflicts


@pytest.mark.parametrize("seed", seed_sweep(range(40), quick=5))
def test_credit_restores_the_balance_from_before_the_clone(seed):
    """The clone's first entries may arrive only after the decision."""
    history = DisputedHistory(seed, is_empty=True)
    history.edit(limits=ConfiguredLimits(copy_cap_minor=50000))
    chip = Wristband(VENUE, 3)
    chip.issue(history.till, 20000)
    clone = chip.clone()
    own = history.sell(chip)
    history.unposted_writes(clone)
    history.sell(clone)
    if not history.replica().account(chip).conflicts:  # Too many writes are missing to tell the copies apart.
        history.logs.append(history.missing)
    history.decide(CaseAction.CREDIT, own)
    for late in ([], [history.missing]):
        assert Replica([*history.logs, *late]).account(chip).balance_minor == chip.balance


def test_late_taps_from_before_the_clone_are_not_credited():
    history, chip = DisputedHistory(0, is_empty=True), Wristband(VENUE, 3)
    history.edit(limits=ConfiguredLimits(copy_cap_minor=50000))
    chip.issue(history.till, 5000)
    chip.sell(history.missing, 100)
    clone, lost = chip.clone(), LogWriter(BARS[2], number=1)
    for copy, amount_minor in ((chip, 200), (clone, 300)):
        copy.sell(lost, amount_minor)
    own = chip.sell(lost, 10)
    clone.sell(lost, 20)
    chip.sell(history.bar_a, 400)
    clone.sell(history.bar_b, 500)
    history.decide(CaseAction.CREDIT, own)
    account = Replica([*history.logs, history.missing]).account(chip)
    assert [credit.amount_minor for credit in account.borne] == [500]


def branch_shapes(length_max):
    """Return the sequences of valid (v), aborted (a) and missing (m) writes that end with a valid one."""
    return ["".join(start) + "v" for length in range(length_max) for start in product("vam", repeat=length)]


@pytest.mark.parametrize("length_max", [2, pytest.param(4, marks=pytest.mark.full)])
def test_every_wristband_with_a_conflict_is_a_candidate(length_max):
    """Try all pairs of branches with up to three stored taps, in every order. Each tap has a log of its own."""
    config = config_log(VENUE)
    for shapes in combinations_with_replacement(branch_shapes(length_max), 2):
        if len("".join(shapes).replace("m", "")) > 3:
            continue
        original, till, logs = Wristband(VENUE, 1), LogWriter(TILL), []
        original.issue(till, 5000)
        for bar, shape in zip(BARS, shapes, strict=False):
            chip = original.clone()
            for write in shape:
                log = LogWriter(bar, number=len(logs))
                sale = chip.sell(log, 100)
                if write == "a":
                    log.abort(sale.tap_id, sale.written)
                logs += [] if write == "m" else [log]
        for order in permutations(logs):
            wristbands = Replica([config, till, *order]).views.cards
            if wristbands.account(original.card).conflicts:
                assert original.card in wristbands.conflict_candidates(), shapes
