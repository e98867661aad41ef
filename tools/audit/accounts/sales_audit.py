"""Recompute a register's sales, drawers and amount owed, as specified in docs/spec/sales.md.

`run.py` authenticates the entries and decides which taps the ledger posts. Debits are positive.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

METHODS = ("wristband", "card", "cash", "voucher", "given", "ticket")
METHOD_ACCOUNTS = dict(zip(METHODS, ("wristbands", "cards", "drawer", "vouchers", "given", "tickets"), strict=True))
LINE_ACCOUNTS = ("goods", "deposits_charged", "deposits_returned", "tips")
ISSUE, TOP_UP, SALE, VOID, REFUND, PAYOUT, REISSUE, DEPOSIT_RETURN = range(8)
SIGN_IN, FLOAT, PUT_IN, TAKE_OUT, COUNT = range(5)


class Line(NamedTuple):
    kind: int
    product: int
    quantity: int
    unit: int
    discount: int
    reason: int
    rate: int | None
    gross: int
    net: int | None


class Sale(NamedTuple):
    nonce: bytes
    cashier: int
    product_names: Mapping[int, str]
    lines: Sequence[Line]
    tenders: Sequence[tuple[int, int, bytes]]
    """(method, amount, reference)"""
    is_refund: bool


class Tap(NamedTuple):
    id: bytes
    operation: int
    amount: int


class Abort(NamedTuple):
    tap_id: bytes


class Till(NamedTuple):
    action: int
    cashier: int
    amount: int
    z: int


class Supplement(NamedTuple):
    cashier: int | None = None
    method: int = METHODS.index("cash")
    rounding: int = 0
    excess: int = 0
    corrects_top_up: bool = False
    """True if the adjustment before it names a top-up."""


class Event(NamedTuple):
    """A valid entry, with the supplement that directly precedes it."""

    time_ms: int
    body: Sale | Tap | Abort | Till
    supplement: Supplement


class Tags(NamedTuple):
    shift: int
    cashier: int
    time_ms: int


class Posting(NamedTuple):
    tags: Tags
    account: str
    method: str
    amount: int
    product: str | None = None
    """None unless this is a line of a receipt. A typed amount or a tip has an empty name."""
    quantity: int = 0
    rate: int | None = None
    vat: int = 0


@dataclass
class Drawer:
    """The cash of one shift."""

    shift: int
    expected: int
    counted: int | None = None
    difference: int | None = None
    opening_difference: int = 0


@dataclass
class TapState:
    """A wristband payment's tap, unless it is missing or aborted, and the sum of the tenders that name it."""

    tap: Tap | None = None
    tendered: int | None = None
    posted: tuple[int, str, int] = (0, "unitemised", 0)
    """The cashier, account and amount with which an earlier shift reconciled the two."""

    def difference(self) -> tuple[str, int]:
        tap = self.tap
        charged = 0 if tap is None else tap.amount if tap.operation == SALE else -tap.amount
        if self.tendered is not None:
            return "unposted", charged - self.tendered
        return "credits" if tap and tap.operation in (REFUND, DEPOSIT_RETURN) else "unitemised", charged


