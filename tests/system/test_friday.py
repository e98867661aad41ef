"""One Friday evening with the real programs: people type as people do, wristbands are copied, an office is lost.

At its end every cent is where it belongs: what went into the boxes is what bars sold, what is left on wristbands, and
what a copy and a made-up balance cost the venue, each by name.
"""

from __future__ import annotations

import json
import random
import shutil
import socket
import ssl
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

import pytest
import trio

from mesh.entries.packed_record import PACKED_SLOT_BYTES, mac, pack
from mesh.entries.wristband_record import WristbandRecord
from mesh.shell.devices.device import open_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.tls import client_context
from reader.card import card_id
from reader.chips.image import load_image, save_image
from reader.chips.ntag_memory import slots_of
from reader.chips.timing import LAYOUTS, Chip
from tests.programs import PATIENCE_S, Line, Program, free_udp_port, run
from tests.system.slow_line import HERE, slow_line
from tests.system.test_odd_requests import ask, odd_requests
from tests.system.wristbands import until_gone

CEILING_MINOR: Final = 15_000
MADE_UP_MINOR: Final = 500_000
VENUE: Final = "mesh.commands.venue:venue"


@dataclass
class Bar:
    """A reader with its counter; what went green there is remembered."""

    directory: Path
    images: Path
    stack: ExitStack
    nfc_port: int = field(default_factory=free_udp_port)
    reader: Program | None = None
    band: Program | None = None
    greens: list[Line] = field(default_factory=list)

    @property
    def running(self) -> Program:
        assert self.reader is not None
        return self.reader

    def open(self, *peers: int) -> None:
        peering = [word for port in peers for word in ("--peer", f"{HERE}:{port}")]
        device = ("--device", f"udp:{HERE}:{self.nfc_port}")
        self.reader = self.stack.enter_context(
            Program("reader.cli:reader", "run", "--dir", self.directory, *ALONE, *device, *peering)
        )
        self.running.until("ready")

    def close(self) -> None:
        self.running.type("quit")
        assert self.running.wait() == 0

    def hold(self, image: str) -> None:
        options = ("--port", str(self.nfc_port), "--image", self.images / image, "--json")
        self.band = self.stack.enter_context(Program("reader.cli_wristband:wristband", "run", *options))
        self.band.until("ready")

    def take_away(self) -> None:
        assert self.band is not None
        self.band.kill()
        until_gone(self.running)

    def pays(self, typed: str, image: str) -> Line:
        """How an order ends for whoever comes with this wristband and goes away afterwards."""
        self.hold(image)
        self.running.type(typed)
        line = self.running.until("green", "red", "refused")
        self.take_away()
        if line["event"] == "green":
            self.greens.append(line)
        return line


ALONE: Final = ("--no-mdns", "--listen", f"{HERE}:0", "--json")


def done(command: str, *arguments: str | Path) -> str:
    finished = run(command, *arguments)
    assert finished.returncode == 0, finished.stderr
    return finished.stdout


def make_up(band: Path, stolen: Path, balance: int, seq: int) -> None:
    """Write a balance that was never paid, with the key that every device that sells has."""

    async def look() -> Any:
        async with open_device(stolen) as device:
            document = device.venue.document()
            assert document is not None
            return document, device.views.card_mac_key(document)

    (venue, card_mac_key), image = trio.run(look), load_image(band)
    record = WristbandRecord(
        card=card_id(venue.card_id_key, image.uid, b""),
        event=venue.event,
        seq=seq,
        balance=balance,
        offline_spent=0,
        allowance_seq=seq,
        period=0,
        reader=bytes([1, 2, 0, 0]),
        parent=bytes([5, 9, 7, 8, 0, 0, 0, 0]),
        version=2,
    ).encode()
    slots = slots_of(LAYOUTS[Chip.NTAG213], image.memory)
    made_up = pack(record + mac(card_mac_key, record)) + bytes(PACKED_SLOT_BYTES)
    save_image(band, image.programmed(image.memory.index(b"".join(slots)), made_up))


def dial(port: int, context: ssl.SSLContext) -> ssl.SSLSocket:
    return context.wrap_socket(socket.create_connection((HERE, port), PATIENCE_S))


