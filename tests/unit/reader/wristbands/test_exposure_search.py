"""Thieves against real registers and a real ledger take no more than `tapmesh exposure` prints (spec/planning.md)."""

import random
from contextlib import closing
from itertools import permutations

import pytest

from mesh.core.kinds import Operation, Role
from mesh.office.planning.exposure import CloneThreat
from reader.orders.intent import Basket
from reader.tap.events import Arm, TapNotice
from reader.tap.phases import Armed, Idle
from tests.support.register.checkout import CAP_MINOR, greens, notices
from tests.support.register.partitions import Gateway, Site
from tests.support.tiers import seed_sweep

CEILING_MINOR, TOP_UP_CAP_MINOR = 20_00, 60_00


class Heist:
    """Zones with a till and a bar each. The thief keeps a copy of every record, and knows the manager's PIN."""

    def __init__(self, site, zones, paid_minor, *, is_small=False):
        self.site = site
        self.zones = [(site.reader(f"till {at}"), site.reader(f"bar {at}", Role.READER)) for at in range(zones)]
        self.copies = [site.top_up(self.zones[0][0], paid_minor, is_small=is_small)]
        self.loss_minor = -paid_minor
        self.torn = {}
        """The tills that wait for the wristband of a top-up, each with the copy that it read."""

    def threat(self):
        wristbands, terms = len({chip.card for chip in self.copies}), self.site.world.terms
        return CloneThreat(terms.limits, CAP_MINOR, None, wristbands, 3600, 1, len(self.zones), terms.stated)

    def cut_off(self, zones):
        for zone in zones:
            for reader in zone:
                reader.is_online = False

    def meter(self, zone):
        """Give a zone an uplink that downloads no sales."""
        gateway = Gateway(self.site, "metered gateway")
        for reader in zone:
            reader.gateway, reader.is_metered = gateway, True
            reader.restart()

    def sync(self):
        for zone in self.zones:
            for reader, other in permutations(zone):
                reader.tick()
                other.replica.pull(reader.replica)
        if any(reader.is_online for reader in self.site.readers):
            self.site.sync()

    def tear_top_up(self, till, chip):
        """Leave a top-up open that has reached a copy."""
        copy = chip.clone()
        till.ring(Operation.TOP_UP, 40_00)
        till.hold(copy, away_after_write=True)
        if till.stored:
            self.torn[till] = chip
            self.loss_minor -= 40_00
            self.copies.append(copy)
        elif isinstance(till.machine.phase, Armed):
            till.cancel()

    def take_money_back(self, till):
        """The till refuses that once it knows that the top-up was spent."""
        if self.torn.pop(till, None) is not None and till.stored:
            till.cancel()
            if TapNotice.MONEY_RETURNED in notices(till.not_served()):
                self.loss_minor += 40_00

    def buy(self, bar, chip, amount_minor):
        copy = chip.clone()
        if bar.pay(copy, amount_minor):
            self.loss_minor += amount_minor
            self.copies.append(copy)

    def pay_out(self, till, chip):
        self.loss_minor += self._override(till, chip.clone(), Operation.PAYOUT, 0)

    def replace(self, till, chip):
        new, taps = self.site.world.chip(0), till.view.taps(chip.card)
        balance_minor = till.view.account(chip.card).balance_minor
        if taps and balance_minor > 0 and self._override(till, new, Operation.REISSUE, balance_minor, taps[-1][1]):
            self.copies.append(new)

    def _override(self, till, chip, operation, amount_minor, about=b""):
        till.world.tap_ids += 1
        till.happens(Arm(Basket(operation, amount_minor, till.world.tap_ids.to_bytes(16), about, is_overridden=True)))
        screens = till.hold(chip)
        if TapNotice.CHECK_NEEDED in notices(screens):
            self.site.sync(till)
            till.wait(1)
            screens = till.hold(chip)
        if till.machine.phase != Idle():
            till.cancel()
        return sum(green.intent.amount_minor for green in greens(screens) if green.intent.operation is operation)

    def spend_everywhere(self, rng):
        for _, bar in rng.sample(self.zones, len(self.zones)):
            for amount_minor in (CEILING_MINOR, 9_00):
                for chip in self.copies[:-7:-1]:
                    self.buy(bar, chip, amount_minor)


