"""A random or scripted evening of guests, shift changes and edits of the staff list."""

import math
import random
from collections import Counter
from contextlib import ExitStack
from fractions import Fraction
from functools import partial
from itertools import count, pairwise

import trio

from mesh.core.kinds import Role
from reader.chips.image import blank_image
from tests.property.evening.station import Station, TopUp
from tests.property.evening.tally import Tally, parse_receipt, typed
from tests.property.evening.venue import CASHIERS, CUP, PRODUCTS, Venue
from tests.property.evening.visit import Visit
from tests.simulators.shell.checkout import EmulatedWristband
from tests.support.choices import RandomChoices, ScriptedChoices
from tests.support.determinism import run_deterministically
from tests.support.manager_pin import PIN

WRISTBANDS = 4
GOODS = [product for product in PRODUCTS if product.number < CUP]
DEPOSITS = {product.number: product for product in PRODUCTS if product.number >= CUP}
WEIGHTS = {
    "order": 30,
    "refund": 20,
    "top_up": 6,
    "correct_top_up": 7,
    "pay_out": 2,
    "credit": 2,
    "change_shift": 5,
    "sign_in": 3,
    "edit_staff": 3,
    "move_cash": 3,
    "x_report": 2,
}
"""How often a random evening takes each step."""


def cash_increment(seed):
    return (5, 1, 10)[seed % 3]


