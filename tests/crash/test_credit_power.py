"""Power cuts while a register credits a guest: cup returns, late credits to replaced wristbands, and rising rules.

Staff act on what their screen shows. Afterwards the wristband, both registers and the ledger must agree with what the
guest paid and handed back.
"""

from contextlib import closing
from functools import partial

import pytest
import trio

from gateway.settlement_api import OfferedBatch
from mesh.core.chain import encode_batch, parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.entries.catalogue import Product
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.formats.wristband_id import card_id
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.replication.events import BatchImported
from mesh.testing.disk import Disk, Fate
from reader.chips.image import blank_image
from reader.chips.timing import Chip
from reader.orders.pricing import PricedOrder
from reader.register.reissue import parse_account_command
from reader.tap.commands import NewOrder, VoidLastSale
from reader.tap.events import Amber, Balance, Cancel, Green, TapNotice
from tests.crash.bar_lives import AWAY_S, CARD_ID_KEY, START_MINOR, Bar, prepare_venue
from tests.crash.ledger_lives import Owed, open_ledger, owed_by, run_step
from tests.crash.tap_cases import shown_as_paid
from tests.simulators.shell.checkout import EmulatedWristband, TearPoint
from tests.simulators.shell.invariants import read_all_logs
from tests.support.manager_pin import PIN

BEER_MINOR = 850
"""Including the deposit."""
CUP_MINOR = 200
CUP_BACK = PricedOrder(bytes(32), (), returned_cups=((Product(1, "Cup", "", CUP_MINOR, 0), 1),))
RETURN_CUP = NewOrder(Operation.SALE, CUP_BACK.total_minor, products=CUP_BACK)
FATES = tuple(Fate)
SAMPLE_EVERY = 7
NEVER = 10_000
"""A disk operation that no script reaches."""

pytestmark = pytest.mark.parametrize(
    ("chip", "is_exhaustive"),
    [
        pytest.param(Chip.NTAG213, False, marks=pytest.mark.full),
        pytest.param(Chip.NTAG213, True, marks=pytest.mark.soak),
        pytest.param(Chip.NTAG424, True, marks=pytest.mark.soak),
    ],
)
with_rising_rules = pytest.mark.parametrize(
    "first_rules", [RULES_LATEST, RULES_ADJUSTMENTS], ids=["newest rules", "rules rise"]
)


def id_of(band):
    return card_id(CARD_ID_KEY, band.image.uid, band.image.serial)


def has_shown(screens, notice):
    return any(isinstance(screen, Amber) and screen.notice is notice for screen in screens)


class Site:
    """A till that also manages the venue, a bar that is no till, and a guest who has bought a beer there."""

    def __init__(self, vfs, directory, chip, rules):
        self._vfs = vfs
        self._directory = directory
        self._synced = {}
        self.till = Bar(vfs, directory)
        self.band = prepare_venue(self.till, chip, rules=rules).band
        self.spare = EmulatedWristband("the replacement", blank_image(b"new band", chip))
        self.bar = Bar(vfs, directory, self.till.other_bar)
        assert self.run(self.till, self.sync)
        assert self.run(self.bar, self.sync, partial(self.pay, NewOrder(Operation.SALE, BEER_MINOR)), self.sync)

    def run(self, register, *steps):
        """Start a register and take these steps. Return False if its power failed."""

        async def script(life):
            await trio.sleep(AWAY_S)  # Wait for the screen to show an open tap.
            for step in steps:
                await step(life)

        register.insert(register.disk)
        return register.live(script)

    def sweep(self, register, steps, recover, is_exhaustive):
        """Cut the power at the disk operations of `steps` and after each step, calling `recover` after each reboot."""
        disks = {device: device.disk.medium.at_rest() for device in (self.till, self.bar)}
        images = [self.band.image, self.spare.image]
        synced = self._synced

        def attempt(taken, cut, fate):
            async def plan_cut(life):
                register.disk.cut_power_in(cut)

            async def cut_at_the_end(life):
                survived.set()
                register.machine.cut_power()

            self.band.image, self.spare.image = images
            self._synced = dict(synced)
            for device, image in disks.items():
                device.insert(Disk(image, seed=cut))
                device.screens.clear()
            try:
                assert not self.run(register, plan_cut, *taken, cut_at_the_end)
                register.insert(Disk(register.disk.after_power_cut(fate), seed=cut))
                recover()
            except BaseException as error:
                error.add_note(f"cut before operation {cut} of {len(taken)} steps, {fate}")
                raise

        survived = trio.Event()
        cut = 1
        while not survived.is_set():
            for fate in FATES if is_exhaustive else [FATES[cut % len(FATES)]]:
                attempt(steps, cut, fate)
            cut += 1 if is_exhaustive else SAMPLE_EVERY
        for count in range(1, len(steps)):
            attempt(steps[:count], NEVER, Fate.DROPPED)

    # -- Steps ------------------------------------------------------------------------------------------------------

    async def sync(self, life):
        """Exchange entries with a courier, who never loses any."""
        for log_id, entries in self._synced.items():
            if log_id not in life.device.own_logs:
                genesis = parse_genesis(entries[0], life.device.root)
                life.device.post(BatchImported(genesis, validate_batch(log_id, entries)))
        await trio.sleep(AWAY_S)
        self._synced |= await read_all_logs(life.device)

    async def raise_rules(self, life):
        if life.device.venue.document().rules != RULES_LATEST:
            log_id = await life.device.open_lane(Lane.CONTROL)
            change = make_change(life.device.venue.changes(), log_id, ConfigEdit(rules=RULES_LATEST))
            await life.device.append(Lane.CONTROL, Kind.VENUE_CHANGE, change)

    async def pay(self, order, life):
        await life.types(order)
        assert isinstance(await life.holds(self.band), Green)

    async def return_cup(self, life):
        """The guest pulls away too early, so the credit is on the wristband but not committed."""
        await life.types(RETURN_CUP)
        await life.holds(self.band, TearPoint.READING_BACK)

    async def tap_again(self, life):
        await life.holds(self.band)

    async def replace_wristband(self, life):
        await life.types(
            await parse_account_command(f"reissue {id_of(self.band).hex()} override {PIN}", life.device, None)
        )
        assert isinstance(await life.holds(self.spare), Green)

    async def sync_balance(self, life):
        """Write to the replacement what the screen says it lacks."""
        if has_shown(life.counter.screens, TapNotice.UNFINISHED_AT_START):
            await life.holds(self.spare)
        screen = await life.holds(self.spare)
        if isinstance(screen, Balance) and screen.account.shortfall_minor:
            await life.types(await parse_account_command("correct", life.device, screen))
            await life.holds(self.spare)

    # -- Audit ------------------------------------------------------------------------------------------------------

    def audit(self, band, spent_minor):
        """Assert that the bar is owed `spent_minor`, and that the rest of the guest's money is on `band` alone."""
        left_minor = START_MINOR - spent_minor

        async def check(life):
            screen = await life.holds(band)
            assert isinstance(screen, Balance) and screen.balance_minor == left_minor, screen
            assert all(opened.committed for opened in life.terminal.machine.open_intents)
            wristbands = life.device.cards
            for card in wristbands.cards():
                assert wristbands.account(card).balance_minor == (left_minor if card == id_of(band) else 0)

        assert self.run(self.bar, self.sync, check)
        assert self.run(self.till, self.sync, check)
        self._vfs.insert(Disk())
        batches = [OfferedBatch(log_id, len(log), encode_batch(log)) for log_id, log in self._synced.items()]
        with closing(open_ledger(self._vfs, self._directory / "ledger.db", self.till.enrolled.venue)) as ledger:
            run_step(ledger, batches)
            assert owed_by(ledger) == Owed({id_of(band): left_minor}, bars_minor=spent_minor)


