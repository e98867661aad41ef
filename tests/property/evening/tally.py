"""The oracle: the money that staff really moved, and the receipts that guests were given. It reads no entries."""

import re
from collections import Counter, defaultdict
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

METHOD_ACCOUNTS = {"wristband": "wristbands", "card": "cards", "cash": "drawer", "voucher": "vouchers"}
LINE_ACCOUNTS = {"Cup deposit": "deposits_charged", "Cup returned": "deposits_returned", "Tip": "tips"}
AMOUNT = r"-?\d+\.\d\d"
_ITEM = re.compile(rf"(-?\d+) (.+?) +({AMOUNT})")


def cents(text):
    return int(text.replace(".", ""))


def typed(amount):
    return f"{amount // 100}.{amount % 100:02}"


def local_hour(time_ms):
    return datetime.fromtimestamp(time_ms // 1000).astimezone().strftime("%Y-%m-%d %H:00")


class Tags(NamedTuple):
    bar: str
    register: int
    shift: int
    cashier: str
    hour: str


class Line(NamedTuple):
    """A line of a receipt. `product` is empty for a typed amount or a tip."""

    account: str
    product: str
    quantity: int
    gross: int
    rate: int | None
    vat: int
    discount: int


@dataclass
class Receipt:
    number: int
    refunds: int | None
    """The number of the receipt that this one refunds."""
    hour: str
    lines: list[Line]
    total: int
    payments: Counter
    rounding: int


def parse_receipt(text):
    """Read a printed receipt, and check that its lines add up to its total, its VAT and its payments."""
    heading, items, totals, footer = re.split(r"\n-{42}\n", text)
    refunds = re.search(r"Refund of receipt (\d+)", heading)
    lines = [_parse_line(item, is_refund=bool(refunds)) for item in re.split(r"\n(?=-?\d+ )", items)]
    rows = Counter({label.lower(): cents(amount) for label, amount in re.findall(rf"(?m)^(.+?) +({AMOUNT})$", footer)})
    rounding = rows.pop("rounding", 0)
    rows["cash"] -= rounding
    total = cents(re.search(rf"TOTAL EUR +({AMOUNT})", totals)[1])
    assert total == sum(line.gross for line in lines) == rows.total(), text
    vat = {
        round(float(rate) * 100): (cents(net), cents(amount))
        for rate, net, amount in re.findall(rf"VAT ([\d.]+)% on ({AMOUNT}) +({AMOUNT})", totals)
    }
    assert vat.keys() == {line.rate for line in lines} - {None}, text
    for rate, stated in vat.items():
        taxed = [line for line in lines if line.rate == rate]
        assert stated == (sum(line.gross - line.vat for line in taxed), sum(line.vat for line in taxed)), text
    number, hour = int(re.search(r"Receipt (\d+)", heading)[1]), re.search(r"(\d{4}-\d\d-\d\d \d\d):", heading)[1]
    return Receipt(number, refunds and int(refunds[1]), f"{hour}:00", lines, total, rows, rounding)


def _parse_line(text, *, is_refund):
    first, *rest = text.splitlines()
    (quantity, label, gross), details = _ITEM.fullmatch(first).groups(), " ".join(rest)
    kind, _, product = label.partition(": ")
    if kind not in LINE_ACCOUNTS:
        product = "" if label == "Goods" else label
    rate, net, discount = (re.search(rf"{word} ([-\d.]+)", details) for word in ("VAT", "net", "discount"))
    return Line(
        LINE_ACCOUNTS.get(kind, "refunds" if is_refund else "goods"),
        product,
        int(quantity),
        cents(gross),
        rate and round(float(rate[1]) * 100),
        cents(gross) - cents(net[1]) if net else 0,
        (cents(discount[1]) if discount else 0) * (1 if int(quantity) > 0 else -1),
    )


class Record(NamedTuple):
    """One visit. `moved` is the money that the register received, by method, and `account` says what it was for."""

    tags: Tags
    moved: Counter
    account: str = ""
    receipt: Receipt | None = None
    rounding: int = 0
    adjustment: str = ""
    """The reason for a credit without a receipt, or "void" if all or part of a top-up was taken back."""

    def accounts(self):
        """Return the visit's amounts by account, debits positive."""
        amounts = Counter({METHOD_ACCOUNTS[method]: amount for method, amount in self.moved.items()})
        amounts["rounding"] -= self.rounding
        if self.receipt is None:
            amounts[self.account] -= amounts.total()
            return amounts
        for line in self.receipt.lines:
            amounts.update({line.account: -line.gross, "gifts": line.discount, "waived": -line.discount})
        assert amounts.total() == 0, self
        return amounts


class Tally:
    """A list of records, with the groupings that reports offer."""

    def __init__(self, records=()):
        self.records = list(records)

    def where(self, **tags):
        return Tally(r for r in self.records if all(getattr(r.tags, name) == value for name, value in tags.items()))

    def by(self, tag):
        groups = defaultdict(Tally)
        for record in self.records:
            groups[getattr(record.tags, tag)].records.append(record)
        return groups

    @property
    def receipts(self):
        return [record.receipt for record in self.records if record.receipt]

    @property
    def lines(self):
        return [line for receipt in self.receipts for line in receipt.lines]

    @property
    def total(self):
        return sum(receipt.total for receipt in self.receipts)

    @property
    def refunded(self):
        return -sum(receipt.total for receipt in self.receipts if receipt.refunds)

    @property
    def vat(self):
        return sum(line.vat for line in self.lines)

    @property
    def accounts(self):
        return add_up(pair for record in self.records for pair in record.accounts().items())

    @property
    def payments(self):
        return add_up(pair for receipt in self.receipts for pair in receipt.payments.items())

    @property
    def adjustments(self):
        return add_up((one.adjustment, one.accounts()[one.account]) for one in self.records if one.adjustment)

    @property
    def owed(self):
        return self.accounts["wristbands"] + self.accounts["vouchers"]

    @property
    def moved_cash(self):
        return any(record.moved["cash"] for record in self.records)

    def lines_by(self, key):
        """Sum the lines of the receipts by `key(tags, line)`."""
        lines = ((record.tags, line) for record in self.records if record.receipt for line in record.receipt.lines)
        return line_totals((key(tags, line), line.quantity, line.gross, line.vat) for tags, line in lines)

    def received(self, account, method):
        """Return the money that moved for an account by one method, before rounding."""
        records = [record for record in self.records if record.account == account and record.moved[method]]
        return sum(record.moved[method] - record.rounding for record in records)


def add_up(pairs):
    """Sum (key, amount) pairs. Keys whose sum is 0 are left out, since reports may or may not list them."""
    totals = Counter()
    for key, amount in pairs:
        totals[key] += amount
    return Counter({key: amount for key, amount in totals.items() if amount})


def flatten(groups):
    """Turn {group: {key: amount}} into amounts by (group, key)."""
    return add_up(((group, key), amount) for group, amounts in groups.items() for key, amount in amounts.items())


def line_totals(rows):
    """Sum (group, quantity, gross, VAT) rows."""
    names = ("quantity", "gross", "vat")
    return add_up(((group, name), n) for group, *amounts in rows for name, n in zip(names, amounts, strict=True))
