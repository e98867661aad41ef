"""A bar that lacks a guest's top-up lets the guest spend all of it, and lets copies take no more than the exposure."""

from contextlib import closing

import pytest

from mesh.core.kinds import Lane, Operation
from mesh.office.planning.exposure import CloneThreat
from reader.wristbands.authorisation import DeclineReason
from tests.support.register.checkout import CAP_MINOR, reds
from tests.support.register.partitions import Gateway, Site

BALANCE_MINOR = 10_000
CEILING_MINOR = 2000


class MeteredGateway(Gateway):
    """A site's own uplink, which downloads no sales. It can delay acknowledgements, and the upload of sales."""

    acknowledges = True
    uploads_sales = True

    def pull(self, other, lanes=tuple(Lane)):
        super().pull(other, lanes if self.uploads_sales else [Lane.CONTROL])

    def publish_acknowledgements(self):
        if self.acknowledges:
            super().publish_acknowledgements()


@pytest.fixture(params=["metered bar", "metered carrier"])
def site(tmp_path, request):
    site = Site(tmp_path, offline_ceiling_minor=CEILING_MINOR, velocity_taps_max=1000)
    site.reader("main")
    bar = site.reader("remote")
    bar.gateway = MeteredGateway(site, "remote gateway")
    bar.is_metered = request.param == "metered bar"
    bar.restart()
    with closing(site):
        yield site


@pytest.fixture
def chip(site):
    return site.top_up(site.readers[0], BALANCE_MINOR)


def exposure_minor(site):
    threat = CloneThreat(site.world.terms.limits, CAP_MINOR, None, wristbands=1, noticed_s=3600, pace_s=1)
    return threat.overdrafts_minor(len(site.readers) - 1)  # Without torn top-ups, the balance covers one partition.


def spend_all(reader, chip):
    return sum(reader.pay(chip, amount_minor) for amount_minor in (5000, 2000, 2000, 1000, 500, 500, 100, 1))


@pytest.mark.parametrize("acknowledgements", ["before the next sale", "with the next check", "never"])
@pytest.mark.parametrize("prices", [(500, 3000, 1500, 4999, 1), (500,) * 20], ids=["rounds", "single drinks"])
def test_guest_spends_exactly_the_top_up(site, chip, acknowledgements, prices):
    _, bar = site.readers
    bar.gateway.acknowledges = acknowledgements != "never"
    for price in prices:
        assert bar.pay(chip, price) == price
        if acknowledgements == "before the next sale":
            site.sync(bar)
    assert bar.view.account(chip.card).balance_minor == -BALANCE_MINOR
    assert not bar.pay(chip, 1)


def test_guest_tops_up_again_and_is_paid_out(site, chip):
    _, till = site.readers
    till.gateway.acknowledges = False
    assert till.pay(chip, 500) and till.pay(chip, 3000)
    assert till.perform(chip, Operation.TOP_UP, 1000)
    assert till.pay(chip, 2500)
    assert till.pay_out(chip) == 5000


def test_balance_above_the_cap_on_approvals_is_spent(site):
    main, bar = site.readers
    chip = site.top_up(main, 50_000)
    assert main.perform(chip, Operation.TOP_UP, 10_000)
    site.sync()
    bar.gateway.acknowledges = False
    assert sum(bar.pay(chip, CAP_MINOR) for _ in range(13)) == 60_000


def test_guest_moves_between_the_sites(site, chip):
    main, bar = site.readers
    for _ in range(2):
        assert main.pay(chip, 2100)
        site.sync()
        assert bar.pay(chip, 400) and bar.pay(chip, 2500)
        site.sync()
    assert not bar.pay(chip, 1)


def test_approval_deducts_a_copys_sale_that_the_ledger_lacks(site, chip):
    """The original's later record could descend from the copy's, so nothing but the missing link tells them apart."""
    main, bar = site.readers
    bar.gateway.uploads_sales = False
    assert bar.pay(chip.clone(), CEILING_MINOR)
    for _ in range(4):
        assert main.pay(chip, 1000)
        site.sync(main)
    assert not bar.presented(chip).settlement.has_other_history
    assert not bar.pay(chip, 4001)
    assert reds(bar.screens)[-1].refusal.reason is DeclineReason.NOT_IN_THE_BOOKS
    assert bar.pay(chip, 4000)


@pytest.mark.parametrize("delay", ["nothing", "acknowledges", "uploads_sales"])
@pytest.mark.parametrize("is_main_online", [True, False])
@pytest.mark.parametrize("first", ["main", "remote"])
def test_copies_take_at_most_the_exposure(site, chip, delay, is_main_online, first):
    main, bar = site.readers
    if delay != "nothing":
        setattr(bar.gateway, delay, False)
    copies = [chip.clone()]
    spent_minor = bar.pay(chip.clone(), CEILING_MINOR)
    for _ in range(4):
        spent_minor += main.pay(chip, 10)
        site.sync(main)
        copies.append(chip.clone())
    main.is_online = is_main_online
    for reader in (main, bar) if first == "main" else (bar, main):
        spent_minor += sum(spend_all(reader, copy.clone()) for copy in reversed(copies))
    assert spent_minor <= BALANCE_MINOR + exposure_minor(site)
    if delay == "uploads_sales":  # The ledger sees no double spend, so the copies do get approvals.
        assert spent_minor > len(site.readers) * CEILING_MINOR + CAP_MINOR
