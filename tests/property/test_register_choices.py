"""What the office says of a register is what that register does, through switches, moves, partitions and restarts.

Real registers run on simulated machines (`evening/venue.py`). The truth is what their staff find when they try to sell.
"""

import random
from collections import Counter
from contextlib import ExitStack, suppress
from copy import replace
from functools import partial
from typing import NamedTuple
from unittest.mock import patch

import pytest
import trio

from gateway.office.text.registers import describe_offer
from mesh.core.kinds import Kind, Lane, Role
from mesh.messages import _
from mesh.office.register_status import read_register_status
from mesh.office.sold_out import sold_out_warnings
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.service.confirmations import run_confirmations
from mesh.payments.service.program import report_state
from mesh.payments.views.config.automerge_document import BadEdit, ConfigEdit, make_change
from mesh.payments.views.config.bars import Bar, Bars, Placement
from mesh.payments.views.config.own_settings import OwnSettings
from reader.display.translation import ENGLISH, shipped_translator
from reader.program.app import ScreenOptions, serve
from reader.program.equipment import EquipmentOptions, open_equipment
from tests.property.evening.venue import Venue
from tests.support.determinism import run_deterministically

REGISTERS = ("Register 1", "Register 2", "Register 3")
BARS = ("Main", "Garden")
PRODUCTS = {"soup": 4, "sticker": 6}
SWITCHED_AS_SETTING = next(iter(PRODUCTS))
"""As under earlier rules. The other products have SOLD_OUT entries."""
CARDS = {"card": ({PaymentMethod.CARD}, True), "own terminal": ({PaymentMethod.CARD}, False), "none": (set(), False)}
LANGUAGES = {"en": "English", "de": "German", "fr": "French"}
TITLES = {"X report": "en", "X-Bericht": "de", "Ticket X": "fr"}
WEIGHTS = {"switch": 3, "choose_cards": 3, "choose_language": 1, "move": 3, "cut_off": 2, "restart": 2, "heal": 1}
OPENING = ("move", "choose_cards", "move", "choose_cards", "cut_off", "switch")
SETTLE_S = 60


class Setup(NamedTuple):
    terminal: str | None = None
    language: str = ""
    is_register: bool = True


class Offer(NamedTuple):
    sold_out: set[str]
    takes_cards: bool
    language: str


async def run_program(setup, program, antenna):
    equipment = EquipmentOptions(setup.terminal)
    if setup.is_register:
        program.options = replace(program.options, own_settings=OwnSettings(equipment.terminal, setup.language))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(report_state, program)
        nursery.start_soon(run_confirmations, program.device)
        if setup.is_register:
            texts = shipped_translator(setup.language) if setup.language else ENGLISH
            await serve(program, antenna, ScreenOptions(texts=texts), equipment, ())


async def try_to_sell(host, register):
    replies = {name: (await host.type(f"order {name}"))[0] for name in PRODUCTS}
    await host.type("order water, tip 0.50")
    if takes_cards := (await host.type("card"))[-1].name == "ask_terminal":
        assert (await host.type("charged"))[0].fields["amount_minor"] == 50
    else:
        await host.type("cancel")
    language = TITLES[(await register.receipt_language())(_("X report"))]
    return Offer({name for name, reply in replies.items() if "is sold out" in reply.text}, takes_cards, language)