class Friday:
    """Two bars, two tills, a gateway behind a slow line, the settlement service, and an office of Tuesday."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.office, self.tuesday, self.books = (directory / name for name in ("event", "tuesday", "books"))
        done(
            VENUE,
            "init",
            self.office,
            "--name",
            "Friday",
            "--zone",
            "north",
            "--per-tap-cap",
            "50",
        )
        shutil.copytree(self.office, self.tuesday)
        self.enrol("Books", "settlement")
        service = ("gateway.settlement.cli:settlement", "run", "--dir", self.books, "--listen", f"{HERE}:0", "--json")
        self.settlement = stack.enter_context(Program(*service)).until("ready")["port"]
        uplink = f"https://{HERE}:{stack.enter_context(slow_line(self.settlement))}"
        gate = ("gateway.cli:gateway", "run", "--dir", self.enrol("Gate", "gateway"), *ALONE, "--upstream", uplink)
        self.gateway = stack.enter_context(Program(*gate))
        self.gate = self.gateway.until("ready")["port"]
        self.till, self.spare = (self.bar(name, "reader", "till") for name in ("Till", "Spare till"))
        self.bar_a, self.bar_b = (self.bar(name, "reader") for name in ("Bar A", "Bar B"))

    def enrol(self, name: str, *roles: str) -> Path:
        device = self.directory / name.lower().replace(" ", "-")
        granted = [word for role in roles for word in ("--role", role)]
        done(VENUE, "enrol", name, *granted, "--venue", self.office, "--device", device)
        return device

    def bar(self, name: str, *roles: str) -> Bar:
        return Bar(self.enrol(name, *roles), self.directory, self.stack)

    def ledger(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(
            done("gateway.settlement.cli:settlement", "show", "--dir", self.books, "--json")
        )
        return found

    def publish(self) -> None:
        done(VENUE, "publish", "--venue", self.office, "--no-mdns", "--peer", f"{HERE}:{self.gate}")

    # -- What happens --------------------------------------------------------------------------------------------

    def people_type_as_people_do(self) -> None:
        assert self.till.pays("Topup 50,00", "anna")["balance_minor"] == 5000
        assert self.till.pays("TOP UP € 20", "ben")["balance_minor"] == 2000
        assert self.bar_a.pays("Sale 6,50", "anna")["balance_minor"] == 4350

    def a_guest_leaves_in_the_middle(self) -> None:
        """And the next one only looks at his balance."""
        bar = self.bar_a
        for typed in ("sale 9.00", "Cancel"):
            bar.running.type(typed)
            bar.running.until("amber")
        bar.hold("ben")
        assert bar.running.until("green", "balance")["event"] == "balance"
        bar.take_away()

    def a_wristband_is_copied_and_its_owner_complains(self) -> None:
        """The copy buys at a bar that is cut off."""
        shutil.copy(self.directory / "anna", self.directory / "copy")
        self.bar_b.open()
        assert self.bar_b.pays("sale 4", "copy")["event"] == "green"
        assert self.bar_a.pays("sale 3", "anna")["balance_minor"] == 4050
        self.bar_b.close()
        self.bar_b.open(self.gate)
        self.till.running.until("conflict")
        held = self.till.pays("payout", "anna")
        assert (held["event"], held["reason"]) == ("red", "held")
        foreign = 1 + [side[0]["at"] for side in held["sides"]].index("Bar B")
        moved = self.till.pays(f"reissue {held['wristband']} not {foreign}", "anna again")
        assert moved["balance_minor"] == 4050, "what the copy bought is not taken from her"

    def somebody_writes_5000_onto_his_wristband(self) -> int:
        """What he gets away with."""
        done("reader.cli_wristband:wristband", "new", "--chip", "ntag213", self.directory / "carl")
        assert self.till.pays("topup 1", "carl")["event"] == "green"
        make_up(self.directory / "carl", self.enrol("Runner", "reader"), MADE_UP_MINOR, seq=50)
        bought = [self.bar_a.pays("sale 50", "carl") for _ in range(6)]
        assert self.till.pays("payout", "carl")["event"] == "red"
        return sum(line["amount_minor"] for line in bought if line["event"] == "green")

    def the_office_is_put_back_from_tuesday_and_a_till_revoked(self) -> None:
        self.spare.open(self.gate)
        assert self.spare.pays("topup 10", "ben")["balance_minor"] == 3000
        while not any(till["device"] == "Spare till" for till in self.ledger()["cash"]):
            self.gateway.until("forwarded")
        shutil.rmtree(self.office)
        self.tuesday.rename(self.office)
        self.publish()
        done(VENUE, "revoke", "Spare till", "--venue", self.office)
        self.publish()
        assert "was revoked" in self.spare.running.until("parted")["reason"]

    def odd_requests_arrive(self) -> None:
        context = client_context(load_identity(self.directory / "runner"))
        for port in (self.settlement, self.gate):
            for _, request in zip(range(12), odd_requests(random.Random(port)), strict=False):
                ask(partial(dial, port, context), request, resets=False)

    def the_night_is_closed(self) -> int:
        """What the bars sold; when all of it is in the books."""
        bars = (self.till, self.bar_a, self.bar_b)
        sold: int = sum(line["amount_minor"] for bar in bars for line in bar.greens if line["operation"] == "sale")
        for bar in bars:
            bar.close()
        while self.ledger()["sales_minor"] != sold or self.ledger()["open"]:
            self.gateway.until("forwarded")
        return sold


@pytest.mark.soak
@pytest.mark.proves("C1", "C2", "C3", "C4")
def test_nobody_loses_money_on_friday(tmp_path: Path) -> None:
    with ExitStack() as stack:
        friday = Friday(tmp_path, stack)
        friday.till.open(friday.gate)
        friday.bar_a.open(friday.gate)
        friday.people_type_as_people_do()
        friday.a_guest_leaves_in_the_middle()
        friday.a_wristband_is_copied_and_its_owner_complains()
        stolen_minor = friday.somebody_writes_5000_onto_his_wristband()
        friday.the_office_is_put_back_from_tuesday_and_a_till_revoked()
        friday.odd_requests_arrive()
        friday.the_night_is_closed()
        books = friday.ledger()
    assert stolen_minor <= CEILING_MINOR + 100
    accounts = books["accounts"]
    assert books["balanced"]
    assert [(one["device"], one["amount_minor"]) for one in books["borne"]] == [("Till", 400)]
    assert accounts["top_up_cash"] == 5000 + 2000 + 100 + 1000
    assert accounts["loss"] + accounts["suspense"] == stolen_minor - 100
    assert -accounts["card_liability"] == 4050 + 3000
    assert "matches its entries" in done("gateway.settlement.cli:settlement", "verify", "--dir", friday.books)
