"""A real browser carries entries between real readers in disconnected zones.

Each zone is a separate network with its access point at 192.168.84.1. Loopback would hide faults, because browsers
treat it as a secure context.
"""

import random
import shutil
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final

import pytest

from mesh.payments.service.program import ACCESS_POINT
from tests.support.backends.example_receiver import Shop, shop
from tests.support.couriers.phones import (
    IS_SETTLED,
    PLACES,
    TO_A_GATEWAY,
    Phone,
    bars,
    done_at,
    phone,
    start_reader,
    until_headline,
)
from tests.support.network.lan import INTERFACE, Lan
from tests.support.processes.commands import GATEWAY, SETTLEMENT, VENUE
from tests.support.processes.deployment import enrol, ledger_report, load_bootstrap_bundle
from tests.support.processes.nodes import NO_HEARTBEATS, status
from tests.support.processes.programs import eventually, run, run_ok
from tests.support.processes.readers import Bar, clone, stop, stored_logs, stored_tap_ids
from tests.support.wording import Courier

__all__ = ["bars", "phone"]  # Fixtures.


WALKS: Final = 20
DAMAGE: Final = """
inStore('readwrite', at => {
  const listing = at('parcels').getAllKeys();
  listing.onsuccess = () => {
    const key = listing.result[Math.floor(listing.result.length / 2)];
    if (key) at('parcels').get(key).onsuccess = ({ target }) => {
      const parcel = new Uint8Array(target.result);
      parcel[parcel.length - 9] ^= 1;
      at('parcels').put(parcel.buffer, key);
    };
  };
  return listing;
}).then(keys => keys.length > 0)
"""


@pytest.mark.proves("C6")
@pytest.mark.quick
def test_clone_is_declined_in_the_next_zone_after_a_phone_visit(bars: list[Bar], phone: Phone, tmp_path: Path) -> None:
    north, south = bars
    north.present(north.own_wristband)
    north.pay("topup 20.00")
    copy = clone(north.own_wristband, tmp_path / "copy")
    north.pay("sale 6.50")

    phone.walk("north")
    page = phone.open()
    page.until(TO_A_GATEWAY)
    assert page.run("element('#sum').textContent") == "26.50"
    assert north.running.until("carried")["bars"] == ["bar north"]
    phone.walk()
    page.until(f"!here && {TO_A_GATEWAY}")
    phone.kill()

    phone.walk("south")
    page = phone.open()
    page.until("here?.place === 'bar south' && state === here.state")
    assert north.paid <= stored_tap_ids(south), "a parcel is acknowledged only once it is stored"
    south.present(copy)
    south.order("sale 5.00")
    declined = south.outcome()
    assert declined["event"] == "red", "the original paid in the north, and the phone brought word of it"
    assert page.run("element('#say').textContent").count("bar north")


@pytest.mark.full
def test_idle_bar_records_the_phone_that_took_its_sales(bars, phone):
    north, _ = bars
    north.present(north.own_wristband)
    north.pay("topup 20.00")
    stop([north])  # After a restart no telemetry is pending, so no new entry prompts the phone to ask again.
    start_reader(north, NO_HEARTBEATS)
    phone.walk("north")
    phone.open().until(TO_A_GATEWAY)
    assert north.running.until("carried")["bars"] == ["bar north"]


@pytest.mark.full
def test_damaged_chunks_and_foreign_files_are_rejected_with_a_message(bars: list[Bar], phone: Phone) -> None:
    north, south = bars
    stop([south])
    start_reader(south, NO_HEARTBEATS)
    north.present(north.own_wristband)
    north.pay("topup 20.00")
    phone.walk("north")
    page = phone.open()
    page.until(TO_A_GATEWAY)
    phone.walk()
    page.until(f"!here && {TO_A_GATEWAY}")
    page.run(
        "inStore('readonly', at => at('parcels').getAllKeys()).then(keys => Promise.all(keys.map(async key => {"
        "  const parcel = new Uint8Array(await get('parcels', key)); parcel[parcel.length - 9] ^= 1;"
        "  await inStore('readwrite', at => at('parcels').put(parcel.buffer, key)) })))"
    )
    count = page.run("carried.size")
    packed = "pack().then(async file => new File([await file.arrayBuffer()], 'carried'))"
    emptied = "deleteChunks([...carried.keys()]).then(() => openVenue(venue))"
    taken = page.run(f"{packed}.then(file => {emptied}.then(() => load(file)))")
    assert (taken, page.run("carried.size")) == ("Loaded carried.", count)
    assert "not saved by this page" in page.run("load(new File(['beer'], 'prices.csv')).catch(error => error.message)")
    before = status(south.running)["entries"]
    phone.walk("south")
    page.until("remark.includes('modified in transit')")
    page.until("here?.place === 'bar south' && state === here.state")
    assert status(south.running)["entries"] == before
    phone.walk("north")
    page.until(TO_A_GATEWAY)
    phone.walk("south")
    done_at(page, "south")
    assert north.paid <= stored_tap_ids(south)


