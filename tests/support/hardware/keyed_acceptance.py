"""The life of keyed wristbands at an event with real programs, over any kind of antenna.

An antenna has `device`, the value of `--device`, and a context manager `presenting(path)`, which holds an image file
on it and saves the chip's state to that file.
"""

import re

import pytest
import trio

from mesh.payments.running.device import open_device
from reader.chips.emulator import ActiveChip
from reader.chips.image import load_image
from reader.chips.iso_dep import SELECT_TYPE_4
from reader.chips.ntag424 import Ntag424Chip, chip_key
from reader.chips.ntag424_layout import KEYED_FIRST, KEYED_SLOT_BYTES, Native, Status, data_header, keyed_offset
from reader.chips.ntag424_link import Ntag424Link
from reader.chips.profile import ChipRefused
from tests.support.couriers.site import Phone, Place
from tests.support.hardware.wristbands import until_gone
from tests.support.processes.commands import READER, TAPMESH, WRISTBAND
from tests.support.processes.deployment import (
    HOST,
    LOCAL_OPTIONS,
    create_office,
    enrol,
    ledger_report,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import Program, eventually, run, run_ok, unwrap

SELECT_NDEF_FILE, READ_BINARY = bytes.fromhex("00a4000c02e104"), bytes.fromhex("00b0000010")
ACCESS_DENIED = bytes.fromhex("6982")


class Bar:
    def __init__(self, stack, directory, antenna):
        options = ("--dir", directory, "--device", antenna.device, "--phones", f"{HOST}:0", *LOCAL_OPTIONS)
        self.antenna, self.program = antenna, stack.enter_context(Program(READER, "run", *options))
        until_gone(self.program)  # It takes orders only after it has reported its version.

    def tap(self, order, band):
        with self.antenna.presenting(band):
            outcome = self.program.request(order, "green", "red")
        until_gone(self.program)
        return outcome

    def pay(self, order, band):
        """Return the new balance."""
        outcome = self.tap(order, band)
        assert outcome["event"] == "green", outcome
        return outcome["balance_minor"]


class Site:
    """The office and the gateway reach the till. Only a phone reaches the forest bar."""

    def __init__(self, directory, stack, antennas):
        self.directory, self.venue = directory, create_office(directory / "event")
        roles = {"Till": ("reader", "till"), "Forest": ("reader",), "Gate": ("gateway",), "Ledger": ("settlement",)}
        till, forest, gate, self.ledger = (enrol(self.venue, name, *granted) for name, granted in roles.items())
        self.till, self.forest = Bar(stack, till, antennas[0]), Bar(stack, forest, antennas[1])
        service = stack.enter_context(start_settlement(self.ledger))
        stack.enter_context(start_gateway(gate, port_of(service), peer_option(self.till.program)))
        self.phone = Phone()

    def office(self, *words):
        network = ("--no-mdns", "--interface", HOST, peer_option(self.till.program))
        return unwrap(run_ok(TAPMESH, *words, "--venue", self.venue, *network))

    def send_courier(self):
        places = (Place(bar.program.first("phones")["port"]) for bar in (self.till, self.forest, self.till))
        trio.run(self.phone.visit, *places)

    def new_wristband(self, name):
        run_ok(WRISTBAND, "new", self.directory / name, "--chip", "ntag424")
        return self.directory / name

    def at_the_desk(self, command, band):
        """Run an office command on the forest bar's antenna, which must be free."""
        antenna = self.forest.antenna
        with antenna.presenting(band):
            done = run(WRISTBAND, command, "--venue", self.venue, "--device", antenna.device, "--count", "1")
        return done.returncode, unwrap(done.stdout + done.stderr)


def selected(band):
    chip = ActiveChip(load_image(band))
    chip.transceive(SELECT_TYPE_4)
    return chip


def is_factory_fresh(band):
    image = load_image(band)
    chip = Ntag424Chip(image.uid, ActiveChip(image).transceive)
    chip.select()
    return chip.is_factory_fresh()


def read_as_thief(band, keys):
    """Read a slot with the newest key that a stolen device has."""
    link, generation = Ntag424Link(selected(band).transceive), max(keys.masters)
    link.authenticate(generation, chip_key(keys, load_image(band).uid, generation))
    return link.read(KEYED_FIRST, KEYED_SLOT_BYTES)


async def extract_keys(directory):
    async with open_device(directory) as device:
        return device.views.own_chip_keys()


def run_acceptance(directory, stack, antennas):
    site = Site(directory, stack, antennas)
    band = _turn_keys_on(site)
    _attack_without_keys(site, band)
    _steal_a_reader(site, band)
    _settle_and_reuse(site, band)


def _turn_keys_on(site):
    site.send_courier()
    assert re.search(r"NOT ON yet: .* Forest \w+ keys not confirmed", site.office("venue", "keys", "on"))
    site.send_courier()
    assert "Keyed wristbands on; unkeyed chips are accepted" in site.office("venue", "keys", "on")
    band = site.new_wristband("band")
    assert site.till.pay("topup 30", band) == 3000
    assert site.forest.pay("sale 4", band) == 2600, "the forest has the key, but has not heard that it is in use"
    return band


def _attack_without_keys(site, band):
    phone = selected(band)
    phone.transceive(SELECT_NDEF_FILE)
    assert phone.transceive(READ_BINARY) == ACCESS_DENIED
    earlier = load_image(band).rolled_back(1).memory[-KEYED_SLOT_BYTES:]
    for data in (earlier, bytes(KEYED_SLOT_BYTES)):
        assert phone.transceive(bytes([0, 0xD6, 0, keyed_offset(1), len(data)]) + data) == ACCESS_DENIED
        assert (
            phone.transceive(Native.WRITE_DATA.apdu(data_header(keyed_offset(1), len(data)) + data)) != Status.OK.word
        )
    assert phone.image.memory == load_image(band).memory
    run_ok(WRISTBAND, "clone", band, copy := site.directory / "copy")
    assert site.till.tap("sale 5", copy)["reason"] == "other_chip"
    assert site.till.pay("sale 5", band) == 2100


def _steal_a_reader(site, band):
    stolen = enrol(site.venue, "Stolen", "reader")
    assert "tapmesh venue keys rotate" in run_ok(TAPMESH, "venue", "revoke", "Stolen", "--venue", site.venue)
    assert re.search(r"NOT ACTIVE yet: .* Forest \w+ keys not confirmed", site.office("venue", "keys", "rotate"))
    assert site.till.pay("sale 1", band) == 2000
    site.send_courier()
    assert "2 of 4 is active" in site.office("venue", "keys", "rotate")

    run_ok(TAPMESH, "venue", "starter", "--venue", site.venue, "--out", everything := site.directory / "starter")
    run_ok(TAPMESH, "device", "load", everything, "--dir", stolen)
    keys = trio.run(extract_keys, stolen)
    assert any(read_as_thief(band, keys))
    site.send_courier()
    assert site.forest.pay("sale 2", band) == 1800
    with pytest.raises(ChipRefused):
        read_as_thief(band, keys)
    assert site.till.pay("sale 3", band) == 1500


def _settle_and_reuse(site, band):
    site.send_courier()
    site.office("venue", "keys", "off")
    assert site.till.pay("sale 15", band) == 0
    for bar in (site.till, site.forest):
        bar.program.request("close", "closed")
    site.send_courier()
    site.forest.program.quit()
    eventually(lambda: run(TAPMESH, "night", "--dir", site.directory / "till").returncode == 0)
    ledger = ledger_report(site.ledger)
    assert (ledger["sales_minor"], ledger["at_risk_minor"], ledger["balanced"]) == (3000, 0, True)

    code, output = site.at_the_desk("reset", band)
    assert (code, "the event has not ended" in output, is_factory_fresh(band)) == (2, True, False)
    site.office("night", "end-event")
    code, output = site.at_the_desk("reset", band)
    assert (code, is_factory_fresh(band)) == (0, True), output

    site.venue = create_office(site.directory / "next-year")
    run_ok(TAPMESH, "venue", "keys", "on", "--personalise", "office", "--venue", site.venue)
    assert site.at_the_desk("personalise", band)[0] == 0
    with site.till.antenna.presenting(band):
        assert "another event" in site.till.program.request("topup 5", "green", "red", "not_ours")["reason"]
