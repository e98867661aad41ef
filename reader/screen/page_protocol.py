"""Sans-I/O protocol and access control between the web page and the reader.

The reader listens on 127.0.0.1. Static files and the price list hold no personal data and are open to any local
process. Everything else requires the *key*, a secret in the device's directory. Requests are checked in this order:

1. `Host` must name this machine, which defeats DNS rebinding.
2. The WebSocket's `Origin` must be this server, so that no other open page can connect.
3. The key must match, so that other local users cannot watch or enter a top-up. The browser keeps it in the URL
   fragment, which it does not send to servers.

WebSocket messages::

    reader -> page    a JSON screen state       the next is sent only after `taken`
                      {"missed": NUMBER}        a command was dropped because its state had been replaced
                      {"outcomes": {ID: ...}}   the answer to `ask`: "open", "paid", "unpaid" or "unresolved"
                      {"key": KEY}              a newly paired tablet's key (reader/screen/tablets.py)
                      {"preview": STATE}        the expected result of a tap in progress; it must not be visible
    page -> reader    taken NUMBER              the state was received
                      previews                  the page wants previews
                      painted NUMBER AGO NOW    it was painted AGO microseconds ago; NOW is the page's clock
                      do NUMBER COMMAND         a typed-style command, given while that state was displayed
                      new NUMBER ID COMMAND     the same for a new order, with the id that the page gives it
                      new NUMBER ID+OLD COMMAND the same for an order that extends the unpaid order OLD
                      ask ID...                 a query for the outcome of these orders

Stale commands are dropped because a repeated touch could charge a wristband that is still on the reader twice.
`missed` lets the page keep the order. The numbers begin at a random value, so that they do not recur after a restart.

A state's `pin` asks for a PIN, or for the float (reader/screen/float_prompt.py).

A page names its screen with a random id: in the WebSocket's query as `KEY&screen=ID`, and in a header for `/about`.
A client that names none is a screen of its own for as long as it stays connected.
"""

import json
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.errors import LocalError, PeerError
from mesh.limits import SCREEN_NUMBER_DIGITS_MAX
from mesh.messages import adapt, capitalise, message_of, with_full_stop
from mesh.payments.entries.catalogue import Catalogue
from mesh.web.http import Request, Response
from mesh.web.pages import SHARED_FILES, error_response
from reader.display.panel_parts import ScreenState
from reader.display.translation import Translator
from reader.messages import Situation
from reader.orders.order_id import ORDER_ID_BYTES
from reader.payments.table import HANDLERS_BY_COMMAND

LIVE_PATH: Final = "/live"
PRICES_PATH: Final = "/prices"
LIST_DIGITS: Final = 16
ABOUT_PATH: Final = "/about"
RECEIPTS_PATH: Final = "/receipts"
TABLETS_PATH: Final = "/tablets"
DRAWER_PATH: Final = "/drawer"
JSON_PATHS: Final = frozenset({PRICES_PATH, ABOUT_PATH, RECEIPTS_PATH, TABLETS_PATH, DRAWER_PATH})
CATALOGUE_PATH: Final = "/catalogue.js"
KEY_HEADER: Final = "x-tapmesh-key"
"""Other origins cannot send this header, because the server never approves a CORS preflight."""
SCREEN_HEADER: Final = "x-tapmesh-screen"
_SCREEN_PARAMETER: Final = "screen"
_RANDOM_ID: Final = re.compile(f"[0-9a-f]{{{2 * ORDER_ID_BYTES}}}")
FAVOURITES: Final = 12
SCRIPTS: Final = (
    *("actions", "card", "closing", "desk", "faces", "grid", "keyboard", "menus", "money", "order", "order_prompts"),
    *("orders", "page", "preview", "quantity", "scanner", "sell", "sound", "status", "store", "texts", "wake_lock"),
    "wire",
)
FILES: Final = {
    "/": "page.html",
    "/card.css": "card.css",
    "/desk.css": "desk.css",
    **{f"/{name}.js": f"{name}.js" for name in SCRIPTS},
}


class PageProtocolError(PeerError):
    """A WebSocket client sent an invalid message."""


def check_request(request: Request, hosts: Collection[str], scheme: str = "http") -> Response | None:
    """Return the refusal of a wrong host, method, path or origin. `hosts` are the accepted `Host` values."""
    host = request.headers.get("host", "")
    if host not in hosts:
        return error_response(421, "this address is only for a browser on this machine")
    if request.method != "GET" and (request.method, request.path) != ("POST", TABLETS_PATH):
        return error_response(405, "this method is not allowed")
    if request.path != LIVE_PATH:
        known = {*FILES, *SHARED_FILES, *JSON_PATHS, CATALOGUE_PATH}
        return None if request.path in known else error_response(404, "there is no such page")
    if request.headers.get("upgrade", "").lower() != "websocket":
        return error_response(426, "WebSocket upgrade required")
    if request.headers.get("origin") != f"{scheme}://{host}":
        return error_response(403, "pages from another origin may not connect to this reader")
    return None