class Night:
    """The organiser's choices, in a model that shares no rule with the product."""

    def __init__(self, venue, rng):
        self.venue, self.rng, self.seen = venue, rng, Counter()
        self.sold_out, self.language, self.cards = set(), "en", dict.fromkeys(BARS, "own terminal")
        self.places, self.setups, self.moves = {}, dict.fromkeys(REGISTERS, Setup()), 0
        self.registers = {}
        """The latest `Register` of each name. Its console stays English, so it is asked for its language."""

    async def open_equipment(self, device, *arguments):
        equipment = await open_equipment(device, *arguments)
        self.registers[device.certificate.name] = equipment.register
        return equipment

    def expected(self, name):
        setup, cards = self.setups[name], self.cards.get(self.places.get(name), "own terminal")
        has_terminal = setup.terminal == "by hand" or (setup.terminal is None and cards == "card")
        return Offer(self.sold_out, has_terminal and cards != "none", setup.language or self.language)

    async def edit(self, **fields):
        office = self.venue.office.device
        with suppress(BadEdit):  # It changes nothing.
            change = make_change(office.venue.changes(), await office.open_lane(Lane.CONTROL), ConfigEdit(**fields))
            await office.append(Lane.CONTROL, Kind.VENUE_CHANGE, change)

    async def switch(self):
        name = self.rng.choice(list(PRODUCTS))
        self.sold_out ^= {name}
        if name == SWITCHED_AS_SETTING:
            await self.edit(sold_out_switches=((PRODUCTS[name], name in self.sold_out),))
        else:
            office = self.venue.office.device
            switch = office.views.sold_out.draft(PRODUCTS[name], is_sold_out=name in self.sold_out, now_ms=0)
            await office.append(Lane.CONTROL, Kind.SOLD_OUT, switch.encode())

    async def choose_cards(self):
        bar = self.rng.choice(BARS)
        self.cards[bar] = self.rng.choice(["card", *CARDS])
        methods, has_terminals = CARDS[self.cards[bar]]
        await self.edit(bars=Bars((Bar(bar, frozenset(methods), has_terminals=has_terminals),)))

    async def choose_language(self):
        self.language = self.rng.choice(list(LANGUAGES))
        await self.edit(register_language=self.language)

    async def move(self):
        name = self.rng.choice(REGISTERS)
        self.places[name], self.moves = self.rng.choice(BARS), self.moves + 1
        await self.edit(bars=Bars(placements=(Placement(self.moves, name, self.places[name]),)))

    async def cut_off(self):
        alone = self.rng.choice(self.venue.registers)
        others = [host.machine.name for host in (self.venue.office, *self.venue.registers) if host is not alone]
        self.venue.network.partition([[alone.machine.name], others])

    async def restart(self):
        """The office cannot know of new settings until they reach it, so the network heals."""
        host, rng = self.rng.choice(self.venue.registers), self.rng
        setup = Setup(rng.choice([None, "none", "by hand"]), rng.choice(["", "", *LANGUAGES]), rng.random() < 0.7)
        self.setups[host.bar], host.body = setup, partial(run_program, setup)
        host.restart()
        await self.heal()

    async def heal(self):
        self.venue.network.heal()
        await trio.sleep(SETTLE_S)
        await self.venue.synchronise()
        await self.check(is_settled=True)

    async def check(self, *, is_settled=False):
        views, hosts = self.venue.office.device.views, self.venue.registers
        config, devices = views.venue.document(), [host.certificate for host in hosts]
        warnings = " ".join(sold_out_warnings(views, devices))
        offers = [describe_offer(status, config) for status in read_register_status(views, devices)]
        assert not is_settled or not (warnings or any("Unknown" in offer for offer in offers)), (warnings, offers)
        for host, offer in zip(hosts, offers, strict=True):
            if not self.setups[host.bar].is_register:
                assert offer.startswith("Nothing"), offer
                self.seen["no register"] += 1
                continue
            truth = await try_to_sell(host, self.registers[host.bar])
            assert host.bar in warnings or truth.sold_out == self.sold_out
            self.seen["lacks a switch"] += truth.sold_out != self.sold_out
            if not offer.startswith("Unknown"):
                assert truth == self.expected(host.bar)
                assert offer.startswith("Cards") == truth.takes_cards and LANGUAGES[truth.language] in offer, offer
                self.seen["office's cards"] += truth.takes_cards and self.setups[host.bar].terminal is None

    async def play(self, steps):
        for host in self.venue.registers:
            host.body = partial(run_program, Setup())
        async with trio.open_nursery() as nursery:
            await self.venue.open(nursery)
            await self.edit(bars=Bars(tuple(Bar(name, frozenset({PaymentMethod.CARD})) for name in BARS)))
            await self.heal()
            for step in (*OPENING, *self.rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=steps)):
                await getattr(self, step)()
                await trio.sleep(self.rng.choice([0, 1, 10]))
                await self.check()
            await self.heal()
            nursery.cancel_scope.cancel()


def play(seed, directory, steps):
    with ExitStack() as resources:
        venue = Venue(seed, directory, resources, [(name, Role.READER) for name in REGISTERS])
        night = Night(venue, random.Random(seed))
        resources.enter_context(patch("reader.program.app.open_equipment", night.open_equipment))
        try:
            run_deterministically(partial(night.play, steps), seed=seed)
        except Exception as error:
            error.add_note("\n".join(["The last screens:", *venue.transcript[-30:]]))
            raise
    return {situation for situation, times in night.seen.items() if times}


@pytest.mark.full
def test_the_office_says_what_registers_do(tmp_path):
    assert play(0, tmp_path, steps=15) == {"no register", "lacks a switch", "office's cards"}


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(1, 9))
def test_it_does_so_on_many_nights(tmp_path, seed):
    play(seed, tmp_path, steps=40)