class Evening:
    def __init__(self, seed, venue, choices):
        self.venue, self._choices = venue, choices
        self.seen = Counter()
        """The screens and situations that occurred."""
        serials = count(1)
        self.stations = [Station(host, venue.clock, choices, self.seen, serials) for host in venue.registers]
        self.cancellations = []
        """The tags of the orders that were not completed."""
        self._cash_increment = cash_increment(seed)
        self._staff = []
        self._wristbands = [EmulatedWristband(f"band {n}", blank_image(bytes([n + 1]) * 8)) for n in range(WRISTBANDS)]
        self._refunded_in_ledger = 0
        self._balances, self._writes = Counter(), Counter()

    @property
    def tally(self):
        return Tally(record for station in self.stations for record in station.tally.records)

    async def play(self, take_steps):
        async with trio.open_nursery() as nursery:
            await self.venue.open(nursery, cash_rounding_minor=self._cash_increment)
            for wristband in self._wristbands:
                await self.top_up(self.stations[0], wristband)
            await take_steps(self)
            for station in self.stations:
                await station.x_report()
            await self.venue.close()
            nursery.cancel_scope.cancel()

    async def take_step(self, action):
        station = self.stations[self._choices.pick("station", range(len(self.stations)), [4, 2, 2, 2])]
        self.venue.clock.next_slot()
        if station.cashier not in self._staff:
            await self.sign_in(station)
        await getattr(self, action)(station)

    # -- Staff ---------------------------------------------------------------------------------------------------------

    async def sign_in(self, station):
        if self._staff:
            await station.sign_in(self._choices.pick("cashier", self._staff))

    async def edit_staff(self, station):
        self._staff = sorted(self._choices.draw("staff", lambda rng: rng.sample(CASHIERS, 3), CASHIERS))
        await self.venue.publish_staff(self._staff)
        self.seen["former cashier"] += bool(self.tally.by("cashier").keys() - {*self._staff, "nobody"})

    async def change_shift(self, station):
        await station.count()
        if self._choices.happens("serves_before_float", 0.6):
            await self._choices.pick("service", [self.top_up, self.top_up, self.pay_out])(station)

    async def move_cash(self, station):
        await station.move_cash()

    async def x_report(self, station):
        await station.x_report()

    # -- Orders and refunds --------------------------------------------------------------------------------------------

    async def order(self, station):
        if not self._choices.happens("forgets_float", 0.1):
            await station.open_drawer()
        command, total = self._choices.draw("order", random_order, ("order 1 soup", 517))
        bands = self._wristbands
        guests = self._choices.draw("guests", lambda rng: rng.sample(bands, rng.randint(1, 2)), bands[:1])
        if receipt := await self._serve(station, command, guests):
            assert (receipt.total, receipt.refunds) == (total, None), command
            station.guests[receipt.number] = guests
            self.seen["positive total" if total > 0 else "negative total" if total else "zero total"] += 1

    async def refund(self, station):
        """Refund the last sale, a whole receipt, a line or one of its units. Often another cashier does it."""
        if not station.guests:
            await self.order(station)
            return
        await station.open_drawer()
        if self._choices.happens("changes_cashier", 0.3):
            await self.sign_in(station)
        records = [record for record in station.tally.records if record.receipt]
        recent = list(reversed(station.guests))[:4]
        methods_used = [sum(map(bool, records[number - 1].moved.values())) for number in recent]
        number = self._choices.pick("receipt", recent, [1 + methods**3 for methods in methods_used])
        sale, *refunds = (record for record in records if number in {record.receipt.number, record.receipt.refunds})
        line = self._choices.pick("line", sale.receipt.lines)
        name = (line.product or "amount") + " back" * (line.account == "deposits_returned")
        selection = self._choices.pick("selection", ["", name, f"1 {name}", f"1 {name}"])
        is_void = number == len(station.tally.receipts) and self._choices.happens("voids", 0.5)
        command = "void" if is_void else f"back {number} {selection}"
        if receipt := await self._serve(station, command, station.guests[number]):
            assert receipt.refunds == number
            earlier = [refund.receipt for refund in refunds]
            check_refunds(sale.receipt, [*earlier, receipt], is_whole=is_void or not selection)
            self.seen["void" if is_void else "partial refund" if selection else "whole refund"] += 1
            self.seen["repeated refund"] += bool(refunds)
            self.seen["refund that the guest pays"] += receipt.total > 0
            self.seen["refund by another cashier"] += sale.tags.cashier != station.tags().cashier
            self.seen["refund in a later shift"] += sale.tags.shift != station.shift.z

    async def _serve(self, station, command, guests):
        """Serve an order or a refund, check its receipt against the money that moved, and return the receipt."""
        visit = await Visit(station, self._choices, self.seen, guests).run(command)
        moved, charged = visit.moved, await self._charged(station, visit)
        self._refunded_in_ledger += charged if visit.cancelled_in_ledger else -moved["wristband"]
        moved["wristband"] += 0 if visit.cancelled_in_ledger else charged
        (screen,) = await station.host.type("receipt")
        assert screen.fields.get("receipt", 0) == len(station.tally.receipts) + visit.completed
        if not visit.completed:
            assert not any(moved.values()), f"{moved} moved for an order without a receipt"
            self.cancellations.append(station.tags())
            return None
        receipt = parse_receipt(screen.text)
        assert moved == Counter({**receipt.payments, "cash": receipt.payments["cash"] + receipt.rounding})
        assert receipt.hour == station.tags().hour
        self._check_rounding(moved["cash"], receipt.rounding)
        station.record(moved, receipt=receipt, rounding=receipt.rounding)
        methods = [method for method, amount in receipt.payments.items() if amount]
        self.seen.update(f"{method} {'in' if receipt.total > 0 else 'out'}" for method in methods)
        self.seen.update(f"{first} then {second}" for first, second in pairwise(methods) if not receipt.refunds)
        return receipt

    # -- Tills ---------------------------------------------------------------------------------------------------------

    async def top_up(self, station, wristband=None):
        amount = self._choices.pick("amount", [5000, 10_000, self._choices.number("odd_amount", 1000, 9000)])
        await self._serve_at_till(station, f"topup {typed(amount)}", "top_ups", wristband)

    async def pay_out(self, station):
        await self._serve_at_till(station, f"payout override {PIN}", "payouts")

    async def credit(self, station):
        reason = self._choices.pick("reason", ["", "goodwill", "overcharged"])
        amount = self._choices.number("amount", 1, 900)
        await self._serve_at_till(station, f"refund {typed(amount)} {reason}", "credits")

    async def correct_top_up(self, station):
        """Void the last top-up or change its amount, also if that must be refused, and often twice."""
        if Role.TILL not in station.host.roles:
            return
        if station.last_top_up is None or self._choices.happens("tops_up_first", 0.6):
            await self.top_up(station)
        for _ in range(self._choices.number("corrections", 1, 2) if station.last_top_up else 0):
            top_up = station.last_top_up
            lower = self._choices.number("lower", 100, top_up.amount - 100) if top_up.amount > 200 else 0
            amount = self._choices.pick("corrected", [0, 0, lower, lower, top_up.amount + 1003])
            await self._correct(station, top_up, amount)

    async def _correct(self, station, top_up, amount):
        band, change = top_up.wristband, amount - top_up.amount
        obstacles = {
            "second void": not top_up.amount,
            "void in a later shift": top_up.shift != station.shift.z,
            "void after spending": top_up.writes != self._writes[band.name],
            "raised card top-up": change > 0 and not top_up.cash,
        }
        obstacle = next((name for name, applies in obstacles.items() if applies), None)
        guests = [self._choices.pick("wristband", [band, band, *self._wristbands]), band]
        command = f"correct topup {typed(amount)}" if amount else "void topup"
        visit = await Visit(station, self._choices, self.seen, guests).run(command)
        moved, loaded = visit.moved, -await self._charged(station, visit)
        if obstacle or not (visit.completed or visit.owed_card_refund):
            assert not (loaded or any(moved.values()) or visit.completed), (obstacle, moved)
            self.seen[obstacle or "lost void"] += 1
        elif not top_up.cash:
            assert moved == Counter(card=loaded) and loaded in {0, change}, (moved, loaded)
            station.record(Counter(card=change), "top_ups", adjustment="void")
            if not loaded:  # The card was not refunded, and a new top-up put the money back.
                station.record(Counter(card=-change), "top_ups")
            elif not visit.completed:  # Staff refunded the card by hand, and confirm that when the till asks.
                for line in ("card", "charged") * 2:  # A power cut may undo the first answer.
                    await station.host.type(line)
            self.seen["void by card" if loaded else "void put back"] += 1
            self._note_top_up(station, band, amount if loaded else -change, 0)
        else:
            assert (loaded, moved["card"]) == (change, 0)
            self._check_rounding(top_up.cash + moved["cash"], top_up.cash + moved["cash"] - amount)
            station.record(moved, "top_ups", rounding=moved["cash"] - change, adjustment="void" * (change < 0))
            self.seen["raised top-up" if change > 0 else "lowered top-up" if amount else "voided top-up"] += 1
            self._note_top_up(station, band, amount, top_up.cash + moved["cash"])

    def _note_top_up(self, station, wristband, amount, cash):
        station.last_top_up = TopUp(wristband, amount, cash, station.shift.z, self._writes[wristband.name])

    async def _serve_at_till(self, station, command, account, wristband=None):
        if Role.TILL not in station.host.roles:
            return
        guests = [wristband or self._choices.pick("wristband", self._wristbands)]
        visit = await Visit(station, self._choices, self.seen, guests).run(command)
        moved, loaded = visit.moved, -await self._charged(station, visit)
        if not visit.completed:
            assert not loaded and not any(moved.values()), moved
        elif account == "credits":
            _, amount, reason = command.split(" ")
            assert amount == typed(loaded) and not any(moved.values())
            station.record(Counter(wristband=-loaded), account, adjustment=reason or "unstated")
        else:
            assert (moved["card"], moved["cash"]) == (loaded, 0) or not moved["card"]
            self._check_rounding(moved["cash"], moved.total() - loaded)
            station.record(moved, account, rounding=moved.total() - loaded)
            if account == "top_ups":
                self._note_top_up(station, guests[0], loaded, moved["cash"])
            is_between_shifts = station.shift.z > 1 and not station.is_open
            self.seen["cash between a count and a float"] += is_between_shifts and moved["cash"] != 0
        self.seen[f"{account} by card" if moved["card"] else account] += visit.completed

    async def _charged(self, station, visit):
        """Return the amount that the visit took off wristbands, according to a balance enquiry."""
        before = self._balances.total()
        for wristband in visit.wristbands_used:
            *_, screen = await station.host.present(wristband)
            self._balances[wristband.name] = screen.fields.get("balance_minor", 0)
            self._writes[wristband.name] = screen.fields.get("seq", 0)
        self._refunded_in_ledger -= visit.synced
        assert self._refunded_in_ledger >= 0, "a payout restored money that no guest was owed"
        return before + visit.synced - self._balances.total()

    def _check_rounding(self, cash, rounding):
        assert cash % self._cash_increment == 0 and 2 * abs(rounding) <= self._cash_increment, (cash, rounding)
        self.seen["rounding"] += bool(rounding)


