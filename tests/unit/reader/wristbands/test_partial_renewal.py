"""Why the offline limits do not count from a settled ancestor: the counterexamples of ADR 120.

In each, one bar tries a rejected design. The till, the gateway and the ledger are unchanged.
"""

from contextlib import closing
from copy import replace
from enum import Enum, auto
from unittest.mock import patch

import pytest

from mesh.core.kinds import Operation, Role
from mesh.office.planning.exposure import CloneThreat
from mesh.payments.entries.wristband_record import decode_record
from reader.wristbands import authorisation
from tests.support.register.checkout import CAP_MINOR
from tests.support.register.partitions import Reader, Site

CEILING_MINOR = 20_00
BALANCE_MINOR = 100_00


class Design(Enum):
    """What a bar writes as the allowance seq, after counting from a settled ancestor."""

    ANCESTOR_SEQ = auto()
    PRESENTED_SEQ = auto()
    UNCHANGED = auto()


class CourierBar(Reader):
    """A reader without a connection. Unless `design` is None, it applies that to sales above the ceiling."""

    def __init__(self, site, design, *roles):
        super().__init__(site, "Bar", *roles)
        site.readers.append(self)
        site.sync()
        self.is_online = False
        self.design = design

    def pay_during_round_trip(self, chip, amount_minor):
        """Sell while a courier takes the earlier sales to the ledger. Return the amount paid."""
        self.gateway.pull(self.replica)
        self.gateway.forward()
        paid_minor = self.pay(chip, amount_minor)
        self.replica.pull(self.gateway)
        return paid_minor

    def pay(self, chip, amount_minor):
        if self.design is None:
            return super().pay(chip, amount_minor)
        with self._apply_design():
            return super().pay(chip, amount_minor)

    def _apply_design(self):
        draft = authorisation._draft_record
        check = authorisation.check_offline_limits

        def draft_renewed(*arguments):
            return self._renew_partly(draft(*arguments))

        def check_renewed(tap, record, *arguments):
            return check(tap, self._renew_partly(record), *arguments)

        if self.design is Design.UNCHANGED:
            return patch.object(authorisation, "check_offline_limits", check_renewed)
        return patch.object(authorisation, "_draft_record", draft_renewed)

    def _renew_partly(self, record):
        if record.offline_spent <= CEILING_MINOR:
            return record
        ancestor = self._settled_ancestor(record)
        seq = record.seq - 1 if self.design is Design.PRESENTED_SEQ else ancestor.seq
        # These tests make only sales in between.
        return replace(record, offline_spent=ancestor.balance - record.balance, allowance_seq=seq)

    def _settled_ancestor(self, record):
        account = self.view.account(record.card)
        assert account.balance_minor >= 0
        assert not account.conflicts and not account.links and not account.uncounted, "one valid chain"
        settled = [
            decode_record(written)
            for txn, written in self.view.taps(record.card)
            if self.replica.views.receipts.covers(self.view.log_id(txn), txn.seq)
        ]
        return max(settled, key=lambda ancestor: ancestor.seq)


@pytest.fixture
def site(tmp_path):
    with closing(Site(tmp_path, offline_ceiling_minor=CEILING_MINOR)) as site:
        yield site


@pytest.fixture
def till(site):
    return site.reader("Till")


def exposure_minor(site):
    """Return the bound for one cloned wristband, with every reader alone."""
    threat = CloneThreat(site.world.terms.limits, CAP_MINOR, None, wristbands=1, noticed_s=3600, pace_s=1)
    return threat.overdrafts_minor(len(site.readers) - 1)  # Without torn top-ups, the balance covers one partition.


def test_regular_guest_is_declined_until_the_last_tap_is_settled(site, till):
    chip = site.top_up(till, BALANCE_MINOR)
    bar = CourierBar(site, None)
    assert [bar.pay_during_round_trip(chip, 8_00) for _ in range(4)] == [8_00, 8_00, 0, 8_00]


@pytest.mark.parametrize("design", Design)
def test_each_design_would_serve_that_guest_within_the_ceiling(site, till, design):
    chip = site.top_up(till, BALANCE_MINOR)
    bar = CourierBar(site, design)
    assert [bar.pay_during_round_trip(chip, 8_00) for _ in range(4)] == [8_00] * 4
    assert not bar.pay(chip, 12_01)


@pytest.mark.parametrize(("design", "is_suspect"), [(Design.PRESENTED_SEQ, False), (Design.ANCESTOR_SEQ, True)])
def test_ancestors_seq_would_make_an_honest_wristband_look_like_a_copy(site, till, design, is_suspect):
    chip = site.top_up(till, 24_00)
    bar = CourierBar(site, design)
    assert bar.pay(chip, 15_00)
    assert bar.pay_during_round_trip(chip, 1_00)
    till.replica.pull(bar.replica)
    assert bar.pay(chip, 8_00)
    assert bar.perform(chip, Operation.TOP_UP, 50_00)
    assert till.presented(chip).settlement.has_other_history == is_suspect
    assert till.pay(chip, 10_00) == (0 if is_suspect else 10_00)


@pytest.mark.parametrize(("design", "loss_minor"), [(None, 4_99), (Design.PRESENTED_SEQ, 39_99)])
def test_presented_seq_would_let_a_copy_overdraw_the_account_twice(site, till, design, loss_minor):
    chip = site.top_up(till, BALANCE_MINOR)
    bar = CourierBar(site, design)
    taken_minor = bar.pay(chip, 15_00)
    copy = chip.clone()
    taken_minor += bar.pay_during_round_trip(copy, 2_00)
    taken_minor += sum(bar.pay(copy, amount_minor) for amount_minor in (3_00, 10_00, 4_99))
    site.sync()
    taken_minor += till.pay(chip, 50_00)
    site.sync()
    taken_minor += till.pay(chip, 34_99)
    # The smallest sale that the account covers gives the copy a settled tap, which renews its limits.
    taken_minor += till.pay(copy, 1)
    site.sync()
    taken_minor += till.pay(copy, CEILING_MINOR)
    assert taken_minor - BALANCE_MINOR == loss_minor
    assert (loss_minor <= exposure_minor(site)) == (design is None)


@pytest.mark.parametrize(("design", "loss_minor"), [(None, 1), (Design.UNCHANGED, BALANCE_MINOR)])
def test_unchanged_counters_would_return_a_copys_spending_when_the_bar_is_revoked(site, till, design, loss_minor):
    chip = site.top_up(till, BALANCE_MINOR)
    bar = CourierBar(site, design, Role.READER)
    copy = chip.clone()
    taken_minor = sum(bar.pay_during_round_trip(copy, 10_00) for _ in range(15))
    assert taken_minor == BALANCE_MINOR
    taken_minor += till.pay(chip, 1)
    site.sync(bar, till)
    site.revoke(bar.signer, (bar.log, len(bar.log.entries) - 1))
    taken_minor += till.pay_out(chip)
    assert taken_minor - BALANCE_MINOR == loss_minor
    assert (loss_minor <= exposure_minor(site)) == (design is None)
