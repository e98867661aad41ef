"""An online check goes by all that the ledger knows, whatever the register lacks (spec/check.md)."""

from contextlib import closing

import pytest

from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.entries.wristband_record import RECORD_BYTES
from reader.wristbands.authorisation import DeclineReason
from tests.support.register.checkout import reds
from tests.support.register.partitions import Gateway, Site


@pytest.fixture
def site(tmp_path):
    """Every debit needs an online check."""
    with closing(Site(tmp_path, offline_ceiling_minor=0)) as site:
        site.publishes_standings = False
        yield site


@pytest.fixture
def main(site):
    return site.reader("main")


@pytest.fixture
def remote(site, main):
    remote = site.reader("remote")
    remote.gateway = Gateway(site, "remote gateway")
    remote.is_metered = True
    remote.restart()
    return remote


@pytest.fixture
def chip(site, main, remote):
    chip = site.top_up(main, 50_00)
    remote.replica.pull(site.gateway)
    return chip


def cancel_sale(reader, chip, amount_minor):
    """Cancel an approved sale that has reached the chip."""
    reader.sale(amount_minor)
    reader.hold(chip)
    reader.site.sync(reader)
    reader.wait(1)
    reader.hold(chip, away_after_write=True)
    assert reader.stored
    reader.cancel()
    reader.site.sync(reader)


def last_refusal(reader):
    return reds(reader.screens)[-1].refusal


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("later_sales", [1, 3])
def test_copy_whose_record_only_an_abort_names_is_declined(site, main, remote, chip, later_sales, restarts):
    copy = chip.clone()
    cancel_sale(main, copy, 1_00)
    for _ in range(later_sales):
        assert main.pay(chip, 5_00)
    site.sync(main)
    if restarts:
        site.restart_ledger()
    assert not remote.pay(copy, 5_00)
    assert "out of date" in last_refusal(remote).staff
    assert remote.pay(chip, 5_00)


def test_guest_whose_sale_was_cancelled_is_approved(main, remote, chip):
    cancel_sale(main, chip, 1_00)
    assert remote.pay(chip, 5_00)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("operation", [Operation.SALE, Operation.PAYOUT])
def test_finder_is_declined_at_a_till_that_lacks_the_block(site, main, remote, chip, operation, restarts):
    site.gateway.append(site.office, Kind.WRISTBAND_BLOCK, WristbandBlock(chip.card, 1).encode())
    site.sync(main)
    if restarts:
        site.restart_ledger()
    amount_minor = 5_00 if operation is Operation.SALE else 0
    assert not remote.perform(chip, operation, amount_minor)
    assert last_refusal(remote).reason is DeclineReason.CHECK_REFUSED
    site.gateway.append(site.office, Kind.WRISTBAND_BLOCK, WristbandBlock(chip.card, 1, is_lifted=True).encode())
    site.sync(main)
    assert remote.perform(chip, operation, amount_minor)


def test_finders_replacement_inherits_the_block_at_the_ledger(site, main, remote, chip):
    site.gateway.append(site.office, Kind.WRISTBAND_BLOCK, WristbandBlock(chip.card, 1).encode())
    site.sync(main)
    new = site.world.chip(0)
    assert remote.reissue(chip, new)
    assert not remote.pay_out(new)
    assert last_refusal(remote).reason is DeclineReason.CHECK_REFUSED


@pytest.mark.parametrize("is_small", [False, True])
def test_replacement_moves_nothing_that_a_record_shows_to_be_spent(tmp_path, is_small):
    with closing(Site(tmp_path, offline_ceiling_minor=30_00)) as site:
        main, beach, remote = site.reader("main"), site.reader("beach", Role.READER), site.reader("remote")
        chip = site.top_up(main, 50_00, is_small=is_small)
        beach.is_online, remote.gateway = False, Gateway(site, "remote gateway")
        assert beach.pay(chip, 15_00)
        main.hold(chip)
        main.tick()
        site.sync(main)
        assert not remote.reissue(chip, site.world.chip(0))
        assert "has only EUR 35.00" in last_refusal(remote).staff


def test_decline_after_a_cancelled_sale_says_what_the_chip_lacks(main, chip):
    cancel_sale(main, chip, 30_00)
    assert not main.pay(chip, 30_00)
    refusal = last_refusal(main)
    assert "has EUR 20.00, needs EUR 30.00" in refusal.staff
    assert "The wristband lacks EUR 30.00 until a till uses Sync balance." in refusal.staff
    assert refusal.attendee == refusal.staff


def test_abort_does_not_publish_a_record_that_could_be_written_to_a_chip(main, chip):
    cancel_sale(main, chip, 30_00)
    ((record, change_minor),) = main.view.aborted_writes(chip.card)
    assert (len(record), change_minor) == (RECORD_BYTES, -30_00)
    (sealed,) = (slot for slot in chip.slots if slot.startswith(record))
    assert not any(sealed in entry for entry in (*main.log.entries, *main.control.entries))