def random_order(rng):
    """Return a command, and its total according to the price list."""
    if rng.random() < 0.1:
        amount = rng.randint(1, 3000)
        return f"sale {typed(amount)}", amount
    if rng.random() < 0.08:
        return rng.choice(["order water", "order gift, beer, cup back", "order 2 glass, 2 glass back"]), 0
    (reason,) = rng.choices(["", "staff", "gift", "spilled"], [16, 2, 1, 1])
    words, total = [reason, rng.choice(["", "", "away"])], 0
    goods = rng.sample(GOODS, rng.choice([0, 1, 1, 1, 2, 2, 3]))
    for product in goods:
        quantity, staff_price = rng.randint(1, 3), product.staff_minor or product.price_minor
        price = {"": product.price_minor, "staff": staff_price}.get(reason, 0)
        words.append(f"{quantity} {product.name}")
        total += quantity * (price + (DEPOSITS[product.deposit].price_minor if product.deposit else 0))
    if not goods or rng.random() < 0.3:
        deposit, quantity = rng.choice(list(DEPOSITS.values())), rng.randint(1, 7)
        words.append(f"{quantity} {deposit.name} back")
        total -= quantity * deposit.price_minor
    if rng.random() < 0.2:
        extra = rng.randint(1, 250)
        keyword = "amount" if extra % 3 == 0 else "tip"
        words.append(f"{keyword} {typed(extra)}")
        total += extra if keyword == "tip" or reason in {"", "staff"} else 0
    return f"order {', '.join(filter(None, words))}", total