def request_key(request: Request) -> str:
    """Return the client's key: the WebSocket's query string, or a header for other requests."""
    if request.path != LIVE_PATH:
        return request.headers.get(KEY_HEADER, "")
    return "".join(name for name in request.query if name != _SCREEN_PARAMETER)


def request_screen(request: Request) -> str:
    """Return the id that the client gives its screen, or an empty string if it gives no valid one."""
    named = request.query.get(_SCREEN_PARAMETER) or request.headers.get(SCREEN_HEADER, "")
    return named if _RANDOM_ID.fullmatch(named) else ""


def encode_state(state: ScreenState, translate: Callable[[str], str] = str) -> str:
    """Translate and encode a screen state. Its `ms` is the remaining display time, or 0 for a steady panel."""
    panel, checkout, night = state.panel, state.checkout, state.night
    unit, _, digits = panel.amount.partition(" ")
    return json.dumps(
        {
            "number": state.number,
            "light": panel.light.value,
            "word": translate(panel.title),
            "unit": unit,
            "amount": digits,
            "attendee": translate(panel.attendee),
            "staff": translate(adapt(panel.staff, Situation.ON_PAGE)),
            "breakdown": [(translate(label), amount) for label, amount in panel.breakdown],
            "choices": panel.choices,
            "abandon_label": translate(panel.abandon_label),
            "offers": [(translate(name), command) for name, command in panel.offers],
            "part": panel.progress,
            "cash": panel.cash_minor,
            "cash_due": checkout.cash_due_minor,
            "change": checkout.change_minor,
            "has_top_up_receipt": checkout.has_top_up_receipt,
            "is_own": checkout.is_own,
            "open_order": checkout.open_order.hex(),
            "paid_order": checkout.paid_order.hex(),
            "sheet": panel.sheet,
            "receipt": panel.receipt,
            "qr": panel.qr,
            "table": panel.table,
            "refuses": panel.is_rejection,
            "pin": panel.pin_prompt and (panel.pin_prompt[0], translate(panel.pin_prompt[1])),
            "behind": state.backlog is not None,
            "night": {
                "label": translate(night.label),
                "hint": translate(night.hint),
                "step": night.step and (translate(night.step[0]), night.step[1]),
                "opening": translate(night.opening),
                "staying": translate(night.staying),
            },
            "sound": None if state.sound is None else state.sound.value,
            "last": translate(state.last),
            "currency": state.currency.code,
            "decimals": state.currency.exponent,
            "ms": 0 if state.seconds is None else round(state.seconds * 1000),
        },
        ensure_ascii=False,
    )


def encode_preview(state: ScreenState, translate: Callable[[str], str]) -> str:
    return f'{{"preview": {encode_state(state, translate)}}}'


def encode_catalogue(translator: Translator) -> bytes:
    """Generate the JavaScript module that gives the page its translations and its payment buttons."""
    labels = {command: translator.translate(handler.label) for command, handler in HANDLERS_BY_COMMAND.items()}
    exports = {"TRANSLATIONS": translator.catalogue, "PAYMENT_LABELS": labels}
    lines = [f"export const {name} = new Map({json.dumps(list(table.items()))});\n" for name, table in exports.items()]
    lines.append(f'export const DECIMAL_SEPARATOR = "{translator.decimal_separator}";\n')
    lines.append(f'export const LANGUAGE = "{translator.language}";\n')
    return "".join(lines).encode()


def encode_missed(number: int) -> str:
    return json.dumps({"missed": number})


def encode_outcomes(outcomes: Mapping[bytes, str]) -> str:
    return json.dumps({"outcomes": {order_id.hex(): outcome for order_id, outcome in outcomes.items()}})


def encode_drawer(expected_minor: int | None, float_minor: int | None = None) -> str:
    return json.dumps({"expected_minor": expected_minor, "float_minor": float_minor})


