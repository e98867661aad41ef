"""A phone that walks: real readers in zones that cannot hear each other, one address in each, and a real browser.

Each zone is a network of its own with 192.168.84.1 in it, as access points give it. Tests on 127.0.0.1 would flatter:
there a browser treats plain http as secure.
"""

from __future__ import annotations

import json
import random
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import pytest

from mesh.shell.service.program import ACCESS_POINT
from tests.chromium import Chromium, Page
from tests.programs import run
from tests.system.bars import NFC_PORT, READER, VENUE, Bar, clone, enrol, held, make_venue, stop, taps_held
from tests.system.lan import INTERFACE, Host, Lan
from tests.system.processes import status
from tests.system.shop import Shop, shop

PAGE: Final = f"http://{ACCESS_POINT[0]}/"
PHONE: Final = (390, 844)
SETTLEMENT: Final = "gateway.settlement.cli:settlement"
WALKS: Final = 20
PLACES: Final = {"north": "bar north", "south": "bar south", "gate": "gateway"}
DAMAGE: Final = """
inStore('readonly', at => at('parcels').getAllKeys()).then(async keys => {
  const key = keys[Math.floor(keys.length / 2)], parcel = new Uint8Array(await get('parcels', key));
  parcel[parcel.length - 9] ^= 1;
  await inStore('readwrite', at => at('parcels').put(parcel.buffer, key));
})
"""


@dataclass
class Phone:
    """A browser in somebody's pocket. Its profile outlives it."""

    host: Host
    place: Lan
    program: str
    profile: Path
    stack: ExitStack = field(default_factory=ExitStack)

    def open(self) -> Page:
        """Start the browser, or start it again, on the page."""
        browser = Chromium(self.program, self.profile, inside=self.host.namespace.inside)
        return self.stack.enter_context(browser).open(PAGE, *PHONE)

    def kill(self) -> None:
        """As when the system needs its memory."""
        self.stack.close()

    def walk(self, zone: str = "") -> None:
        """Out of reach, and into the next zone if there is one."""
        self.place.cut(self.host)
        # A phone forgets hardware addresses when it changes Wi-Fi. The kernel may not notice so short a loss of link.
        self.host.namespace.ip(f"neighbour flush dev {INTERFACE}")
        if zone:
            self.place.plug(self.host, zone)


@pytest.fixture
def phone(place: Lan, require_program: Callable[[str], str], tmp_path: Path) -> Iterator[Phone]:
    host = place.host("phone", "nowhere")
    host.namespace.ip(f"address add 192.168.84.20/24 dev {INTERFACE}")
    made = Phone(host, place, require_program("chromium"), tmp_path / "profile")
    yield made
    made.kill()


def open_bar(bar: Bar) -> None:
    """A reader whose board is an access point too."""
    bar.host.namespace.ip(f"address add {ACCESS_POINT[0]}/24 dev {INTERFACE}")
    start_reader(bar)


def start_reader(bar: Bar) -> None:
    device = f"udp:127.0.0.1:{NFC_PORT}"
    options = ("--dir", bar.directory, "--device", device, "--json", "--until-eof", "--phones")
    bar.reader = bar.stack.enter_context(bar.host.program(READER, "run", *options))
    bar.running.until("phones")


def says(page: Page, word: str) -> None:
    page.until(f"element('#word').textContent === {word!r}")


@pytest.fixture
def bars(place: Lan, programs: ExitStack, tmp_path: Path) -> list[Bar]:
    """One in each of two zones; no cable joins them."""
    venue = make_venue(tmp_path / "venue", "Riverside")
    made = [enrol(venue, place.host(f"bar {zone}", zone), tmp_path, programs) for zone in ("north", "south")]
    for bar in made:
        open_bar(bar)
    return made


