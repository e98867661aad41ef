"""One account per guest at readers, with real checkouts and a real ledger."""

from contextlib import closing

import pytest

from gateway.settlement.reports.summary import closing_summary
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.end import EndBody
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.views.payable import assess_payable
from reader.program.closing import unfinished_taps
from reader.tap.events import TapNotice
from reader.tap.phases import Idle
from tests.support.histories.adjustments import adjust
from tests.support.register.checkout import greens, notices
from tests.support.register.partitions import Site


@pytest.fixture
def site(tmp_path, request):
    rules = getattr(request, "param", RULES_LATEST)
    with closing(Site(tmp_path, rules=rules, velocity_taps_max=1000)) as site:
        site.reader("Till"), site.reader("Bar", Role.READER), site.reader("Spare", Role.READER)
        for reader in site.readers:
            site.publish(Kind.DEVICE, reader.signer.certificate.der)
        yield site


def owed_minor(site, chip):
    site.sync()
    logs = {log.log_id: log for log in site.gateway.counts}
    return assess_payable(site.gateway.views, chip.card, lambda log_id, seq: [logs[log_id].entries[seq]]).amount_minor


def logged(reader):
    return sum(decode_entry(data).kind == Kind.SIGHTING for data in reader.control.entries)


def correct(site, chip, amount_minor):
    adjust(site.office, Reason.CORRECTION, card=chip.card, wristband_minor=amount_minor)
    site.gateway.receive(site.office, len(site.office.entries))
    site.sync()


@pytest.mark.parametrize("is_declined", [False, True], ids=["balance", "declined"])
def test_a_bar_logs_the_proof_of_a_lost_sale_once(site, is_declined):
    till, bar, spare = site.readers
    chip, bar.is_online = site.top_up(till, 5000), False
    assert bar.pay(chip, 3000)
    for _ in range(2):
        assert not spare.pay(chip, 2500) if is_declined else spare.hold(chip)
        spare.tick()
    assert (logged(spare), owed_minor(site, chip)) == (1, 2000)
    assert [one.spent_minor for one in site.ledger.reports.missing_taps()] == [3000]


def test_sales_in_a_partition_log_nothing_more(site):
    till, bar, spare = site.readers
    chip = site.top_up(till, 5000)
    for reader in (bar, spare) * 3:
        assert reader.pay(chip, 100) and not reader.tick()
    assert logged(bar) == logged(spare) == 0


def test_a_till_pays_out_what_followed_the_guest(site):
    till, field = site.readers[0], site.reader("Field")
    old, new = site.top_up(till, 1000), site.world.chip(0)
    assert field.perform(old, Operation.TOP_UP, 5000) and till.reissue(old, new) == 1000
    site.sync()
    assert till.pay_out(new) == 6000 and owed_minor(site, new) == owed_minor(site, old) == 0


def test_a_sale_is_voided_onto_the_replacement(site):
    till, bar, _ = site.readers
    old, new, other = site.top_up(till, 5000), site.world.chip(0), site.top_up(till, 100)
    assert bar.pay(old, 1200)
    site.sync()
    assert till.reissue(old, new) == 3800
    site.sync()
    bar.void_last()
    assert notices(bar.hold(other)) == [TapNotice.NOT_THE_ONE_THAT_PAID]
    assert TapNotice.CREDITED in notices(bar.hold(new)) and bar.machine.phase == Idle()
    assert (owed_minor(site, old), owed_minor(site, new)) == (0, 5000) and till.pay_out(new) == 5000


@pytest.mark.parametrize("is_synced", [False, True])
def test_a_till_and_the_office_agree_about_corrections_while_a_tap_is_missing(site, is_synced):
    till, bar, _ = site.readers
    chip, bar.is_online = site.top_up(till, 10000), False
    correct(site, chip, 3000)
    if is_synced:
        record = till.presented(chip).view.record.encode()
        till.ring(Operation.REISSUE, 13000, record, chip.card)
        assert greens(till.hold(chip))
    correct(site, chip, -3000)
    assert bar.pay(chip, 1000) and till.hold(chip) and not till.tick()
    assert till.presented(chip).usable_minor == owed_minor(site, chip) == 9000


def test_a_till_deducts_a_cancelled_top_up_while_a_tap_is_missing(site):
    till, bar, spare = site.readers
    chip, bar.is_online = site.top_up(till, 2000), False
    till.ring(Operation.TOP_UP, 5000)
    till.hold(chip, away_after_write=True)
    till.cancel(), till.not_served()
    assert spare.pay(chip, 100) and bar.pay(chip, 500)
    assert till.hold(chip) and not till.tick()
    assert owed_minor(site, chip) == till.presented(chip).usable_minor == 1400
    assert bar.pay(chip, 200) and spare.pay(chip, 100)  # Only the second tap shows the first.
    assert owed_minor(site, chip) == till.presented(chip).usable_minor == 1100


def test_a_till_pays_no_cash_that_an_untrusted_replacement_has_spent(site):
    till, bar, _ = site.readers
    old, new = site.top_up(till, 5000), site.world.chip(0)
    stolen = site.reader("Stolen")
    site.sync()
    assert stolen.reissue(old, new) == 5000
    assert bar.pay(new, 2000)
    site.sync()
    site.revoke(stolen.signer)
    site.gateway.views.cards.revoke(parse_revocation(site.world.venue.revocation(stolen.signer), site.root))
    assert owed_minor(site, old) == 3000 == till.pay_out(old)


def test_a_cancelled_sale_stays_owed_while_an_unproven_tap_is_missing(site):
    till, bar, spare = site.readers
    chip, bar.is_online = site.top_up(till, 5000, is_small=True), False
    assert bar.pay(chip, 1000) and till.hold(chip) and not till.tick()
    spare.sale(3000), spare.hold(chip, away_after_write=True), spare.cancel()
    assert spare.pay(chip, 500) and owed_minor(site, chip) == 3500


def test_the_summary_names_an_interrupted_top_up_until_it_is_finished(site):
    chip = site.top_up(till := site.readers[0], 2000)
    till.ring(Operation.TOP_UP, 5000)
    till.hold(chip, away_after_write=True)
    till.replica.append(till.control, Kind.END, EndBody(None, unfinished_taps(till.machine.open_intents)).encode())
    assert (owed_minor(site, chip), closing_summary(site.ledger).interrupted_minor) == (2000, 5000)
    assert greens(till.hold(chip))
    assert (owed_minor(site, chip), closing_summary(site.ledger).interrupted_minor) == (7000, 0)