# -- A whole evening ------------------------------------------------------------------------------------------------


def open_gate(place: Lan, venue: Path, directory: Path, programs: ExitStack) -> Shop:
    """Start a gateway, the settlement service and a backend on a host that only phones can reach."""
    host = place.host("gate", "gate")
    host.namespace.ip(f"address add {ACCESS_POINT[0]}/24 dev {INTERFACE}")
    for name in ("gateway", "settlement"):
        enrol(venue, name, name)
    service = host.program(SETTLEMENT, "run", "--dir", directory / "settlement", "--listen", "127.0.0.1:7443", "--json")
    programs.enter_context(service).until("ready")
    secret = run(GATEWAY, "secret", "--dir", directory / "gateway").stdout.strip()
    backend = programs.enter_context(shop(directory, secret, host.namespace.inside))
    backend.open()
    upstreams = ("--upstream", "https://127.0.0.1:7443", "--upstream", backend.address)
    options = ("--dir", directory / "gateway", *upstreams, "--json", "--until-eof")
    gateway = programs.enter_context(host.program(GATEWAY, "run", *options, "--phones"))
    gateway.until("phones")
    return backend


@pytest.mark.full
@pytest.mark.proves("C6")
def test_offline_sales_settle_despite_phone_faults(
    bars: list[Bar], phone: Phone, place: Lan, programs: ExitStack, tmp_path: Path
) -> None:
    north, south = bars
    backend = open_gate(place, tmp_path / "venue", tmp_path, programs)
    for bar in bars:
        bar.present(bar.own_wristband)
        bar.pay("topup 50.00")
    copy, sold = clone(north.own_wristband, tmp_path / "copy"), 0
    north.pay("sale 0.70")
    phone.walk("north")
    rng, page = random.Random(18), phone.open()
    for walk in range(WALKS):
        page.until("here?.place")  # A page that loses its network while it loads stays blank.
        zone = rng.choice(list(PLACES))
        phone.walk(zone)
        page.until(f"here?.place === {PLACES[zone]!r}")
        match walk % 5:
            case 1:  # The browser is killed during an exchange.
                phone.kill()
                page = phone.open()
            case 3:  # The phone may not have stored a parcel yet.
                eventually(partial(page.run, DAMAGE))
            case 4:
                phone.kill()
                shutil.rmtree(phone.profile)
                page = phone.open()
        for bar in bars if walk % 2 else ():
            bar.pay("sale 0.50")
            sold += 50
    page.until("here?.place")
    for zone in ("north", "south", "gate", "north", "south"):
        phone.walk(zone)
        done_at(page, zone)

    south.present(copy)
    south.order("sale 5.00")
    assert south.outcome()["event"] == "red", "the original was used in the north since it was copied"
    phone.walk("gate")
    page.until(IS_SETTLED)
    books = ledger_report(tmp_path / "settlement")
    assert books["sales_minor"] == sold + 70
    assert books["balanced"] and not books["set_aside"]
    eventually(lambda: backend.accounts()["sales"] >= sold + 70)
    assert backend.accounts() == {"sales": sold + 70, "cash": 10_000}
    for zone in ("south", "north"):
        phone.walk(zone)
        done_at(page, zone)
        assert page.run(IS_SETTLED)
    until_headline(page, Courier.ARRIVED)


@pytest.mark.full
def test_bundle_file_brings_keys_and_a_refused_parcel_is_fetched_again(bars, phone, tmp_path):
    north, south = bars
    for _ in range(2):
        run_ok(VENUE, "rotate-bundle-key", "--venue", tmp_path / "venue")
    load_bootstrap_bundle(tmp_path / "venue", north.directory)
    north.running.request("float 100", "drawer")
    phone.walk("north")
    page = phone.open()
    page.until(TO_A_GATEWAY)  # A drawer record is reason enough.
    page.picture(tmp_path / "drawer.png")
    page.until("[...carried.values()].filter(piece => piece.urgent).length === 2")
    done_at(page, "north")
    phone.walk()
    page.until(f"!here && {TO_A_GATEWAY}")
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
    assert name.split(".")[0] in stored_logs(south)

    # The phone was told "settled", but devices no longer have a valid acknowledgement, as after a ledger restore.
    phone.walk()
    page.until(f"!here && {TO_A_GATEWAY}")
    page.run(f"mark({name!r}, {{ open: false, safe: true, gate: true }})")
    until_headline(page, Courier.ARRIVED)
    phone.walk("south")
    page.until(TO_A_GATEWAY)