@with_rising_rules
def test_returned_cup_is_credited_once(vfs, tmp_path, chip, is_exhaustive, first_rules):
    """If the rules have just risen, the cut may also erase the entry that allowed the bar to take cups."""
    site = Site(vfs, tmp_path, chip, first_rules)
    assert site.run(site.till, site.raise_rules, site.sync)

    async def finish(life):
        await life.holds(site.band)
        await site.sync(life)
        if not shown_as_paid([*site.bar.screens, *life.counter.screens]):
            await site.pay(RETURN_CUP, life)

    def recover():
        assert site.run(site.bar, finish)
        assert list(shown_as_paid(site.bar.screens).values()) == [CUP_MINOR]
        site.audit(site.band, BEER_MINOR - CUP_MINOR)

    site.sweep(site.bar, [site.sync, site.return_cup, site.tap_again], recover, is_exhaustive)


def test_interrupted_cup_return_follows_a_guest_who_then_loses_the_wristband(vfs, tmp_path, chip, is_exhaustive):
    """Staff cancel after the restart. They hand the cup back unless the screen says that it is, or may be, paid."""
    site = Site(vfs, tmp_path, chip, RULES_LATEST)
    outcomes = set()

    async def cancel(life):
        await life.types(Cancel())

    def recover():
        assert site.run(site.till, site.sync, site.replace_wristband, site.sync)
        assert site.run(site.bar, cancel, site.sync)
        assert site.run(site.till, site.sync, site.sync_balance, site.sync)
        screens = site.bar.screens
        keeps_cup = bool(shown_as_paid(screens)) or has_shown(screens, TapNotice.NOT_WITHOUT_WRISTBAND)
        outcomes.add(keeps_cup)
        site.audit(site.spare, BEER_MINOR - CUP_MINOR if keeps_cup else BEER_MINOR)

    site.sweep(site.bar, [site.return_cup, site.tap_again], recover, is_exhaustive)
    assert outcomes == {False, True}


@with_rising_rules
def test_late_void_reaches_the_replacement_once(vfs, tmp_path, chip, is_exhaustive, first_rules):
    """The till's power fails while it receives the void, raises the rules, and syncs the replacement's balance."""
    site = Site(vfs, tmp_path, chip, first_rules)
    another_beer = partial(site.pay, NewOrder(Operation.SALE, BEER_MINOR))
    assert site.run(site.bar, another_beer, site.sync, partial(site.pay, VoidLastSale()))
    assert site.run(site.till, site.sync, site.replace_wristband)
    assert site.till.screens[-1].balance_minor == START_MINOR - 2 * BEER_MINOR
    assert site.run(site.bar, site.sync)
    steps = [site.sync, site.raise_rules, site.sync_balance]

    def recover():
        assert site.run(site.till, *steps, site.sync)
        site.audit(site.spare, BEER_MINOR)

    site.sweep(site.till, steps, recover, is_exhaustive)
