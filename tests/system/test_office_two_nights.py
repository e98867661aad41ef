"""Two nights in which nothing goes wrong, with a staff list and a courier zone. The overview suggests no remedy."""

from contextlib import ExitStack

import pytest
import trio

from tests.support.browser.office import NIGHT_REPORT, NO_PROBLEMS, open_office_user
from tests.support.couriers.site import Phone, Place
from tests.support.night.commands import count_and_close, sell
from tests.support.processes.commands import STAFF, TAPMESH, VENUE
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    publish_list,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import Program, eventually, run_ok
from tests.support.wording import Figure, NightVerdict

ZONES = {"Main Bar": "north", "Truck": "north", "Forest Bar": "forest"}
PHONES = f"--phones={HOST}:0"


class Event:
    def __init__(self, directory, stack, user):
        self.user, self.phone = user, Phone()
        venue = create_office(directory / "event", "--zone", "forest")
        run_ok(VENUE, "edit", "--venue", venue, "--courier-zone", "forest", "45")
        publish_list(venue, STAFF, "name;pin;supervisor\nAnna;4711;no\nBen;8264;yes\n")
        ledger, gate = enrol(venue, "Ledger", "settlement"), enrol(venue, "Gate", "gateway")
        for name, zone in ZONES.items():
            run_ok(
                VENUE, "enrol", name, "--role=reader", f"--zone={zone}", "--venue", venue, "--device", directory / name
            )
        self.bars = main, truck, forest = [Reader(directory / name, stack) for name in ZONES]
        load_bootstrap_bundle(venue, gate, *(bar.directory for bar in self.bars))
        service = stack.enter_context(start_settlement(ledger))
        gateway = stack.enter_context(start_gateway(gate, port_of(service), "--zone=north", PHONES))
        for bar in (main, truck):
            bar.start(peer_option(gateway), nfc=False)
        self.stops = [Place(one.first("phones")["port"]) for one in (forest.start(PHONES, nfc=False), gateway)]
        options = ("--port=0", "--join-port=0", "--no-mdns", f"--interface={HOST}", peer_option(gateway), "--json")
        office = stack.enter_context(Program(TAPMESH, "office", "--venue", venue, *options))
        user.sign_in(office.until("ready")["address"])
        user.see_element(NO_PROBLEMS)

    def expect(self, *texts, by_courier=False):
        """Reload the overview until it shows the texts. No page on the way may give any advice."""

        def is_shown():
            if by_courier:
                trio.run(self.phone.visit, *self.stops)
            self.user.open("/overview")
            self.user.see_element(NIGHT_REPORT)
            shown = self.user.text()
            assert self.user.advice() == []
            return all(text in shown for text in texts)

        eventually(is_shown)


@pytest.mark.full
def test_overview_suggests_no_remedy_in_two_ordinary_nights(tmp_path, require_program):
    with ExitStack() as stack:
        user = stack.enter_context(
            open_office_user("chromium", require_program, tmp_path / "profile", tmp_path / "files")
        )
        event = Event(tmp_path, stack, user)
        main, truck, forest = event.bars
        event.expect("1 awaiting a courier")
        for night, price in ((1, 5), (2, 7)):
            for bar in event.bars:
                bar.request("sign in 4711", "signed_in")
                sell(bar, price)
            event.expect(f"Night {night},", f"{Figure.SALES} {2 * price}.00 + unknown")
            all_open = NightVerdict.OPEN.format(count=3, total=3)
            event.expect(f"Night {night},", f"{Figure.SALES} {3 * price}.00", all_open, by_courier=True)
            count_and_close(truck, 100 + price)
            event.expect(NightVerdict.OPEN.format(count=2, total=3))
            for bar in (main, forest):
                count_and_close(bar, 100 + price)
            event.expect(NightVerdict.ACCOUNTED_FOR.format(count=2, total=3))
            event.expect(NightVerdict.COMPLETE.format(night=night), by_courier=True)