@dataclass(frozen=True, slots=True)
class RegisterInfo:
    """The response to `/about`: the status line and the register's capabilities."""

    name: str
    minute: int
    """Minute of the day on the reader's clock, which also determines time-dependent prices."""
    has_network: bool
    here_only_minor: int
    """Value of the taps that no other device is known to store."""
    cashier: str
    """The signed-in cashier's name, or empty."""
    needs_sign_in: bool
    may: tuple[str, ...]
    """The order commands that this device's roles allow."""
    takes: tuple[str, ...]
    """The payment commands that are currently offered."""
    has_staff: bool = False
    """True if the venue has a staff list."""
    prints: bool = False
    tablets: bool = False
    """True if this page may pair tablets."""
    courier_by: str = ""
    """The fiscal deadline for reaching a network or courier; empty while it is far off."""
    list: str = ""
    """The id of the current price list. The page reloads prices when it changes."""
    is_test: bool = False
    has_antenna: bool = True
    left: Mapping[int, int] = field(default_factory=dict)
    """Remaining quantity by product number, for products that are low in stock."""
    catch_up_percent: int | None = None
    """The progress of catching up, while the reader is far behind."""
    scans_tickets: bool = False
    """True where a guest may show a ticket, whose digits must not be taken for an amount."""
    clock_is_wrong: bool = False
    """True while the reader's clock is evidently wrong. An order without a minute then gets the usual prices."""
    large_top_up_minor: int | None = None
    """The amount above which staff confirm a top-up. None without a venue configuration."""
    bar: str = ""
    """The name of the register's bar, or else its own. The page reloads prices when it changes."""
    takes_cash: bool = True
    """False at a bar without cash. `takes` has `cash` only while the drawer is open too."""
    has_open_drawer: bool = False
    is_trader: bool = False
    """True if the register sells for a trader. The page reloads prices when it changes."""
    lacks_ledger: bool = False
    """True if the register reaches other devices, but unexpectedly not the ledger."""
    sold_out: tuple[int, ...] = ()
    """The numbers of the products that cannot be added to an order."""
    language: str = ""
    """The page reloads when it changes."""

    def fields(self) -> dict[str, object]:
        return {
            "name": self.name,
            "minute": self.minute,
            "has_network": self.has_network,
            "here_only_minor": self.here_only_minor,
            "cashier": self.cashier,
            "needs_sign_in": self.needs_sign_in,
            "may": self.may,
            "takes": self.takes,
            "has_staff": self.has_staff,
            "prints": self.prints,
            "tablets": self.tablets,
            "courier_by": self.courier_by,
            "list": self.list,
            "is_test": self.is_test,
            "has_antenna": self.has_antenna,
            "left": self.left,
            "catch_up_percent": self.catch_up_percent,
            "scans_tickets": self.scans_tickets,
            "clock_is_wrong": self.clock_is_wrong,
            "large_top_up_minor": self.large_top_up_minor,
            "bar": self.bar,
            "is_trader": self.is_trader,
            "takes_cash": self.takes_cash,
            "has_open_drawer": self.has_open_drawer,
            "lacks_ledger": self.lacks_ledger,
            "sold_out": self.sold_out,
            "language": self.language,
        }


@dataclass(frozen=True, slots=True)
class ReceiptSummaryLine:
    """A receipt line. `name` is empty for a typed amount."""

    product: int
    quantity: int
    name: str
    gross_minor: int
    item: str = ""
    """The line's name in a `back` command; empty if it cannot be refunded alone."""
    is_return: bool = False
    is_tip: bool = False
    refunded: int = 0
    """The number of its units that have been refunded."""

    def fields(self) -> dict[str, object]:
        return {
            "product": self.product,
            "quantity": self.quantity,
            "name": self.name,
            "gross_minor": self.gross_minor,
            "item": self.item,
            "is_return": self.is_return,
            "is_tip": self.is_tip,
            "refunded": self.refunded,
        }


@dataclass(frozen=True, slots=True)
class ReceiptSummary:
    number: int
    clock: str
    total_minor: int
    gives_back: bool
    lines: tuple[ReceiptSummaryLine, ...]
    receipt_id: str
    """The number with the register's series, as commands need it."""
    refunded_minor: int = 0
    manager_refunded_minor: int = 0
    """What the office has refunded besides, after which the register can refund all the rest only of a split sale."""
    is_split: bool = False

    def fields(self) -> dict[str, object]:
        return {
            "number": self.number,
            "clock": self.clock,
            "total_minor": self.total_minor,
            "gives_back": self.gives_back,
            "lines": [line.fields() for line in self.lines],
            "receipt_id": self.receipt_id,
            "refunded_minor": self.refunded_minor,
            "manager_refunded_minor": self.manager_refunded_minor,
            "is_split": self.is_split,
        }


def encode_about(about: RegisterInfo) -> str:
    return json.dumps(about.fields(), ensure_ascii=False)


def encode_receipts(receipts: Sequence[ReceiptSummary]) -> str:
    return json.dumps([receipt.fields() for receipt in receipts], ensure_ascii=False)