@pytest.mark.proves("C6")
def test_clone_is_declined_in_the_next_zone_because_somebody_walked(
    bars: list[Bar], phone: Phone, tmp_path: Path
) -> None:
    north, south = bars
    north.hold(north.own_wristband)
    north.pay("topup 20.00")
    copy = clone(north.own_wristband, tmp_path / "copy")
    north.pay("sale 6.50")

    phone.walk("north")
    page = phone.open()
    says(page, "TO THE GATE")
    assert page.run("element('#sum').textContent") == "26.50"
    assert north.running.until("carried")["bars"] == ["bar north"]
    phone.walk()
    says(page, "No bar near")
    phone.kill()

    phone.walk("south")
    page = phone.open()
    page.until("here?.place === 'bar south' && state === here.state")
    assert north.paid <= taps_held(south), "a parcel is acknowledged only once it is stored"
    south.hold(copy)
    south.order("sale 5.00")
    declined = south.outcome()
    assert declined["event"] == "red", "the original paid in the north, and the phone brought word of it"
    assert page.run("element('#say').textContent").count("bar north")


@pytest.mark.full
def test_idle_bar_records_the_phone_that_took_its_sales(bars, phone):
    north, _ = bars
    north.hold(north.own_wristband)
    north.pay("topup 20.00")
    stop([north])  # After a restart no telemetry is pending, so no new entry prompts the phone to ask again.
    start_reader(north)
    phone.walk("north")
    says(phone.open(), "TO THE GATE")
    assert north.running.until("carried")["bars"] == ["bar north"]


@pytest.mark.full
def test_damaged_and_foreign_parcels_are_refused_in_words_and_harm_nothing(bars: list[Bar], phone: Phone) -> None:
    north, south = bars
    north.hold(north.own_wristband)
    north.pay("topup 20.00")
    phone.walk("north")
    page = phone.open()
    says(page, "TO THE GATE")
    phone.walk()
    says(page, "No bar near")
    page.run(
        "inStore('readonly', at => at('parcels').getAllKeys()).then(keys => Promise.all(keys.map(async key => {"
        "  const parcel = new Uint8Array(await get('parcels', key)); parcel[parcel.length - 9] ^= 1;"
        "  await inStore('readwrite', at => at('parcels').put(parcel.buffer, key)) })))"
    )
    count = page.run("carried.size")
    packed = "pack().then(async file => new File([await file.arrayBuffer()], 'carried'))"
    emptied = "deleteChunks([...carried.keys()]).then(() => openVenue(venue))"
    taken = page.run(f"{packed}.then(file => {emptied}.then(() => load(file)))")
    assert (taken, page.run("carried.size")) == (f"{count} pieces were taken from carried.", count)
    assert "no file of this page" in page.run("load(new File(['beer'], 'prices.csv')).catch(error => error.message)")
    before = status(south.running)["entries"]
    phone.walk("south")
    page.until("remark.includes('changed on the way')")
    page.until("here?.place === 'bar south' && state === here.state")
    assert status(south.running)["entries"] == before
    phone.walk("north")
    says(page, "TO THE GATE")
    phone.walk("south")
    done_at(page, "south")
    assert north.paid <= taps_held(south)


# -- A whole evening ------------------------------------------------------------------------------------------------


def open_gate(place: Lan, venue: Path, directory: Path, programs: ExitStack) -> Shop:
    """A gateway, the settlement service and a shop's backend on one machine, in reach of nobody but phones."""
    host = place.host("gate", "gate")
    host.namespace.ip(f"address add {ACCESS_POINT[0]}/24 dev {INTERFACE}")
    for name in ("gateway", "settlement"):
        done = run(VENUE, "enrol", name, "--role", name, "--venue", venue, "--device", directory / name)
        assert done.returncode == 0, done.stderr
    service = host.program(SETTLEMENT, "run", "--dir", directory / "settlement", "--listen", "127.0.0.1:7443", "--json")
    programs.enter_context(service).until("ready")
    secret = run("gateway.cli:gateway", "secret", "--dir", directory / "gateway").stdout.strip()
    backend = programs.enter_context(shop(directory, secret, host.namespace.inside))
    backend.open()
    upstreams = ("--upstream", "https://127.0.0.1:7443", "--upstream", backend.address)
    options = ("--dir", directory / "gateway", *upstreams, "--json", "--until-eof")
    gateway = programs.enter_context(host.program("gateway.cli:gateway", "run", *options, "--phones"))
    gateway.until("phones")
    return backend


def done_at(page: Page, zone: str) -> None:
    """The phone has handed over and taken all that there is at this place."""
    page.until(f"here?.place === {PLACES[zone]!r} && state === here.state && !transfers.length")