class Register:
    """The postings and drawers of one certificate. `events` must be in the order in which it signed them."""

    def __init__(self, events: Iterable[Event]) -> None:
        self.postings: list[Posting] = []
        self.drawers = [Drawer(shift=1, expected=0)]
        self._signed_in: int | None = None
        self._nonces = set[bytes]()
        self._taps = defaultdict[bytes, TapState](TapState)
        self._changed_taps: dict[bytes, Tags] = {}
        for event in events:
            self._read(event)
        self._reconcile_taps()

    def _read(self, event: Event) -> None:
        body, supplement = event.body, event.supplement
        if isinstance(body, Till):
            self._signed_in = body.cashier
        tags = Tags(self.drawers[-1].shift, self._cashier_of(event), event.time_ms)
        match body:
            case Sale() if body.nonce in self._nonces:
                return
            case Sale():
                self._nonces.add(body.nonce)
                self._read_sale(body, tags)
            case Tap(operation=operation) if operation in (SALE, VOID, REFUND, DEPOSIT_RETURN):
                self._taps[body.id].tap, self._changed_taps[body.id] = body, tags
            case Tap(operation=operation) if operation in (ISSUE, TOP_UP):
                self._transfer(tags, METHODS[supplement.method], "top_ups", body.amount)
            case Tap(operation=operation) if operation == PAYOUT:
                account = "top_ups" if supplement.corrects_top_up else "payouts"
                self._transfer(tags, METHODS[supplement.method], account, -body.amount)
            case Abort(tap_id=tap_id) if tap_id in self._taps:
                self._taps[tap_id].tap, self._changed_taps[tap_id] = None, tags
            case Till():
                self._read_till(body, body.amount + supplement.excess, tags)
        self._transfer(tags, "cash", "rounding", supplement.rounding)

    def _cashier_of(self, event: Event) -> int:
        body = event.body
        if isinstance(body, Till) or (isinstance(body, Sale) and not body.is_refund):
            return body.cashier
        candidates = (event.supplement.cashier, self._signed_in, body.cashier if isinstance(body, Sale) else 0)
        return next(cashier for cashier in candidates if cashier is not None)

    def _read_sale(self, sale: Sale, tags: Tags) -> None:
        for number, amount, reference in sale.tenders:
            method = METHODS[number]
            self._post(Posting(tags, METHOD_ACCOUNTS[method], method, amount))
            if method == "wristband":
                state = self._taps[reference]
                state.tendered, self._changed_taps[reference] = (state.tendered or 0) + amount, tags
        for line, shares in zip(sale.lines, allocate(sale), strict=True):
            account = "refunds" if sale.is_refund and line.kind == 0 else LINE_ACCOUNTS[line.kind]
            name = sale.product_names.get(line.product, str(line.product or ""))
            rate = None if line.net is None else line.rate
            for method, quantity, gross, vat in split_line(line, shares):
                self._post(Posting(tags, account, method, -gross, name, quantity, rate, -vat))
            self._transfer(tags, "given", "waived", line.discount if line.quantity > 0 else -line.discount, "gifts")

    def _read_till(self, till: Till, amount: int, tags: Tags) -> None:
        drawer = self.drawers[-1]
        if till.action in (PUT_IN, TAKE_OUT):
            self._transfer(tags, "cash", "cash_movements", amount if till.action == PUT_IN else -amount)
        elif till.action == FLOAT:
            drawer.opening_difference, drawer.expected = amount - drawer.expected, amount
        elif till.action == COUNT:
            self._reconcile_taps()
            drawer.counted, drawer.difference = amount, amount - drawer.expected
            self.drawers.append(Drawer(till.z + 1, expected=amount))

    def _reconcile_taps(self) -> None:
        """At the end of a shift, post its taps without a receipt and its tenders without a tap."""
        for tap_id, tags in self._changed_taps.items():
            state = self._taps[tap_id]
            cashier, account, amount = state.posted
            self._transfer(tags._replace(cashier=cashier), "wristband", account, -amount)
            state.posted = tags.cashier, *state.difference()
            self._transfer(tags, "wristband", *state.difference())
        self._changed_taps.clear()

    def _transfer(self, tags: Tags, method: str, credited: str, amount: int, debited: str = "") -> None:
        if amount:
            self._post(Posting(tags, debited or METHOD_ACCOUNTS[method], method, amount))
            self._post(Posting(tags, credited, method, -amount))

    def _post(self, posting: Posting) -> None:
        self.postings.append(posting)
        if posting.account == "drawer":
            self.drawers[-1].expected += posting.amount

    # -- Results ---------------------------------------------------------------------------------------------------

    def accounts_by(self, key: Callable[[Posting], Any]) -> dict[Any, Counter[str]]:
        totals = defaultdict[Any, Counter[str]](Counter)
        for posting in self.postings:
            totals[key(posting)][posting.account] += posting.amount
        return dict(totals)

    def lines_by(self, key: Callable[[Posting], Any]) -> dict[Any, Counter[str]]:
        """Total the lines of the receipts. Sales are positive here, as on a receipt."""
        totals = defaultdict[Any, Counter[str]](Counter)
        for line in self.postings:
            if line.product is not None:
                totals[key(line)].update(quantity=line.quantity, gross=-line.amount, vat=-line.vat)
        return dict(totals)

    def paid_with(self) -> dict[str, int]:
        """Return the sum of the receipts by payment method, under the names of the `paid_with` key."""
        names = dict(zip(METHODS, ("wristbands", "cards", "cash", "vouchers", "gifts", "tickets"), strict=True))
        return {names[method]: totals["gross"] for method, totals in self.lines_by(lambda line: line.method).items()}

    def report(self) -> dict[str, Any]:
        accounts = self.accounts_by(lambda _: None).get(None, Counter())
        return {
            "owed": accounts["wristbands"] + accounts["vouchers"],
            "drawers": [vars(drawer) for drawer in self.drawers],
            "accounts": accounts,
            "shifts": self.accounts_by(lambda posting: posting.tags.shift),
            "cashiers": self.accounts_by(lambda posting: posting.tags.cashier),
            "hours": self.accounts_by(lambda posting: utc_hour(posting.tags.time_ms)),
            "products": self.lines_by(lambda line: line.product),
            "vat_rates": self.lines_by(lambda line: "none" if line.rate is None else line.rate),
            "payment_methods": self.lines_by(lambda line: line.method),
        }


def allocate(sale: Sale) -> list[dict[str, int]]:
    """Return each line's shares by payment method, in the order of the methods."""
    paid = Counter[str]()
    for method, amount, _ in sale.tenders:
        paid[METHODS[method]] += amount
    methods = [method for method in paid if method != "voucher"]
    if "voucher" in paid:
        methods.insert(1, "voucher")
    first, *others = methods or ["given"]
    shares = [{first: line.gross} | dict.fromkeys(others, 0) for line in sale.lines]
    largest = max(zip(sale.lines, shares, strict=True), key=lambda pair: abs(pair[0].gross))[1]
    for method in others:
        left = paid[method]
        for share in shares:
            if share[first] * left > 0:
                share[method] = min(share[first], left, key=abs)
                share[first] -= share[method]
                left -= share[method]
        largest[method] += left
        largest[first] -= left
    return [{method: amount for method, amount in share.items() if amount} or {first: 0} for share in shares]


def split_line(line: Line, shares: Mapping[str, int]) -> Iterator[tuple[str, int, int, int]]:
    """Yield the method, quantity, gross amount and VAT of each share."""
    net = line.gross if line.net is None or line.rate is None else line.net
    net_left = net
    for index, (method, gross) in enumerate(shares.items()):
        share = net * gross // line.gross if line.gross else gross
        share = net_left if index == len(shares) - 1 else share
        net_left -= share
        yield method, 0 if index else line.quantity, gross, gross - share


def utc_hour(time_ms: int) -> str:
    try:
        return datetime.fromtimestamp(time_ms // 1000, UTC).strftime("%Y-%m-%dT%H:00Z")
    except ValueError, OverflowError:
        return "after 9999"
