"""The search for missing taps, and the balance that payouts, the office and the ledger derive from it."""

import pytest

from gateway.office.text.cases_json import history_document
from mesh.core.kinds import Kind
from mesh.payments.entries.manager_adjustment import GapExtent, ManagerAdjustment, Reason
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.format_history import ArchiveFormat
from mesh.payments.views.missing_taps import wristband_source
from mesh.payments.views.night.missing_money import find_missing_on_wristbands
from mesh.payments.views.night.wristbands import TapReader
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.gap_search import find_gaps
from mesh.payments.views.wristbands.overview import scan_wristbands
from mesh.payments.views.wristbands.witnesses import WriterProof
from tests.support.factory import LogWriter, Wristband
from tests.support.histories.clone_case import VENUE, uploads
from tests.support.histories.payouts import PayoutScene
from tests.support.settlement.stores import SqliteLedgers


class Scene(PayoutScene):
    """The entries in `dead` and `dead_till` never arrive. `small` is an NTAG21x with EUR 100.00."""

    def __init__(self, directory):
        super().__init__()
        self.directory = directory
        self.dead, self.dead_till = LogWriter(self.bar_c.device, number=7), LogWriter(self.till.device, number=8)
        self.small = Wristband(VENUE, 3, mac_key=bytes(32))
        self.small.issue(self.till, 10000)

    def gaps(self):
        views = self.replica().views
        overview = scan_wristbands(views.tables, views.trust, {}, views.money_rules())
        cards = sorted({*overview.plain_with_gaps, *overview.others, *views.cards.sightings.cards()})
        source = wristband_source(views, self.read_entry)
        return [gap for card in cards for gap in find_gaps(views.cards, card, source.witnesses(card, ()))]

    def miss(self, band, *amounts):
        """Sell at the dead bar, and then for 1.00 at Bar A."""
        for amount_minor in amounts:
            band.sell(self.dead, amount_minor)
        band.sell(self.bar_a, 100)

    def adjust(self, band, reason, amount_minor, subject=bytes(16), gap=None):
        body = ManagerAdjustment(reason=reason, subject=subject, card=band.card, wristband_minor=amount_minor, gap=gap)
        self.office.append(Kind.MANAGER_ADJUSTMENT, body.encode())

    def fill(self, band, amount_minor):
        gap = self.gaps()[0]
        self.adjust(band, Reason.MISSING_TAPS, amount_minor, gap.record.hash, gap.extent)

    def owed(self, band):
        """Return the balance, on which a payout, the office and the ledger must agree."""
        with SqliteLedgers().open(self.directory, VENUE.root) as ledger:
            ledger.accept(uploads(self.logs))
            sources = (self.replica().source, ledger.reports.cases())
            shown = {history_document(source, band.card)["balance_minor"] for source in sources}
            self.missing_minor = sum(taps.spent_minor for taps in ledger.reports.missing_taps())
        assert shown == {self.payable(band).amount_minor}
        return shown.pop()


@pytest.fixture
def scene(tmp_path):
    return Scene(tmp_path)


@pytest.mark.parametrize(("chip", "proof"), [("guest", WriterProof.SIGNATURE), ("small", WriterProof.MAC)])
def test_filled_gap_is_debited_once_and_holds_nothing(scene, chip, proof):
    band = getattr(scene, chip)
    scene.miss(band, 300, 400)
    (gap,) = scene.gaps()
    assert (gap.writes, gap.change_minor, gap.witness.proof, gap.witness.writers[0].name) == (2, -700, proof, "Bar C")
    assert (scene.owed(band), scene.missing_minor, scene.payable(band).holds) == (
        band.balance,
        700,
        (Hold.MISSING_TAPS,),
    )
    scene.fill(band, -700)
    assert (scene.owed(band), scene.missing_minor, scene.payable(band).holds) == (band.balance, 0, ())
    assert not scene.gaps() and not scene.replica().source.has_gaps(band.card)
    scene.logs.append(scene.dead)
    assert scene.owed(band) == band.balance


@pytest.mark.parametrize("chip", ["guest", "small"])
def test_adjustment_within_a_longer_gap_is_not_debited_again(scene, chip):
    band = getattr(scene, chip)
    band.sell(scene.dead, 300)
    extent = GapExtent(band.record.seq, band.record.seq)
    scene.adjust(band, Reason.MISSING_TAPS, -300, record_hash(band.sealed)[:16], extent)
    scene.miss(band, 400)
    assert scene.owed(band) == band.balance


@pytest.mark.parametrize(
    ("reason", "amount_minor"), [(Reason.CORRECTION, 900), (Reason.CORRECTION, -900), (Reason.PAID_BY_HAND, -900)]
)
def test_limit_by_the_newest_record_allows_for_adjustments(scene, reason, amount_minor):
    scene.miss(scene.small, 300)
    scene.fill(scene.small, 0)  # The venue bears that sale.
    scene.miss(scene.small, 400)
    scene.adjust(scene.small, reason, amount_minor)
    assert scene.owed(scene.small) == scene.small.balance + 300 + amount_minor


def test_top_up_with_a_mac_is_owed_only_once_a_manager_posts_it(scene):
    scene.small.top_up(scene.dead_till, 5000)
    scene.miss(scene.small)
    assert scene.owed(scene.small) == 9900
    assert history_document(scene.replica().source, scene.small.card)["unconfirmed_minor"] == 5000
    scene.fill(scene.small, 5000)
    assert scene.owed(scene.small) == 14900


def test_untrusted_taps_are_uncertain_until_all_are_settled(scene):
    taps = [scene.guest.sell(scene.bar_c, amount_minor) for amount_minor in (300, 400)]
    scene.miss(scene.guest)
    scene.office.append(Kind.REVOCATION, VENUE.revocation(scene.bar_c.device, (scene.bar_c, 0)))
    for tap in reversed(taps):
        assert scene.payable(scene.guest).holds == (Hold.MISSING_TAPS,)
        scene.adjust(scene.guest, Reason.UNTRUSTED_TAP, -tap.amount_minor, record_hash(tap.written)[:16])
        assert scene.owed(scene.guest) == scene.guest.balance
    assert not scene.payable(scene.guest).holds


def test_gap_of_a_clone_names_the_other_copys_records(scene):
    scene.miss(scene.spare, 300, 400)
    (gap,) = scene.gaps()
    assert set(gap.extent.others) == {record_hash(tap.written)[:16] for tap in (scene.own, scene.stolen)}
    assert not gap.is_change_exact
    scene.fill(scene.spare, 0)
    assert not scene.gaps()


def test_money_paid_by_hand_is_not_paid_again_after_an_offline_reissue(scene):
    scene.adjust(scene.guest, Reason.PAID_BY_HAND, -3000)
    new = Wristband(VENUE, 4)
    new.reissue(scene.till, scene.guest, 8000)
    assert scene.owed(new) == 5000


def test_totals_include_more_than_a_thousand_wristbands(scene):
    bands = [Wristband(VENUE, number) for number in range(10, 1011)]
    for band in bands:
        band.issue(scene.dead_till, 1000)
        scene.miss(band, 1)
    scene.owed(scene.guest)
    replica, cards = scene.replica(), [band.card for band in bands]
    (found,) = find_missing_on_wristbands(replica, TapReader(replica), cards).values()
    assert found.shared_debits_minor == scene.missing_minor == 1001
    replica.views.archive_format = ArchiveFormat(2)  # An earlier release's archive must keep its figures.
    (archived,) = find_missing_on_wristbands(replica, TapReader(replica), cards).values()
    assert archived.shared_debits_minor == 1000
