"""What the page and the reader say to each other, and who may. Pure.

The reader listens on 127.0.0.1. The page's files and the price list are there for every program of this machine, and
say nothing of anybody. All else is for those who know the *key*, a secret in the device's directory: one WebSocket for
what happens, and two answers about the bar, for which the page sends the key in a header of its own. The checks, in
this order:

1. `Host` names this machine: a foreign name that resolves to it (DNS rebinding) is refused.
2. `AuthorityOrigin` is this very address: no other page that the browser has open may connect.
3. The key is right: no other user of this machine may look, or ring up a top-up. Browsers keep it behind the `#` of the
   address, where it is sent to nobody.

::

    reader -> page    one JSON object: a state of the screen; the next one follows once this one was taken
    page -> reader    taken NUMBER            it has arrived
                      painted NUMBER AGO NOW  it can be seen, for AGO microseconds now; NOW by the page's clock
                      do NUMBER COMMAND       staff answers that state: COMMAND as it is typed at the reader
    reader -> page    {"missed": NUMBER}      that state is over, and nothing was done
                      {"key": KEY}            for a tablet that has come with a QR code (reader/screen/tablets.py)

A command for a state that is over is dropped: the finger was meant for what was there before, and a touch that counts
twice would charge a wristband twice that is still on the reader. The page hears of it, and so loses no order.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Final

from mesh.entries.catalogue import Catalogue
from mesh.errors import PeerError
from mesh.limits import SCREEN_NUMBER_DIGITS_MAX
from mesh.web.http import Request
from mesh.web.pages import STYLESHEET
from reader.display.panel_parts import Choice, ScreenState

LIVE_PATH: Final = "/live"
PRICES_PATH: Final = "/prices"
LIST_DIGITS: Final = 16
ABOUT_PATH: Final = "/about"
RECEIPTS_PATH: Final = "/receipts"
TABLETS_PATH: Final = "/tablets"
KEY_HEADER: Final = "x-tapmesh-key"
"""No page from elsewhere can send it: a browser would ask first (CORS), and this server never says yes."""
FAVOURITES: Final = 12
SCRIPTS: Final = ("card", "desk", "grid", "menus", "order", "page", "sell", "sound", "texts", "wire")
FILES: Final = {
    "/": "page.html",
    "/card.css": "card.css",
    "/desk.css": "desk.css",
    **{f"/{name}.js": f"{name}.js" for name in SCRIPTS},
}


class PageProtocolError(PeerError):
    """Somebody on this machine who is not our page, or a page that is broken."""


@dataclass(frozen=True, slots=True)
class RequestRejection:
    """Say no, and why."""

    status: int
    reason: str


def check_request(request: Request, hosts: Collection[str], scheme: str = "http") -> RequestRejection | None:
    """Why somebody who asks gets nothing, if so; `hosts` are the names under which this is served."""
    host = request.headers.get("host", "")
    if host not in hosts:
        return RequestRejection(421, "this address is for this machine's own browser")
    if request.method != "GET" and (request.method, request.path) != ("POST", TABLETS_PATH):
        return RequestRejection(405, "there is nothing here but to look")
    if request.path != LIVE_PATH:
        known = {*FILES, *STYLESHEET, PRICES_PATH, ABOUT_PATH, RECEIPTS_PATH, TABLETS_PATH}
        return None if request.path in known else RequestRejection(404, "there is no such page")
    if request.headers.get("upgrade", "").lower() != "websocket":
        return RequestRejection(426, "this is a WebSocket")
    if request.headers.get("origin") != f"{scheme}://{host}":
        return RequestRejection(403, "another page may not look at this reader, nor tell it anything")
    return None


def request_key(request: Request) -> str:
    """The key is all that stands behind the `?` of the WebSocket; for answers about the bar it is in a header."""
    return "".join(request.query) if request.path == LIVE_PATH else request.headers.get(KEY_HEADER, "")


def encode_state(shown: ScreenState, say: Callable[[str], str] = str) -> str:
    """One state for the page; `ms` is how long it may be shown, 0 for as long as nothing else comes.

    `say` translates; a report in `sheet` was translated when it was made.
    """
    panel = shown.panel
    unit, _, digits = panel.amount.partition(" ")
    return json.dumps(
        {
            "number": shown.number,
            "light": panel.light.value,
            "word": say(panel.title),
            "unit": unit,
            "amount": digits,
            "attendee": say(panel.attendee),
            "staff": say(panel.staff),
            "choices": [choice.value for choice in panel.choices],
            "offers": [(say(name), command) for name, command in panel.offers],
            "part": panel.progress,
            "sheet": panel.sheet,
            "qr": panel.qr,
            "table": panel.table,
            "refuses": panel.is_rejection,
            "sound": None if shown.sound is None else shown.sound.value,
            "last": say(shown.last),
            "currency": shown.currency.code,
            "decimals": shown.currency.exponent,
            "ms": 0 if shown.seconds is None else round(shown.seconds * 1000),
        },
        ensure_ascii=False,
    )


def encode_missed(number: int) -> str:
    """A command came for a state that is over."""
    return json.dumps({"missed": number})


@dataclass(frozen=True, slots=True)
class RegisterInfo:
    """What stands on top of the page, and what this register may do."""

    name: str
    minute: int
    """Of the day, by the reader's clock: the page shows this one, and prices by the hour go by it."""
    has_network: bool
    """Whether any other device is linked."""
    here_only_minor: int
    """Taps that nobody else is known to keep."""
    cashier: str
    """Who sells; empty for nobody."""
    needs_sign_in: bool
    may: tuple[Choice, ...]
    takes: tuple[Choice, ...]
    has_staff: bool = False
    """Whether the venue says who may sell."""
    prints: bool = False
    tablets: bool = False
    """Whether this page may let tablets in."""
    courier_by: str = ""
    """Until when a network or a courier must come, for the tax office; empty while that can wait."""
    list: str = ""
    """Which price list is sold by: the page asks for it when it is another one."""
    is_test: bool = False
    """Whether nothing is sold for real."""
    left: Mapping[int, int] = field(default_factory=dict)
    """How many there are still at this bar, by product: of those of which there are few."""


