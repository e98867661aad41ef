"""A bar that has the ledger's standing updates, but not the other bars' sales (docs/spec/standings.md)."""

from contextlib import closing

import pytest

from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.formats.online_check import CheckVerdict
from reader.tap.events import TapNotice
from reader.wristbands.authorisation import DeclineReason
from tests.support.register.checkout import Chip, greens, notices, reds
from tests.support.register.partitions import Gateway, Site


@pytest.fixture
def site(tmp_path):
    with closing(Site(tmp_path)) as site:
        yield site


@pytest.fixture
def main(site):
    return site.reader("main")


@pytest.fixture(params=["online", "offline"])
def remote(site, main, request):
    """A metered bar. If it is offline, `site.sync(remote)` stands for a courier's visit."""
    remote = site.reader("remote")
    remote.gateway = Gateway(site, "remote gateway")
    remote.is_metered, remote.is_online = True, request.param == "online"
    remote.restart()
    return remote


@pytest.fixture
def chip(site, main, remote):
    chip = site.top_up(main, 5000)
    site.sync(remote)
    return chip


def settle(site, main, remote):
    site.sync(main)
    site.sync(remote)


def presumed_verdict(reader, chip):
    return reader.presented(chip).settlement.presumed_verdict


def assert_declined_as_outdated(reader):
    refusal = reds(reader.screens)[-1].refusal
    assert refusal.reason is (DeclineReason.CHECK_REFUSED if reader.is_online else DeclineReason.CHECK_UNANSWERED)
    assert "This wristband is out of date and may be a copy." in refusal.staff


@pytest.mark.parametrize("later_sales", [1, 3])
def test_copy_is_declined_at_its_first_tap(site, main, remote, chip, later_sales):
    copy = chip.clone()
    for _ in range(later_sales):
        assert main.pay(chip, 500)
    settle(site, main, remote)
    assert not remote.pay(copy, 500)
    assert_declined_as_outdated(remote)
    asked = len(remote.asked)
    assert remote.pay(chip, 500) and len(remote.asked) == asked, "the original needs no check"


def test_copy_pays_once_without_updates(site, main, remote, chip):
    site.publishes_standings, copy = False, chip.clone()
    assert main.pay(chip, 500)
    settle(site, main, remote)
    assert remote.pay(copy, 500)


@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.REFUND, Operation.PAYOUT])
def test_copy_is_neither_credited_nor_paid_out(site, main, remote, chip, operation):
    copy = chip.clone()
    assert main.pay(chip, 500)
    settle(site, main, remote)
    assert not remote.perform(copy, operation, 0 if operation is Operation.PAYOUT else 700)
    assert_declined_as_outdated(remote)
    assert remote.log.head_seq == 0


def test_bar_that_knows_only_the_newest_sale_declines_an_older_copy(site, main, remote, chip):
    assert main.pay(chip, 500) and main.pay(chip, 500)
    copy = chip.clone()
    assert main.pay(chip, 500) and main.pay(chip, 500) and remote.pay(chip, 500)
    settle(site, main, remote)
    assert not remote.pay(copy, 500)
    assert_declined_as_outdated(remote)


def test_copy_that_has_paid_at_a_disconnected_bar_is_declined(site, main, remote, chip):
    disconnected, copy = site.reader("disconnected"), chip.clone()
    disconnected.is_online = False
    assert disconnected.pay(copy, 300) and main.pay(chip, 500)
    settle(site, main, remote)
    assert presumed_verdict(remote, copy) is CheckVerdict.SPENT
    assert not remote.pay(copy, 500)


def test_record_that_is_newer_than_the_update_pays(site, main, remote, chip):
    assert main.pay(chip, 500) and main.pay(chip, 500)
    assert presumed_verdict(remote, chip) is None and remote.pay(chip, 500)


def test_replaced_wristband_is_declined(site, main, remote, chip):
    new = site.world.chip(0)
    assert main.reissue(chip, new)
    settle(site, main, remote)
    assert not remote.pay(chip, 500)
    assert_declined_as_outdated(remote)
    assert remote.pay(new, 500)


def test_blocked_wristband_is_not_topped_up(site, main, remote, chip):
    other = site.reader("other")
    assert other.pay(chip.clone(), 300) and main.pay(chip, 500)
    site.sync(other)
    settle(site, main, remote)
    assert not remote.perform(chip, Operation.TOP_UP, 700)
    assert "copied or replaced, and is blocked" in reds(remote.screens)[-1].refusal.staff


def test_erased_wristband_is_not_issued_again(site, remote, chip):
    erased = Chip(chip.uid, [bytes(len(slot)) for slot in chip.slots])
    assert not remote.perform(erased, Operation.TOP_UP, 700)
    assert "out of date" in reds(remote.screens)[-1].refusal.staff


def test_copy_does_not_receive_another_wristbands_balance(site, main, remote, chip):
    lost, copy = site.top_up(remote, 1000), chip.clone()
    assert main.pay(chip, 500)
    settle(site, main, remote)
    assert not remote.reissue(lost, copy)
    assert "out of date" in reds(remote.screens)[-1].refusal.staff


