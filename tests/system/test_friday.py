"""An evening with real programs, loosely typed orders, a clone, a forged balance and a restored office.

At the end, the ledger must reconcile top-ups with sales, remaining balances and attributed fraud losses.
"""

import random
import shutil
import socket
import ssl
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, Final

import pytest
import trio

from mesh.payments.entries.packed_record import PACKED_SLOT_BYTES, mac, pack
from mesh.payments.entries.wristband_record import WristbandRecord
from mesh.payments.formats.wristband_id import card_id
from mesh.payments.running.device import open_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.tls import LINK_PROTOCOL, client_context
from reader.chips.image import load_image, save_image
from reader.chips.ntag_memory import slots_of
from reader.chips.timing import LAYOUTS, Chip
from tests.support.deadline import DEADLINE_S
from tests.support.network.malformed_requests import odd_requests, send_raw
from tests.support.network.slow_proxy import slow_line
from tests.support.processes.commands import SETTLEMENT, VENUE, WRISTBAND
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    ledger_report,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import Line, eventually, run_ok

CEILING_MINOR: Final = 15_000
FORGED_MINOR: Final = 500_000


class Bar(Reader):
    """A reader whose approved taps are recorded."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        super().__init__(directory, stack)
        self.approved: list[Line] = []

    def pay(self, order: str, image: str) -> Line:
        outcome = self.tap(order, image, ("green", "red", "refused"))
        if outcome["event"] == "green":
            self.approved.append(outcome)
        return outcome


def forge_balance(band: Path, stolen: Path, balance: int, seq: int) -> None:
    """Forge a balance with the MAC key that every reader has."""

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
    forged = pack(record + mac(card_mac_key, record)) + bytes(PACKED_SLOT_BYTES)
    save_image(band, image.programmed(image.memory.index(b"".join(slots)), forged))


def dial(port: int, context: ssl.SSLContext) -> ssl.SSLSocket:
    return context.wrap_socket(socket.create_connection((HOST, port), DEADLINE_S))


class Friday:
    """Two bars, two tills, a gateway with a slow uplink, the settlement service and Tuesday's office backup."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.office, self.tuesday, self.books = (directory / name for name in ("event", "tuesday", "books"))
        create_office(self.office)
        shutil.copytree(self.office, self.tuesday)
        self.settlement = port_of(stack.enter_context(start_settlement(enrol(self.office, "Books", "settlement"))))
        uplink = stack.enter_context(slow_line(self.settlement))
        self.gateway = stack.enter_context(start_gateway(enrol(self.office, "Gate", "gateway"), uplink))
        self.gate = port_of(self.gateway)
        self.till, self.spare = (self.bar(name, "reader", "till") for name in ("Till", "Spare till"))
        self.bar_a, self.bar_b = (self.bar(name, "reader") for name in ("Bar A", "Bar B"))

    def bar(self, name: str, *roles: str) -> Bar:
        return Bar(enrol(self.office, name, *roles), self.stack)

    def publish(self) -> None:
        run_ok(VENUE, "publish", "--venue", self.office, "--no-mdns", "--peer", f"{HOST}:{self.gate}")

    def type_loose_orders(self) -> None:
        assert self.till.pay("Topup 50,00", "anna")["balance_minor"] == 5000
        assert self.till.pay("TOP UP € 20", "ben")["balance_minor"] == 2000
        assert self.bar_a.pay("Sale 6,50", "anna")["balance_minor"] == 4350

    def cancel_order(self) -> None:
        """The next guest must see a balance, and not pay the cancelled order."""
        bar = self.bar_a
        for typed in ("sale 9.00", "Cancel"):
            bar.program.request(typed, "amber")
        bar.present("ben")
        assert bar.program.until("green", "balance")["event"] == "balance"
        bar.remove_wristband()

    def clone_and_reissue(self) -> None:
        """The clone pays at an offline bar."""
        shutil.copy(self.directory / "anna", self.directory / "copy")
        self.bar_b.start()
        assert self.bar_b.pay("sale 4", "copy")["event"] == "green"
        assert self.bar_a.pay("sale 3", "anna")["balance_minor"] == 4050
        self.bar_b.program.quit()
        self.bar_b.start(peer_option(self.gateway))
        self.till.program.until("conflict")
        blocked = self.till.pay("payout", "anna")
        assert (blocked["event"], blocked["reason"]) == ("red", "held")
        foreign = 1 + [side[0]["at"] for side in blocked["sides"]].index("Bar B")
        moved = self.till.replace(f"reissue {blocked['wristband']} not {foreign}", "anna again")
        self.till.approved.append(moved)
        assert moved["balance_minor"] == 4050, "what the copy bought is not taken from her"

    def spend_forged_balance(self) -> int:
        """Return the amount spent before the forgery is declined."""
        run_ok(WRISTBAND, "new", "--chip", "ntag213", self.directory / "carl")
        assert self.till.pay("topup 1", "carl")["event"] == "green"
        forge_balance(self.directory / "carl", enrol(self.office, "Runner", "reader"), FORGED_MINOR, seq=50)
        bought = [self.bar_a.pay("sale 50", "carl") for _ in range(6)]
        assert self.till.pay("payout", "carl")["event"] == "red"
        return sum(line["amount_minor"] for line in bought if line["event"] == "green")

    def restore_office_and_revoke_till(self) -> None:
        self.spare.start(peer_option(self.gateway))
        assert self.spare.pay("topup 10", "ben")["balance_minor"] == 3000
        while not any(till["device"] == "Spare till" for till in ledger_report(self.books)["cash"]):
            self.gateway.until("forwarded")
        shutil.rmtree(self.office)
        self.tuesday.rename(self.office)
        self.publish()
        run_ok(VENUE, "revoke", "Spare till", "--venue", self.office)
        self.publish()
        assert "was revoked" in self.spare.program.until("parted")["reason"]

    def send_malformed_requests(self) -> None:
        context = client_context(load_identity(self.directory / "runner"))
        context.set_alpn_protocols([LINK_PROTOCOL])  # The settlement service ignores it.
        for port in (self.settlement, self.gate):
            for _, request in zip(range(12), odd_requests(random.Random(port)), strict=False):
                send_raw(partial(dial, port, context), request, resets=False)

    def close_bars(self) -> int:
        """Close the night, wait until the ledger has all sales, and return their total."""
        bars = (self.till, self.bar_a, self.bar_b)
        sold: int = sum(line["amount_minor"] for bar in bars for line in bar.approved if line["operation"] == "sale")
        for bar in bars:
            bar.program.request("close", "closed")
        eventually(lambda: (books := ledger_report(self.books))["sales_minor"] == sold and not books["open"])
        return sold


@pytest.mark.soak
@pytest.mark.proves("C1", "C2", "C3", "C4")
def test_nobody_loses_money_on_friday(tmp_path: Path) -> None:
    with ExitStack() as stack:
        friday = Friday(tmp_path, stack)
        friday.till.start(peer_option(friday.gateway))
        friday.bar_a.start(peer_option(friday.gateway))
        friday.type_loose_orders()
        friday.cancel_order()
        friday.clone_and_reissue()
        stolen_minor = friday.spend_forged_balance()
        friday.restore_office_and_revoke_till()
        friday.send_malformed_requests()
        friday.close_bars()
        books = ledger_report(friday.books)
    assert stolen_minor <= CEILING_MINOR + 100
    accounts = books["accounts"]
    assert books["balanced"]
    assert [(one["device"], one["amount_minor"]) for one in books["borne"]] == [("Till", 400)]
    assert accounts["top_up_cash"] == 5000 + 2000 + 100 + 1000
    assert accounts["loss"] + accounts["suspense"] == stolen_minor - 100
    assert -accounts["card_liability"] == 4050 + 3000
    assert "matches its entries" in run_ok(SETTLEMENT, "verify", "--dir", friday.books)
