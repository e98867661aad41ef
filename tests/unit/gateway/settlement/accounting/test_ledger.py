"""The ledger posts every sale once, however often it is uploaded, and pays the bar whichever device misbehaves."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.accounting.rows import LedgerDamaged
from gateway.settlement.audit import audit
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import WrongVenue
from gateway.settlement_api import BatchResult, BatchStatus, OfferedBatch
from mesh.core.entry import find_bad_signatures
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.limits import BRANCHES_PER_LOG_MAX
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log


class Site:
    """A ledger on disk and the venue it belongs to, with a till and two bars."""

    def __init__(self, directory: Path) -> None:
        self.venue = Venue()
        self.directory = directory
        self.store = SqliteLedger(directory / "settlement.db", self.venue.root)
        self.till = LogWriter(self.venue.device("till", Role.TILL))
        self.bar_a = LogWriter(self.venue.device("bar A", Role.READER))
        self.bar_b = LogWriter(self.venue.device("bar B", Role.READER))
        self.band = Wristband(self.venue, 1)
        self.band.issue(self.till, 2000)
        self.config = config_log(self.venue)
        self.settle(self.config)

    def settle(self, *logs: LogWriter, first_seq: int = 0) -> list[BatchResult]:
        outcomes = self.store.accept([OfferedBatch(*run) for log in logs for run in log.runs(first_seq)])
        assert sum(self.accounts.values()) == 0
        return outcomes

    def reopen(self, **options) -> None:
        self.store.close()
        self.store = SqliteLedger(self.directory / "settlement.db", self.venue.root, **options)

    def verify_signatures(self) -> None:
        while work := self.store.next_unverified(512):
            self.store.mark_verified(work, find_bad_signatures(work.first_seq, work.entries, work.log_key))

    @property
    def accounts(self) -> dict[Account, int]:
        return {account: amount for account, amount in self.store.totals().accounts.items() if amount}


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    site = Site(tmp_path)
    yield site
    site.store.close()


def test_empty_issue_posts_nothing_and_later_top_ups_are_valid(site):
    new = Wristband(site.venue, 2)
    new.issue(site.till, 0)
    site.settle(site.till)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.CARD_LIABILITY: -2000}
    new.top_up(site.till, 500)
    new.sell(site.bar_a, 200)
    site.settle(site.till, site.bar_a)
    assert site.accounts == {Account.TOP_UP_CASH: 2500, Account.VENUE_SALES: -200, Account.CARD_LIABILITY: -2300}


def test_void_and_refund_come_from_the_bars_and_a_payout_from_the_cash_box(site):
    sale = site.band.sell(site.bar_a, 650)
    site.band.void(site.bar_a, sale)
    site.band.sell(site.bar_b, 400)
    site.band.tap(site.till, Operation.REFUND, 150)
    site.settle(site.till, site.bar_a, site.bar_b)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.VENUE_SALES: -250, Account.CARD_LIABILITY: -1750}
    site.band.tap(site.till, Operation.PAYOUT, 1750)
    site.settle(site.till)
    assert site.accounts == {Account.TOP_UP_CASH: 250, Account.VENUE_SALES: -250}
    sums = {state.log_id: state.sum_minor for state in site.store.changes(0, 10).heads}
    assert (sums[site.bar_a.log_id], sums[site.bar_b.log_id], sums[site.till.log_id]) == (0, 400, 0)


def test_reissue_moves_the_balance_and_clears_the_moved_account(site):
    new = Wristband(site.venue, 2)
    new.reissue(site.till, site.band, 2000)
    new.reissue(site.till, new, 100)
    site.settle(site.till)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.CARD_LIABILITY: -2000}
    new.sell(site.bar_a, 500)
    site.band.sell(site.bar_b, 300)
    site.settle(site.bar_a, site.bar_b)
    assert site.accounts == {
        Account.TOP_UP_CASH: 2000,
        Account.VENUE_SALES: -800,
        Account.CARD_LIABILITY: -1500,
        Account.LOSS: 300,
    }


def test_void_of_an_untrusted_sale_posts_to_suspense(site):
    sale = site.band.sell(site.bar_a, 650)
    fork = site.bar_a.fork(1)
    fork.append(Kind.ABORT, b"")
    later = LogWriter(site.bar_a.device, number=1, known=[site.bar_a])
    site.band.void(later, sale)
    site.settle(site.till, site.bar_a, fork)
    assert site.accounts[Account.VENUE_SALES] == -650
    site.settle(later)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.CARD_LIABILITY: -2000}


@pytest.mark.proves("S1.15")
@pytest.mark.proves("S1.14")
def test_replaying_everything_twice_changes_nothing(site):
    site.band.sell(site.bar_a, 650)
    site.settle(site.till, site.bar_a)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.VENUE_SALES: -650, Account.CARD_LIABILITY: -1350}
    before, changes = site.accounts, site.store.changes(0, 100)
    for _ in range(2):
        outcomes = site.settle(site.till, site.bar_a)
        assert [(o.code, o.stored, o.known) for o in outcomes] == [(BatchStatus.ACCEPTED, 0, 2)] * 2
    assert (site.accounts, site.store.changes(0, 100)) == (before, changes)


@pytest.mark.proves("S1.16")
def test_batch_repeated_within_an_upload_is_stored_once(site):
    site.band.sell(site.bar_a, 650)
    outcomes = site.settle(site.till, *[site.bar_a] * 5)
    assert sum(outcome.stored for outcome in outcomes) == 4
    assert site.accounts[Account.VENUE_SALES] == -650


@pytest.mark.proves("S1.18")
@pytest.mark.proves("S1.20")
def test_wristband_cloned_at_two_bars_pays_both_and_is_listed(site):
    clone = site.band.clone()
    site.band.sell(site.bar_a, 650)
    clone.sell(site.bar_b, 650)
    site.settle(site.till, site.bar_a, site.bar_b)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.VENUE_SALES: -1300, Account.CARD_LIABILITY: -700}
    (conflict,) = site.store.reports.conflicts(10)
    assert conflict.at_risk_minor == 650
    assert {tap.author for tap in conflict.taps} == {"bar A", "bar B"}


def test_clone_overdraft_is_a_loss(site):
    clone = site.band.clone()
    site.band.sell(site.bar_a, 1800)
    clone.sell(site.bar_b, 1900)
    site.settle(site.till, site.bar_a, site.bar_b)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.VENUE_SALES: -3700, Account.LOSS: 1700}


@pytest.mark.proves("S1.21")
def test_missing_top_up_is_in_suspense_and_nobody_is_accused(site):
    site.band.sell(site.bar_a, 650)
    site.settle(site.bar_a)
    assert site.accounts == {Account.VENUE_SALES: -650, Account.SUSPENSE: 650}
    site.settle(site.till)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.VENUE_SALES: -650, Account.CARD_LIABILITY: -1350}


def test_same_tap_signed_twice_after_a_restart_is_one_debit(site):
    tap = site.band.sell(site.bar_a, 650)
    restarted = LogWriter(site.bar_a.device, number=1, known=[site.bar_a])
    restarted.append(Kind.TAP, tap.encode())
    site.settle(site.till, site.bar_a, restarted)
    assert site.accounts[Account.VENUE_SALES] == -650
    assert site.store.reports.conflicts(10) == []


def test_abort_after_a_commit_reverses_the_sale(site):
    tap = site.band.sell(site.bar_a, 650)
    restarted = LogWriter(site.bar_a.device, number=1, known=[site.bar_a])
    restarted.abort(tap.tap_id, tap.written)
    site.settle(restarted)
    site.settle(site.till, site.bar_a)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.CARD_LIABILITY: -2000}


def test_abort_by_another_device_or_before_the_commit_is_ignored(site):
    tap = site.band.propose(site.bar_a.device, Operation.SALE, 650)
    site.bar_a.abort(tap.tap_id, tap.written)
    site.bar_a.append(Kind.TAP, tap.encode())
    site.bar_b.abort(tap.tap_id, tap.written)
    site.settle(site.till, site.bar_a, site.bar_b)
    assert site.accounts[Account.VENUE_SALES] == -650


def test_abort_by_a_device_that_claims_to_have_known_the_log_is_ignored(site):
    tap = site.band.sell(site.bar_a, 650)
    liar = LogWriter(site.bar_b.device, number=1, known=[site.bar_a])
    liar.abort(tap.tap_id, tap.written)
    site.settle(site.till, site.bar_a, liar)
    assert site.accounts[Account.VENUE_SALES] == -650


def test_abort_after_a_fork_is_ignored(site):
    tap = site.band.sell(site.bar_a, 650)
    restarted = LogWriter(site.bar_a.device, number=1, known=[site.bar_a])
    fork = restarted.fork()
    restarted.abort(tap.tap_id, tap.written)
    site.settle(site.till, site.bar_a, restarted)
    assert Account.VENUE_SALES not in site.accounts
    fork.append(999, b"another history")
    site.settle(fork)
    assert site.accounts[Account.VENUE_SALES] == -650


def test_abort_without_a_tap_posts_nothing(site):
    site.bar_a.abort(bytes(16), site.band.sealed)
    site.settle(site.till, site.bar_a)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.CARD_LIABILITY: -2000}


@pytest.mark.proves("S3.11")
def test_poison_entry_is_quarantined_and_blocks_nothing(site):
    site.bar_a.append(Kind.TAP, b"\xff not a tap")
    site.bar_a.append(Kind.ABORT, b"")
    site.bar_a.append(999, b"of a later version")
    site.band.sell(site.bar_a, 650)
    _, outcome = site.settle(site.till, site.bar_a)
    assert (outcome.stored, outcome.set_aside) == (5, 2)
    assert site.accounts[Account.VENUE_SALES] == -650
    assert [(entry.author, entry.seq) for entry in site.store.reports.set_aside(10)] == [("bar A", 1), ("bar A", 2)]
    (state,) = site.store.head_states([site.bar_a.log_id])
    assert state.set_aside == (site.bar_a.ids[1], site.bar_a.ids[2])
    assert state.sum_minor == 650


def test_operation_without_its_role_is_quarantined(site):
    site.band.top_up(site.bar_a, 100_000)
    Wristband(site.venue, 2).sell(site.till, 100)
    site.settle(site.till, site.bar_a)
    assert site.accounts == {Account.TOP_UP_CASH: 2000, Account.CARD_LIABILITY: -2000}
    assert {entry.author for entry in site.store.reports.set_aside(10)} == {"bar A", "till"}


@pytest.mark.proves("B2")
def test_forked_reader_keeps_its_bar_paid_and_debits_no_card_from_the_fork_on(site):
    site.band.sell(site.bar_a, 100)
    fork = site.bar_a.fork()
    other = Wristband(site.venue, 2)
    other.issue(site.till, 5000)
    site.band.sell(site.bar_a, 650)
    other.sell(fork, 300)
    site.settle(site.till, site.bar_a)
    site.settle(fork)
    assert site.accounts == {
        Account.TOP_UP_CASH: 7000,
        Account.VENUE_SALES: -1050,
        Account.SUSPENSE: 950,
        Account.CARD_LIABILITY: -6900,
    }
    (untrusted,) = site.store.reports.contested_logs(10)
    assert (untrusted.author, untrusted.from_seq, untrusted.heads) == ("bar A", 2, 2)
    states = site.store.head_states([site.bar_a.log_id])
    assert {(state.head.id, state.count, state.sum_minor) for state in states} == {
        (site.bar_a.head_id, 4, 750),
        (fork.head_id, 4, 400),
    }


def test_excess_branch_is_refused_but_makes_its_log_untrusted(site):
    site.band.sell(site.bar_a, 100)
    for _ in range(30):
        site.bar_a.append(999, b"")
    branches = [site.bar_a.fork(31 - number) for number in range(BRANCHES_PER_LOG_MAX)]
    for number, branch in enumerate(branches):
        branch.append(998, bytes([number]))
    outcomes = site.settle(site.till, site.bar_a, *branches)
    assert [outcome.code for outcome in outcomes[-2:]] == [BatchStatus.ACCEPTED, BatchStatus.REFUSED]
    (untrusted,) = site.store.reports.contested_logs(10)
    assert (untrusted.from_seq, untrusted.heads) == (31 - len(branches) + 1, BRANCHES_PER_LOG_MAX)
    site.verify_signatures()
    assert audit(site.directory, site.venue.root).differences == ()


def test_early_fork_proof_applies_to_its_log_after_a_restart(site):
    site.band.sell(site.bar_a, 100)
    rival = site.bar_a.fork()
    site.band.sell(site.bar_a, 250)
    rival.append(999, b"in no log")
    proof = prove_fork(site.bar_a.entries[0], site.bar_a.entries[2], rival.entries[2], site.venue.root)
    assert proof is not None
    witness = LogWriter(site.bar_b.device, Lane.CONTROL)
    witness.append(Kind.FORK_PROOF, proof.body)
    witness.append(Kind.FORK_PROOF, b"of nothing")
    site.settle(site.till, witness)
    assert site.store.reports.contested_logs(10) == []
    site.reopen()
    site.settle(site.bar_a)
    assert (site.accounts[Account.VENUE_SALES], site.accounts[Account.SUSPENSE]) == (-350, 250)
    assert [entry.reason.split(":")[0] for entry in site.store.reports.set_aside(10)] == ["its body is no FORK_PROOF"]


@pytest.mark.parametrize("lane", [Lane.CONTROL, Lane.TELEMETRY])
def test_tap_and_abort_outside_the_money_lane_are_quarantined(site, lane):
    sale = site.band.sell(site.bar_a, 300)
    elsewhere = LogWriter(site.bar_a.device, lane, known=[site.bar_a])
    site.band.sell(elsewhere, 100)
    elsewhere.abort(sale.tap_id, sale.written)
    site.settle(site.till, site.bar_a, elsewhere)
    assert site.accounts[Account.VENUE_SALES] == -300
    reasons = [entry.reason for entry in site.store.reports.set_aside(10)]
    assert reasons == [f"a {kind} in the {lane.name.lower()} lane counts for nothing" for kind in ("TAP", "ABORT")]
    (state,) = site.store.head_states([elsewhere.log_id])
    assert state.sum_minor == 0


def test_missing_top_up_before_an_aborted_sale_is_no_loss(site):
    dead = LogWriter(site.venue.device("second till", Role.TILL))
    site.band.top_up(dead, 1000)
    aborted = site.band.propose(site.bar_a.device, Operation.SALE, 500)
    site.bar_a.abort(aborted.tap_id, aborted.written)
    site.band.sealed = aborted.written
    site.band.sell(site.bar_b, 2500)
    site.settle(site.till, site.bar_a, site.bar_b)
    assert (site.accounts[Account.SUSPENSE], site.accounts.get(Account.LOSS)) == (500, None)
    site.settle(dead)
    assert site.accounts[Account.CARD_LIABILITY] == -500


def test_background_verification_finds_a_bad_signature_and_distrusts_the_log(site):
    tap = site.band.propose(site.bar_a.device, Operation.SALE, 650)
    site.bar_a.append_forged(Kind.TAP, tap.encode())
    site.bar_a.append(999, b"")
    site.settle(site.till, site.bar_a)
    assert site.accounts[Account.CARD_LIABILITY] == -1350
    (before,) = site.store.head_states([site.bar_a.log_id])
    assert before.verified_up_to == 0
    site.verify_signatures()
    (after,) = site.store.head_states([site.bar_a.log_id])
    assert (after.verified_up_to, after.set_aside) == (3, (site.bar_a.ids[1],))
    assert site.accounts == {
        Account.TOP_UP_CASH: 2000,
        Account.VENUE_SALES: -650,
        Account.SUSPENSE: 650,
        Account.CARD_LIABILITY: -2000,
    }


def test_batch_with_a_bad_last_signature_is_refused_alone(site):
    site.bar_a.append_forged(999, b"")
    site.band.sell(site.bar_b, 650)
    _, refused, accepted = site.settle(site.till, site.bar_a, site.bar_b)
    assert refused.code is BatchStatus.REFUSED
    assert "signature" in refused.sentence
    assert accepted.stored == 2


def test_log_of_another_venue_is_refused(site):
    stranger = LogWriter(Venue("Another venue").device("bar A", Role.READER))
    (outcome,) = site.settle(stranger)
    assert outcome.code is BatchStatus.REFUSED
    assert site.store.totals().logs == 1, "only the configuration"


def test_batch_after_a_gap_gets_need_from_the_first_missing_seq(site):
    for _ in range(9):
        site.bar_a.append(999, b"")
    (outcome,) = site.settle(site.bar_a, first_seq=5)
    assert (outcome.code, outcome.need_from, outcome.stored) == (BatchStatus.NEED, 0, 0)
    site.store.accept([OfferedBatch(*site.bar_a.runs(entries_max=3)[0])])
    (outcome,) = site.settle(site.bar_a, first_seq=5)
    assert (outcome.code, outcome.need_from) == (BatchStatus.NEED, 3)
    (outcome,) = site.settle(site.bar_a, first_seq=2)
    assert (outcome.code, outcome.known, outcome.stored) == (BatchStatus.ACCEPTED, 1, 7)


def test_garbage_batches_are_refused_individually(site):
    good = OfferedBatch(*site.till.runs()[0])
    garbage = [
        OfferedBatch(bytes(16), 1, b"\xff"),
        OfferedBatch(bytes(16), 0, b""),
        OfferedBatch(bytes(16), 2, good.blob),
    ]
    outcomes = site.store.accept([*garbage, good])
    assert [outcome.code for outcome in outcomes] == [BatchStatus.REFUSED] * 3 + [BatchStatus.ACCEPTED]


def test_changes_are_paginated_without_a_gap(site):
    logs = [LogWriter(site.venue.device(f"bar {n}", Role.READER), Lane.MONEY) for n in range(7)]
    site.settle(*logs)
    seen, since, more = [], 0, True
    while more:
        page = site.store.changes(since, 3)
        seen += [state.log_id for state in page.heads]
        since, more = page.next_since, page.more
    assert sorted(seen) == sorted(log.log_id for log in (site.config, *logs))
    assert site.store.changes(since, 3).heads == ()


def test_reopened_ledger_is_unchanged_and_passes_the_audit(site):
    clone = site.band.clone()
    site.band.sell(site.bar_a, 650)
    clone.sell(site.bar_b, 650)
    fork = site.bar_a.fork(1)
    fork.append(999, b"")
    site.settle(site.till, site.bar_a, site.bar_b, fork)
    site.verify_signatures()
    before = (site.store.epoch, site.accounts, site.store.changes(0, 100), site.store.reports.conflicts(10))
    site.reopen()
    assert before == (site.store.epoch, site.accounts, site.store.changes(0, 100), site.store.reports.conflicts(10))
    outcome = audit(site.directory, site.venue.root)
    assert (outcome.entries, outcome.differences) == (9, ())


@pytest.mark.parametrize("is_copied", [False, True])
def test_audit_detects_manual_edits(site, is_copied):
    copy = site.band.clone()
    site.band.sell(site.bar_a, 650)
    if is_copied:
        copy.sell(site.bar_b, 0)
    site.settle(site.till, site.bar_a, site.bar_b)
    site.verify_signatures()
    if is_copied:
        site.store._db.execute("UPDATE line SET amount_minor = amount_minor * 10")
    else:
        site.store._db.execute("UPDATE sums SET venue_sales = venue_sales * 10, top_up_cash = top_up_cash * 10")
        site.store._db.execute("UPDATE tap SET amount_minor = amount_minor * 10")
    (accounts, sales, *_, cash) = audit(site.directory, site.venue.root).differences
    assert "6500" in accounts and "6500" in sales and "20000" in cash


def test_restored_backup_can_be_given_a_new_epoch(site):
    epoch = site.store.epoch
    site.reopen(new_epoch=True)
    assert site.store.epoch != epoch


def test_foreign_ledger_and_non_ledger_file_are_not_modified(site, tmp_path):
    with pytest.raises(WrongVenue):
        SqliteLedger(site.directory / "settlement.db", Venue("Another venue").root)
    other = tmp_path / "other.db"
    other.write_bytes(b"not a database" * 100)
    with pytest.raises(LedgerDamaged):
        SqliteLedger(other, site.venue.root)
    assert other.read_bytes() == b"not a database" * 100
