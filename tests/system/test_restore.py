"""Sales settle after every way of restoring or replacing the ledger: real devices and services, over TLS."""

import shutil
from contextlib import AsyncExitStack

import pytest

from gateway.forwarding.epochs import OVERDUE_S
from gateway.settlement_api import SuccessionRefused, SuccessionRequest
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import STORE_EPOCHS_MAX
from mesh.payments.formats.succession import sign_succession
from mesh.payments.running.device import open_device
from tests.support.factory import Venue
from tests.support.settlement.uplink import Site


@pytest.fixture(params=[True, pytest.param(False, marks=pytest.mark.full)], ids=["batches", "individual"])
async def site(tmp_path, request):
    venue = Venue()
    async with open_device(venue.device("bar", Role.READER).write_directory(tmp_path / "bar")) as bar:
        yield Site(venue, tmp_path, bar, batches=request.param)


@pytest.mark.full
async def test_backups_are_restored_in_any_order(site):
    epochs = [await site.run()]
    friday = site.backup()
    await site.run()
    saturday = site.backup()
    for backup in (saturday, saturday, friday):
        shutil.copy(backup, site.ledger)
        epochs.append(await site.run())
    site.ledger.unlink()
    epochs += [await site.run(), await site.run(new_epoch=True)]
    assert len(set(epochs)) == len(epochs)
    assert site.bar.views.receipts.live_epochs(site.service.certificate) == {epochs[-1]}


async def test_restore_is_undone_by_putting_the_original_file_back(site):
    first = await site.run()
    original = site.disk_copy()
    shutil.copy(site.backup(), site.ledger)
    second = await site.run()
    shutil.copy(original, site.ledger)
    third = await site.run()
    assert third not in {first, second}
    assert await site.run() == third


async def test_disk_copy_keeps_its_epoch_if_the_gateway_can_resend_everything(site):
    epoch = await site.run()
    copy = site.disk_copy()
    await site.run()
    shutil.copy(copy, site.ledger)
    assert await site.run() == epoch


async def test_entries_that_nobody_can_resend_stop_counting_as_settled(site):
    epoch, lost, view = await site.run(), b"L" * 16, site.bar.views.receipts
    await site.bar.append(Lane.CONTROL, Kind.RECEIPT, site.receipt(epoch, lost))
    view.verify(lost)
    assert view.covers(lost, 3)
    assert await site.run() != epoch
    assert not view.covers(lost, 0)


async def test_more_epochs_end_than_one_succession_can_list(site):
    for number in range(1, STORE_EPOCHS_MAX + 5):
        site.bar.views.receipts.fold(site.receipt(number.to_bytes(16), bytes(16)))
    assert {await site.run()} == site.bar.views.receipts.live_epochs(site.service.certificate)


async def test_receipt_that_arrives_before_its_log_is_published_later(site, monkeypatch):
    await site.run()
    shutil.copy(site.backup(), site.ledger)
    logs = site.sender.local
    (money,) = (one for one in logs.heads() if logs.lane(one.log_id) is Lane.MONEY)
    async with site.serving():
        with monkeypatch.context() as spare_gateway:
            spare_gateway.setattr(logs, "heads", list)
            spare_gateway.setattr(logs, "lane", lambda log_id: None)
            await site.sync()
        assert not site.bar.views.receipts.covers(money.log_id, money.head.seq)
        await site.sync()
    assert site.bar.views.receipts.covers(money.log_id, money.head.seq)


async def test_replaced_service_is_named_until_the_venue_revokes_it(site):
    await site.run()
    spare = site.venue.device("spare", Role.SETTLEMENT).write_directory(site.directory / "spare")
    shutil.copy(site.backup(), spare / "settlement.db")
    async with site.serving(spare):
        assert not await site.new_entry_settles()
        site.now += OVERDUE_S
        assert "'settlement'" in site.epochs.warning() and "venue revoke" in site.epochs.warning()
        await site.bar.append(Lane.CONTROL, Kind.REVOCATION, site.venue.revocation(site.service))
        assert await site.new_entry_settles()
        assert not site.epochs.warning()


@pytest.mark.full
async def test_two_services_with_one_identity_are_reported_and_stop_superseding_each_other(site):
    twin = site.service.write_directory(site.directory / "twin")
    async with AsyncExitStack() as stack:
        ports = [await stack.enter_async_context(site.serving(home)) for home in (site.home, twin)]
        for port in [*ports, *ports, ports[0]]:
            await site.connect(port)
            await site.new_entry_settles()
        assert "two machines" in site.epochs.warning()
    await site.run()


async def test_service_abandons_its_epoch_only_for_its_own_signature(site):
    epoch, other = await site.run(), site.venue.device("other", Role.SETTLEMENT)
    request = SuccessionRequest(
        epochs=(epoch,),
        successions=(sign_succession(other.sign, bytes(16), [epoch], other.certificate.der), b"noise"),
        receipts=(
            site.receipt(epoch, bytes(16), other),
            site.receipt(bytes(16), bytes(16)),
            site.receipt(epoch, bytes(16))[:-64] + bytes(64),
        ),
    )
    async with site.serving():
        signed = await site.client.succession(request)
    assert signed == sign_succession(site.service.sign, epoch, [], site.service.certificate.der)


async def test_bad_succession_requests_are_refused(site):
    async with site.serving():
        with pytest.raises(SuccessionRefused, match=r"400.*16 bytes"):
            await site.client.succession(SuccessionRequest(epochs=(b"short",)))