def encode_found_receipt(receipt: ReceiptSummary) -> str:
    return json.dumps({"sale": receipt.fields()}, ensure_ascii=False)


def encode_problem(error: LocalError, translate: Callable[[str], str]) -> str:
    message = capitalise(with_full_stop(message_of(error)))
    return json.dumps({"problem": translate(adapt(message, Situation.ON_PAGE))}, ensure_ascii=False)


def catalogue_id(catalogue: Catalogue | None) -> str:
    """Return the id by which the page's orders name a price list; empty without one."""
    return "" if catalogue is None else catalogue.digest.hex()[:LIST_DIGITS]


def encode_prices(
    catalogue: Catalogue | None, best_sellers: Sequence[int] = (), names: Sequence[str] = (), is_trader: bool = False
) -> str:
    """Encode the price list, restricted to the products of a register with these `names`, and its favourites.

    Favourites are the top `best_sellers`, padded with unsold products. They are sent in price list order, so that
    buttons stay roughly in place from one evening to the next. At a trader's register, the products that name it come
    first, and only they can be favourites.
    """
    if catalogue is None:
        return json.dumps({"list": "", "products": [], "often": []})
    # A deposit can be returned also where nothing is sold in it.
    deposits = [item.number for item in catalogue.deposits]
    catalogue = catalogue.at(*names) if names else catalogue
    own = [item.number for item in catalogue.products if is_trader and item.bars and item.number not in deposits]
    products = [
        [item.number, item.name, item.category, item.price_minor, item.added_deposit, item.staff_minor, item.hours]
        for item in sorted(catalogue.products, key=lambda item: item.number not in own)
    ]
    for_sale = own or [item.number for item in catalogue.products if item.number not in deposits]
    favourites = sorted(
        for_sale, key=lambda number: best_sellers.index(number) if number in best_sellers else len(best_sellers)
    )[:FAVOURITES]
    response = {
        "list": catalogue_id(catalogue),
        "products": products,
        "deposits": deposits,
        "often": [number for number in for_sale if number in favourites],
        "away": any(item.away_rate is not None for item in catalogue.products),
    }
    return json.dumps(response, ensure_ascii=False)


@dataclass(frozen=True, slots=True)
class StateReceived:
    number: int


@dataclass(frozen=True, slots=True)
class PreviewsWanted: ...


@dataclass(frozen=True, slots=True)
class StatePainted:
    """A paint report. Both times are on the page's clock, whose origin is arbitrary."""

    number: int
    ago_us: int
    sent_us: int


@dataclass(frozen=True, slots=True)
class PageCommand:
    number: int
    command: str
    order_id: bytes = b""
    amends: bytes = b""


@dataclass(frozen=True, slots=True)
class OutcomeQuery:
    order_ids: tuple[bytes, ...]


def parse_page_message(text: str) -> StateReceived | PreviewsWanted | StatePainted | PageCommand | OutcomeQuery:
    """Parse a WebSocket message, or raise :class:`PageProtocolError`."""
    match text.split(" "):
        case ["taken", number] if _is_number(number):
            return StateReceived(int(number))
        case ["previews"]:
            return PreviewsWanted()
        case ["painted", number, ago, sent] if _is_number(number) and _is_number(ago) and _is_number(sent):
            return StatePainted(int(number), int(ago), int(sent))
        case ["do", number, *command] if _is_number(number) and command:
            return PageCommand(int(number), " ".join(command))
        case ["new", number, ids, *command] if _is_number(number) and command and _are_ids(ids.split("+", 1)):
            return PageCommand(int(number), " ".join(command), *map(bytes.fromhex, ids.split("+")))
        case ["ask", *order_ids] if _are_ids(order_ids):
            return OutcomeQuery(tuple(map(bytes.fromhex, order_ids)))
        case _:
            raise PageProtocolError(f"invalid message from the page: {text[:40]!r}")


class TransitTimer:
    """Estimator of message delay, so that a busy reader is not mistaken for a slow screen.

    The page's clock runs at our rate with an unknown offset. The fastest message so far gives that offset
    (Cristian, "Probabilistic clock synchronization", 1989).
    """

    def __init__(self) -> None:
        self._shortest_us: int | None = None

    def delay_us(self, sent_us: int, received_us: int) -> int:
        """Return how much longer this message took than the fastest one."""
        offset_us = received_us - sent_us
        self._shortest_us = offset_us if self._shortest_us is None else min(self._shortest_us, offset_us)
        return offset_us - self._shortest_us


def _are_ids(texts: Sequence[str]) -> bool:
    return all(map(_RANDOM_ID.fullmatch, texts))


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) <= SCREEN_NUMBER_DIGITS_MAX
