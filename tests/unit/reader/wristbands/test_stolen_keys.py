"""After a revocation honest guests keep paying, and a forged balance buys no more than its account has."""

from contextlib import closing

import pytest

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.device_return import DeviceReturn
from mesh.payments.entries.manager_adjustment import GapExtent, ManagerAdjustment, Reason
from mesh.payments.entries.wristband_record import record_hash
from tests.support.factory import LogWriter
from tests.support.register.partitions import Site

BOTH_CHIPS = pytest.mark.parametrize("is_small", [False, True], ids=["signed", "MAC"])


@pytest.fixture
def site(tmp_path):
    with closing(Site(tmp_path, velocity_taps_max=1000)) as site:
        site.reader("Till"), site.reader("Bar")
        yield site


def lose(site, reader):
    """Revoke a reader, which never hears of that."""
    site.readers.remove(reader)
    reader.is_online = False
    site.revoke(reader.signer)
    return reader


def spend(bar, chip):
    return sum(bar.pay(chip, 1000) for _ in range(17))


def spend_top_up_in_transit(site):
    """Return what an offline bar sells for an NTAG21x with 20.00 that it knows of, and 30.00 that it does not."""
    till, bar = site.readers
    bar.is_online = True
    chip = site.top_up(till, 2000, is_small=True)
    bar.is_online = False
    assert till.perform(chip, Operation.TOP_UP, 3000)
    return spend(bar, chip)


@pytest.mark.parametrize(
    ("role", "spent"), [(Role.COURIER, 5000), (Role.GATEWAY, 5000), (Role.READER, 2000), (Role.MANAGER, 2000)]
)
def test_only_a_device_with_the_key_limits_guests_to_their_account(site, role, spent):
    site.revoke(site.world.venue.device("Spare", role))
    assert spend_top_up_in_transit(site) == spent


@BOTH_CHIPS
def test_guest_of_the_lost_reader_pays_within_the_offline_limits(site, is_small):
    (till, bar), lost = site.readers[:], site.reader("Lost")
    chip = site.top_up(till, 40_000, is_small=is_small)
    assert lost.pay(chip, 3000)
    lose(site, lost)
    bar.is_online = False
    assert spend(bar, chip) == 12_000
    bar.is_online = True
    site.sync()
    assert bar.pay(chip, 1000)


@BOTH_CHIPS
def test_honest_bar_does_not_launder_a_forged_balance(site, is_small):
    till, bar = site.readers
    chip, thief = site.top_up(till, 2000, is_small=is_small), lose(site, site.reader("Stolen"))
    assert thief.perform(chip, Operation.TOP_UP, 9000)
    spent = bar.pay(chip, 1000)
    site.sync()
    spent += spend(till, chip)
    till.is_online = False
    assert spent + till.pay_out(chip) + spend(till, chip) == (2000 if is_small else 0)


def test_return_lifts_the_limit_until_it_is_withdrawn(site):
    serial = lose(site, site.reader("Spare")).signer.certificate.serial
    for is_back, spent in ((True, 5000), (False, 2000), (True, 5000)):
        site.publish(Kind.DEVICE_RETURN, site.gateway.views.returns.draft(serial, is_back=is_back).encode())
        assert spend_top_up_in_transit(site) == spent
    site.publish(Kind.DEVICE_RETURN, DeviceReturn(serial, 3, False).encode())
    assert spend_top_up_in_transit(site) == 2000, "of two offices, the one that withdraws wins"


def test_stolen_manager_cannot_report_itself_back(site):
    log = LogWriter(site.world.venue.device("Laptop", Role.MANAGER), Lane.CONTROL)
    site.gateway.append(log, Kind.DEVICE_RETURN, DeviceReturn(log.device.certificate.serial, 1, True).encode())
    site.revoke(log.device, (log, 1))
    assert spend_top_up_in_transit(site) == 2000


@BOTH_CHIPS
@pytest.mark.parametrize("reason", [Reason.MISSING_TAPS, Reason.UNTRUSTED_TAP])
def test_wristband_passes_an_online_check_once_its_top_up_is_settled(site, is_small, reason):
    till, lost = site.readers
    chip = site.top_up(till, 2000, is_small=is_small)
    assert lost.perform(chip, Operation.TOP_UP, 30_000)
    gap = GapExtent(2, 2) if reason is Reason.MISSING_TAPS else None
    if gap is None:
        site.sync()
    lose(site, lost)
    assert not till.pay_out(chip)
    subject = record_hash(till.presented(chip).view.record.encode())[:16]
    credit = ManagerAdjustment(reason=reason, subject=subject, card=chip.card, wristband_minor=30_000, gap=gap)
    site.publish(Kind.MANAGER_ADJUSTMENT, credit.encode())
    assert till.pay_out(chip) == 32_000


def meter(reader):
    reader.is_metered, pull = True, reader.replica.pull
    reader.replica.pull = lambda other: pull(other, [Lane.CONTROL])
    reader.restart()


def test_metered_bar_checks_a_visitor_once(site):
    till, bar = site.readers
    meter(bar)
    lose(site, site.reader("Spare"))
    chip = site.top_up(till, 5000, is_small=True)
    assert bar.pay(chip, 1000)
    bar.is_online = False
    assert spend(bar, chip) == 4000


@BOTH_CHIPS
def test_forged_record_cannot_hide_sales_from_a_metered_bar(site, is_small):
    till, bar = site.readers
    meter(bar)
    chip, thief = site.top_up(bar, 5000, is_small=is_small), lose(site, site.reader("Stolen"))
    assert till.pay(chip, 5000) and thief.perform(chip, Operation.TOP_UP, 5000)
    site.sync()
    assert not bar.pay(chip, 1000)
