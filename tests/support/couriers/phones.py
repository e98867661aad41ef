"""Staff phones in a real browser, and the disconnected bars between which they carry entries."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import pytest

from mesh.payments.service.program import ACCESS_POINT
from tests.support.browser.chromium import Chromium, Page
from tests.support.hardware.wristbands import until_gone
from tests.support.network.lan import INTERFACE, Host, Lan
from tests.support.processes.readers import Bar, enrol_bar, make_venue
from tests.support.wording import Courier

PAGE: Final = f"http://{ACCESS_POINT[0]}/"
PHONE: Final = (390, 844)
PLACES: Final = {"north": "bar north", "south": "bar south", "gate": "gateway"}
LEDGER = "127.0.0.1:7443"


@dataclass
class Phone:
    """A staff phone's browser, whose profile survives restarts."""

    host: Host
    place: Lan
    program: str
    profile: Path
    stack: ExitStack = field(default_factory=ExitStack)
    options: tuple[str, ...] = ()

    def open(self) -> Page:
        """Start the browser, or start it again, on the page."""
        browser = Chromium(self.program, self.profile, *self.options, inside=self.host.namespace.inside)
        return self.stack.enter_context(browser).open(PAGE, *PHONE)

    def kill(self) -> None:
        """Kill the browser, as a phone does under memory pressure."""
        self.stack.close()

    def walk(self, zone: str = "") -> None:
        """Leave the current network, and join `zone` if given."""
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
    """Start a reader that is also an access point."""
    bar.host.namespace.ip(f"address add {ACCESS_POINT[0]}/24 dev {INTERFACE}")
    start_reader(bar)


def start_reader(bar: Bar, *options: str) -> None:
    bar.open("--phones", *options)
    bar.running.until("phones")


IS_SETTLED: Final = "visit.isSynced && moneyChunks().length > 0 && moneyChunks().every((chunk) => !chunk.open)"
GATEWAY_HEADLINES: Final = [f"{Courier.GO_TO} gateway", Courier.GO_TO_ANY_GATEWAY]
"""A bar that was enrolled before the gateway does not know its name until a phone has been there."""
TO_A_GATEWAY: Final = f"{GATEWAY_HEADLINES!r}.includes(document.querySelector('#word').textContent)"


def until_headline(page: Page, word: str) -> None:
    page.until(f"element('#word').textContent === {word!r}")


@pytest.fixture
def bars(place: Lan, programs: ExitStack, tmp_path: Path) -> list[Bar]:
    """One bar in each of two disconnected zones."""
    venue = make_venue(tmp_path / "venue", "Riverside")
    made = [enrol_bar(venue, place.host(f"bar {zone}", zone), tmp_path, programs) for zone in ("north", "south")]
    for bar in made:
        open_bar(bar)
    return made


def done_at(page: Page, zone: str) -> None:
    """Wait until the phone has finished its exchange in this zone."""
    page.until(f"here?.place === {PLACES[zone]!r} && state === here.state && !transfers.length")


def present(bar, wristband, *orders):
    """Hold a wristband to a reader for these orders, and return the last outcome."""
    bar.present(wristband)
    for order in orders[:-1]:
        bar.pay(order)
    bar.order(orders[-1])
    outcome = bar.outcome()
    bar.remove_wristband()
    until_gone(bar.running)
    return outcome