def check_refunds(sale, refunds, *, is_whole):
    """Check that refunds never exceed a line, bring it back to zero with its last unit, and leave the right VAT."""
    refunded, gross, vat = [line for refund in refunds for line in refund.lines], Counter(), Counter()
    for line in sale.lines:
        key = "refunds" if line.account == "goods" else line.account, line.product
        parts = [line, *(part for part in refunded if (part.account, part.product) == key)]
        left = [sum(getattr(part, name) for part in parts) for name in ("quantity", "gross", "discount")]
        assert 0 <= left[0] / line.quantity <= 1, parts
        assert not any(left) or (left[0] and not is_whole), parts
        group = line.rate or 0, 1 if line.quantity > 0 else -1
        gross[group] += left[1]
        vat[group] += sum(part.vat for part in parts)
    for (rate, sign), amount in gross.items():
        net = sign * math.floor(Fraction(abs(amount) * 10_000, 10_000 + rate) + Fraction(1, 2))
        assert vat[rate, sign] == amount - net, (sale, refunds)


def play_evening(seed, directory, steps):
    choices = RandomChoices(random.Random(seed))

    async def take_steps(evening):
        for _ in range(steps):
            await evening.take_step(choices.pick("action", list(WEIGHTS), WEIGHTS.values()))

    return _play(seed, directory, choices, take_steps)


def play_script(seed, directory, script):
    """The seed decides only the cash rounding, the order of tasks, and the timing of networks and disks."""
    choices = ScriptedChoices()

    async def take_steps(evening):
        for action, answers in script:
            with choices.answering(answers):
                await evening.take_step(action)

    return _play(seed, directory, choices, take_steps)


def _play(seed, directory, choices, take_steps):
    """Play an evening, leave the devices' stores in `directory`, and return it."""
    with ExitStack() as resources:
        evening = Evening(seed, Venue(seed, directory, resources), choices)
        try:
            run_deterministically(partial(evening.play, take_steps), seed=seed)
        except Exception as error:
            error.add_note("\n".join(["The last screens:", *evening.venue.transcript[-40:]]))
            raise
        return evening