@pytest.mark.soak
@pytest.mark.proves("C6")
def test_money_of_cut_off_bars_arrives_whatever_befalls_the_phone(
    bars: list[Bar], phone: Phone, place: Lan, programs: ExitStack, tmp_path: Path
) -> None:
    north, south = bars
    backend = open_gate(place, tmp_path / "venue", tmp_path, programs)
    for bar in bars:
        bar.hold(bar.own_wristband)
        bar.pay("topup 50.00")
    copy, sold = clone(north.own_wristband, tmp_path / "copy"), 0
    north.pay("sale 0.70")
    chance, page = random.Random(18), phone.open()
    for walk in range(WALKS):
        zone = chance.choice(list(PLACES))
        phone.walk(zone)
        page.until(f"here?.place === {PLACES[zone]!r}")
        match walk % 5:
            case 1:  # The system needs its memory while it takes or hands over.
                phone.kill()
                page = phone.open()
            case 3:
                page.run(DAMAGE)
            case 4:
                phone.kill()
                shutil.rmtree(phone.profile)
                page = phone.open()
        for bar in bars if walk % 2 else ():
            bar.pay("sale 0.50")
            sold += 50
    for zone in ("north", "south", "gate", "north", "south"):
        phone.walk(zone)
        done_at(page, zone)

    south.hold(copy)
    south.order("sale 5.00")
    assert south.outcome()["event"] == "red", "the original was used in the north since it was copied"
    phone.walk("gate")
    says(page, "ARRIVED")
    show = run(SETTLEMENT, "show", "--dir", tmp_path / "settlement", "--json")
    books = json.loads(show.stdout)
    assert books["sales_minor"] == sold + 70
    assert books["balanced"] and not books["set_aside"]
    while backend.accounts()["sales"] < sold + 70:
        page.until("here?.place === 'gateway'")
    assert backend.accounts() == {"sales": sold + 70, "cash": 10_000}
    for zone in ("south", "north"):
        phone.walk(zone)
        done_at(page, zone)
        assert page.run("element('#word').textContent") == "ARRIVED"


@pytest.mark.full
def test_bundle_file_brings_keys_and_a_refused_parcel_is_fetched_again(bars, phone, tmp_path):
    north, south = bars
    for _ in range(2):
        assert run(VENUE, "rotate-bundle-key", "--venue", tmp_path / "venue").returncode == 0
    assert run(VENUE, "starter", "--venue", tmp_path / "venue", "--out", tmp_path / "news").returncode == 0
    assert run("mesh.cli:main", "device", "load", tmp_path / "news", "--dir", north.directory).returncode == 0
    north.running.type("float 100")
    north.running.until("drawer")
    phone.walk("north")
    page = phone.open()
    says(page, "TO THE GATE")  # A drawer record is reason enough.
    page.picture(tmp_path / "drawer.png")
    page.until("[...carried.values()].filter(piece => piece.urgent).length === 2")
    done_at(page, "north")
    phone.walk()
    says(page, "No bar near")
    name = page.run("moneyChunks()[0].name")
    page.run(f"""(async () => {{
      const parcel = new Uint8Array(await get('parcels', [venue, {name!r}]));
      parcel[5] ^= 1;  // Now it has a key id that no device knows.
      await storeChunk(carried.get({name!r}), parcel.buffer);
      const file = new File([await (await pack()).arrayBuffer()], 'carried');
      await deleteChunks([...carried.keys()]);
      await load(file);
    }})()""")
    phone.walk("south")
    done_at(page, "south")
    assert page.run("[...carried.values()].filter(piece => piece.locked).map(piece => piece.name)") == [name]
    page.picture(tmp_path / "refused.png")
    for zone in ("north", "south"):
        phone.walk(zone)
        done_at(page, zone)
    assert name.split(".")[0] in held(south)

    # The phone was told "settled", but devices no longer have a valid acknowledgement, as after a ledger restore.
    phone.walk()
    says(page, "No bar near")
    page.run(f"mark({name!r}, {{ open: false, safe: true, gate: true }})")
    says(page, "ARRIVED")
    phone.walk("south")
    says(page, "TO THE GATE")