@dataclass(frozen=True, slots=True)
class ReceiptSummaryLine:
    """One line of a receipt; `name` is empty for an amount that was typed."""

    product: int
    quantity: int
    name: str
    gross_minor: int


@dataclass(frozen=True, slots=True)
class ReceiptSummary:
    """One receipt, as the page lists it."""

    number: int
    clock: str
    total_minor: int
    gives_back: bool
    lines: tuple[ReceiptSummaryLine, ...]


def encode_about(about: RegisterInfo) -> str:
    """For the line on top of the page."""
    said = asdict(about) | {"may": [one.value for one in about.may], "takes": [one.value for one in about.takes]}
    return json.dumps(said, ensure_ascii=False)


def encode_receipts(receipts: Sequence[ReceiptSummary]) -> str:
    """The last sales, newest first."""
    return json.dumps([asdict(one) for one in receipts], ensure_ascii=False)


def catalogue_id(catalogue: Catalogue | None) -> str:
    """How the page names a list where it rings up by it; empty for none."""
    return "" if catalogue is None else catalogue.digest.hex()[:LIST_DIGITS]


def encode_prices(catalogue: Catalogue | None, often: Sequence[int] = ()) -> str:
    """What is sold, for the page: the list's name; of each product its number, name, category, price, deposit, staff
    price and prices by the hour; and the numbers of the bar's own twelve.

    `often` is what was sold here lately, the most first. The twelve stand in the order of the list, so that each stays
    about where it was on the evening before. What was never sold here fills them up.
    """
    if catalogue is None:
        return json.dumps({"list": "", "products": [], "often": []})
    products = [
        [one.number, one.name, one.category, one.price_minor, one.deposit, one.staff_minor, one.hours]
        for one in catalogue.products
    ]
    deposits = {one.number for one in catalogue.deposits}
    sold = [one.number for one in catalogue.products if one.number not in deposits]
    first = sorted(sold, key=lambda number: often.index(number) if number in often else len(often))[:FAVOURITES]
    said = {
        "list": catalogue_id(catalogue),
        "products": products,
        "often": [number for number in sold if number in first],
        "away": any(one.away_rate is not None for one in catalogue.products),
    }
    return json.dumps(said, ensure_ascii=False)


@dataclass(frozen=True, slots=True)
class StateReceived:
    """The page has this state."""

    number: int


@dataclass(frozen=True, slots=True)
class StatePainted:
    """People can see this state; both times are by the page's clock, which begins anywhere."""

    number: int
    ago_us: int
    sent_us: int


@dataclass(frozen=True, slots=True)
class PageCommand:
    """Staff's answer to this state."""

    number: int
    command: str


def parse_page_message(text: str) -> StateReceived | StatePainted | PageCommand:
    """What the page said, or :class:`PageProtocolError`."""
    match text.split(" "):
        case ["taken", number] if _is_number(number):
            return StateReceived(int(number))
        case ["painted", number, ago, said] if _is_number(number) and _is_number(ago) and _is_number(said):
            return StatePainted(int(number), int(ago), int(said))
        case ["do", number, *command] if _is_number(number) and command:
            return PageCommand(int(number), " ".join(command))
        case _:
            raise PageProtocolError(f"the page said {text[:40]!r}, which is not understood")


class TransitTimer:
    """How long a page's messages were on their way, so that a busy reader does not count as a slow screen.

    The page's clock runs as ours does, on one machine, but begins elsewhere: the message that took the shortest time
    shows by how much, and the others are measured against it (Cristian, "Probabilistic clock synchronization", 1989).
    """

    def __init__(self) -> None:
        self._shortest_us: int | None = None

    def delay_us(self, said_us: int, heard_us: int) -> int:
        """Microseconds longer than the shortest so far, of a message said by the page's clock and heard by ours."""
        apart_us = heard_us - said_us
        self._shortest_us = apart_us if self._shortest_us is None else min(self._shortest_us, apart_us)
        return apart_us - self._shortest_us


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= SCREEN_NUMBER_DIGITS_MAX
