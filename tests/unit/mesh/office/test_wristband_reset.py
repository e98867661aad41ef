"""Which wristbands the office may return to their factory state."""

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.office.wristband_reset import ResetPolicy
from mesh.payments.entries.bank_payout import (
    BankPayout,
    PayoutMethod,
    PayoutRef,
    PayoutReversal,
    ReversalReason,
    split_release,
)
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.payments.formats.currency import Currency
from mesh.payments.service.night import open_holdings
from tests.support.factory import Wristband
from tests.support.night.closing import ClosingNight


@pytest.fixture
def night(tmp_path):
    """A wristband has EUR 35.00 left."""
    return ClosingNight(tmp_path)


def end_event(night):
    night.close(night.till, night.bar)
    night.office.append(Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_ENDED, 1).encode())


def obstacle(night, band, *, without=()):
    night.acknowledge()
    with open_holdings(night.replica(without=without)) as holdings:
        policy = ResetPolicy(holdings, Currency("EUR", 2), night.office.time_ms)
        return policy.obstacle(band.card, None if band.record is None else record_hash(band.record.encode()))


def test_an_empty_wristband_waits_for_the_end_of_the_event_and_for_all_entries(night):
    night.band.tap(night.till, Operation.PAYOUT, 3500)
    assert obstacle(night, Wristband(night.venue, 2)) is None
    assert "has not ended" in obstacle(night, night.band)
    end_event(night)
    assert "may lack some taps" in obstacle(night, night.band, without=[night.bar])
    assert obstacle(night, night.band) is None


def test_a_balance_counts_until_its_bank_payout_is_released_and_again_if_that_is_returned(night):
    end_event(night)
    card, erased = night.band.card, Wristband(night.venue, 1)
    assert obstacle(night, night.band) == obstacle(night, erased) == "the guest is owed EUR 35.00"
    payout = BankPayout(bytes(16), bytes(16), card, 3500, PayoutMethod.TRANSFER, bytes(32), ())
    night.office.append(Kind.BANK_PAYOUT, payout.encode())
    payout_id = night.office.head_id[:16]
    assert "not been released" in obstacle(night, night.band)
    (release,) = split_release(bytes(16), 0, b"", bytes(32), [PayoutRef(card, payout_id)])
    night.office.append(Kind.PAYOUT_RELEASE, release.encode())
    assert obstacle(night, night.band) is None
    night.office.append(Kind.PAYOUT_REVERSAL, PayoutReversal(card, payout_id, ReversalReason.RETURNED).encode())
    assert obstacle(night, night.band) == "the guest is owed EUR 35.00"


def test_a_top_up_that_only_the_chip_shows_is_kept(night):
    night.band.tap(night.till, Operation.PAYOUT, 3500)
    end_event(night)
    night.band.top_up(night.till.fork(), 2000)
    assert "no valid entry for its last tap" in obstacle(night, night.band)


def test_a_cancelled_sale_that_only_the_chip_shows_does_not_keep_a_replaced_wristband(night):
    Wristband(night.venue, 2).reissue(night.till, night.band, 3500)
    torn = night.band.sell(night.bar.fork(), 500)
    night.bar.abort(torn.tap_id, torn.written[:RECORD_BYTES])
    end_event(night)
    assert obstacle(night, night.band) is None


def test_an_open_case_keeps_the_wristband(night):
    night.band.clone().sell(night.bar, 500)
    night.band.tap(night.till, Operation.PAYOUT, 3500)
    end_event(night)
    assert "open case" in obstacle(night, night.band)