def test_torn_tap_is_completed_after_the_guest_has_paid_elsewhere(site, main, remote, chip):
    remote.sale(500)
    remote.hold(chip, away_after_write=True)
    assert main.pay(chip, 300)
    settle(site, main, remote)
    assert notices(remote.hold(chip)) == [TapNotice.ASK_SERVED]
    assert greens(remote.served())
    assert remote.pay(chip, 200) and presumed_verdict(remote, chip) is None


def test_torn_tap_that_wrote_nothing_is_completed(site, main, remote, chip):
    remote.sale(500)
    remote.hold(chip, torn_after=10)
    settle(site, main, remote)
    assert greens(remote.hold(chip))


@pytest.fixture
def framed(site, main, remote, chip):
    """A wristband whose current record a stolen reader claims to have charged."""
    stolen = site.reader("stolen")
    assert stolen.pay(chip.clone(), 500)
    site.sync(stolen)
    settle(site, main, remote)
    assert presumed_verdict(remote, chip) is CheckVerdict.SPENT
    return stolen


def test_correction_lowers_the_standing(site, main, remote, chip, framed):
    site.gateway.append(site.office, Kind.REVOCATION, site.world.venue.revocation(framed.signer))
    settle(site, main, remote)
    assert presumed_verdict(remote, chip) is None and remote.pay(chip, 500)


@pytest.mark.parametrize("operation", [Operation.SALE, Operation.REFUND])
def test_online_check_overrules_a_late_correction(site, main, remote, chip, framed, operation):
    site.publishes_standings = False
    site.gateway.append(site.office, Kind.REVOCATION, site.world.venue.revocation(framed.signer))
    settle(site, main, remote)
    assert bool(remote.perform(chip, operation, 500)) == remote.is_online
    if operation is Operation.REFUND:
        assert not any(approval.amount_minor for approval in remote.replica.views.approvals.known(chip.card))


def test_bar_with_the_taps_applies_a_revocation_before_the_ledger_does(site, main, chip, framed):
    site.publishes_standings, main.is_online = False, False
    main.replica.pull(site.gateway, [Lane.MONEY])
    assert not main.pay(chip, 500)
    site.revoke(framed.signer)
    assert main.pay(chip, 500)


def test_updates_of_a_revoked_ledger_are_ignored(site, remote, chip, framed):
    site.revoke(site.service)
    assert presumed_verdict(remote, chip) is None


# -- The online check of an outdated record ----------------------------------------------------------------------------


@pytest.fixture
def beach(site, chip):
    """A bar whose sales never reach the ledger."""
    beach = site.reader("beach")
    site.sync(beach)
    beach.is_online = False
    return beach


def tear_and_cancel(reader, chip):
    reader.sale(100)
    reader.hold(chip, away_after_write=True)
    reader.cancel()


@pytest.mark.parametrize("missing_sales", [1, 3])
@pytest.mark.parametrize("operation", [Operation.SALE, Operation.REFUND, Operation.PAYOUT])
def test_ledger_declines_a_copy_although_it_lacks_the_next_sale(
    site, main, remote, chip, beach, operation, missing_sales
):
    copy = chip.clone()
    for _ in range(missing_sales):
        assert beach.pay(chip, 500)
    assert main.perform(chip, Operation.TOP_UP, 5000)
    settle(site, main, remote)
    assert not remote.perform(copy, operation, 0 if operation is Operation.PAYOUT else 3000)
    assert_declined_as_outdated(remote)
    assert remote.pay(chip, 3000)


@pytest.mark.parametrize("torn_sales", [1, 2])
@pytest.mark.parametrize("place", ["here", "elsewhere"])
def test_ledger_declines_a_copy_whose_record_only_an_abort_names(site, main, remote, chip, place, torn_sales):
    bar, copy = remote if place == "here" else main, chip.clone()
    for _ in range(torn_sales):
        tear_and_cancel(bar, copy)
    for _ in range(3):
        assert main.pay(chip, 500)
    settle(site, main, remote)
    assert not remote.pay(copy, 500)
    assert_declined_as_outdated(remote)
    site.gateway.pull(remote.replica)
    main.replica.pull(site.gateway)
    assert main.pay_out(chip) == 3500, "the logged records cost the guest nothing"


def test_ledger_approves_a_record_that_only_a_revoked_device_claims_to_have_consumed(site, main, remote, chip):
    stolen = site.reader("stolen")
    assert stolen.pay(chip.clone(), 500)
    site.sync(stolen)
    settle(site, main, remote)
    site.publishes_standings = False
    cutoff = stolen.log, stolen.log.head_seq
    site.gateway.append(site.office, Kind.REVOCATION, site.world.venue.revocation(stolen.signer, cutoff))
    settle(site, main, remote)
    assert presumed_verdict(remote, chip) is CheckVerdict.SPENT
    assert bool(remote.pay(chip, 500)) == remote.is_online