@pytest.fixture
def site(tmp_path):
    limits = {"offline_ceiling_minor": CEILING_MINOR, "top_up_cap_minor": TOP_UP_CAP_MINOR, "velocity_taps_max": 1000}
    with closing(Site(tmp_path, **limits)) as site:
        yield site


@pytest.mark.parametrize("zones", [2, 3, 4])
def test_torn_top_ups_in_two_zones_reach_the_bound_of_any_number(site, zones):
    heist = Heist(site, zones, paid_minor=1)
    heist.cut_off(heist.zones)
    for till, _ in heist.zones[:2]:
        heist.tear_top_up(till, heist.copies[0])
    _, first, second = heist.copies
    for at, (_, bar) in enumerate(heist.zones):
        heist.buy(bar, first if at else second, CEILING_MINOR)
    heist.sync()
    for till, _ in heist.zones[:2]:
        heist.take_money_back(till)
    assert heist.loss_minor == heist.threat().overdrafts_minor(zones) - 1


def test_replacement_with_the_pin_moves_a_balance_that_was_spent_elsewhere(site):
    heist = Heist(site, 2, paid_minor=TOP_UP_CAP_MINOR)
    (_, bar), (remote_till, _) = heist.zones
    heist.cut_off(heist.zones[1:])
    heist.replace(remote_till, heist.copies[0])
    old, new = heist.copies
    for chip in (old, new):
        for _ in range(TOP_UP_CAP_MINOR // CEILING_MINOR):
            heist.loss_minor += bar.pay(chip, CEILING_MINOR)
            heist.sync()
        remote_till.is_online = True
        heist.sync()
    assert heist.loss_minor == heist.threat().overrides_minor(2) // 2, "one of the two wristbands was replaced"


def test_metered_site_stops_selling_cancelled_top_ups_that_hide_sales_elsewhere(site):
    """No record is spent twice, and the metered bar's own account covers every sale."""
    heist = Heist(site, 2, paid_minor=TOP_UP_CAP_MINOR)
    (till, bar), (_, metered) = heist.zones
    heist.meter(heist.zones[1])
    (chip,) = heist.copies
    for _ in range(TOP_UP_CAP_MINOR // CEILING_MINOR):
        heist.loss_minor += bar.pay(chip, CEILING_MINOR)
        site.sync()
    for _ in range(2):
        heist.tear_top_up(till, heist.copies[-1])
        heist.take_money_back(till)
    site.sync()
    for _ in range(4):
        heist.loss_minor += metered.pay(heist.copies[-1], CEILING_MINOR)
        site.sync()
    assert heist.loss_minor == heist.threat().overdrafts_minor(2)


@pytest.mark.parametrize("seed", seed_sweep(range(400), quick=2, in_ci=10))
def test_no_sequence_of_taps_exceeds_the_bound(site, seed):
    rng = random.Random(seed)
    zones = rng.choice([1, 2, 2, 3])
    heist = Heist(site, zones, rng.choice([1, 1, 15_00, TOP_UP_CAP_MINOR]), is_small=rng.random() < 0.5)
    connected = rng.choice([0, 1, 2])
    if connected == 2 and zones > 1:
        heist.meter(heist.zones[1])
    heist.cut_off(heist.zones[connected:])
    for _ in range(rng.randint(4, 12)):
        (till, bar), chip = rng.choice(heist.zones), rng.choice([*heist.copies, heist.copies[0], heist.copies[-1]])
        match rng.choice(["tear", "tear", "tear", "take back", "buy", "buy", "buy", "pay out", "replace"]):
            case "buy":
                heist.buy(bar, chip, rng.choice([1, 9_00, CEILING_MINOR]))
            case _ if till in heist.torn:
                if rng.random() < 0.4:
                    heist.take_money_back(till)
            case "tear":
                heist.tear_top_up(till, chip)
            case "pay out":
                heist.pay_out(till, chip)
            case "replace":
                heist.replace(till, chip)
        heist.sync()
    heist.spend_everywhere(rng)
    heist.sync()
    for till, _ in heist.zones:
        heist.take_money_back(till)
    for reader in site.readers:
        reader.is_online = True
    heist.sync()
    heist.spend_everywhere(rng)

    threat = heist.threat()
    replacements = threat.wristbands - 1
    assert heist.loss_minor <= threat.overdrafts_minor(zones) + (threat.overrides_minor(zones) if replacements else 0)
