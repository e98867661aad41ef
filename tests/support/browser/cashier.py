"""A price list, and a cashier who sells from it on the register's page and keeps independent accounts."""

from collections import Counter, defaultdict
from contextlib import contextmanager
from decimal import Decimal

from tests.support.browser.inspected_screen import InspectedScreen, money
from tests.support.wording import Button, Headline, Prompt, ShiftNotice

PINS = {"Anna": "4711", "Ben": "4712"}
FLOAT, CUP, VOUCHER, ROUNDING, STAFF_BEER = 10_000, 200, 500, 5, 325
IN_CUPS = {"Beer": 650, "Lemonade": 320, "White wine spritzer": 540}
FAVOURITES = IN_CUPS | {"Water": 250, "Fries": 433, "Sausage with bread": 650, "Pretzel": 280, "Coffee": 300}
SPIRITS = {f"Spirit {number}": 400 + 10 * number for number in range(1, 33)}
PRICES = FAVOURITES | SPIRITS


def price_list():
    rows = [
        f"{name};{money(price)};20;{'Cup' * (name in IN_CUPS)};{money(STAFF_BEER) * (name == 'Beer')};"
        f"{'Spirits' if name in SPIRITS else 'Bar'}"
        for name, price in PRICES.items()
    ]
    return "\n".join(("product;price;vat;deposit;staff;category", *rows, f"Cup;{money(CUP)};;;;", ""))


def price(item):
    """Return an item's price with its deposit."""
    return -CUP if item == "Cup back" else PRICES[item] + CUP * (item in IN_CUPS)


class Accounts:
    """The test's own totals, in minor units."""

    def __init__(self):
        self.tenders, self.sales_by_cashier = Counter(), defaultdict(list)
        self.drawer, self.top_ups = FLOAT, 0


class Cashier(InspectedScreen):
    """One cashier at one tablet. Each payment method books the order in `accounts`."""

    def __init__(self, name, page, gallery, bar):
        super().__init__(page, gallery)
        self.name, self.reader, self.accounts = name, bar.reader, bar.accounts
        self.reads(Prompt.ENTER_PIN)
        self.type(PINS[name])
        self.touch(Button.SIGN_IN)
        self.reads(ShiftNotice.SIGNED_IN.format(name=name))

    @contextmanager
    def at_most(self, touches):
        before = self.touches
        yield
        assert self.touches - before <= touches

    def enter(self, *items, quantity=1):
        for item in items:
            self.touch(*([f"{quantity}×"] if quantity > 1 else []), item)
            self.total = (self.total or 0) + quantity * price(item)

    def order(self, *items, quantity=1):
        self.enter(*items, quantity=quantity)
        self.touch(Button.PAY)
        self.sees("plain", Headline.TO_PAY)

    def key_in(self, amount):
        self.type(amount)
        self.touch("OK")

    def book(self, word=Headline.PAID, **tenders):
        """Wait for the approval. `tenders` must add up to the total."""
        total, self.total = self.total, None
        self.sees("green", word)
        assert sum(tenders.values()) == total
        self.accounts.tenders.update(tenders)
        self.accounts.sales_by_cashier[self.name].append(total)

    def pay_cash(self, note=None, *, typed=""):
        """Take the exact amount, a banknote from the buttons, or a typed amount. Return the change."""
        due = ROUNDING * round(self.total / ROUNDING)
        if typed:
            self.choose(Button.CASH)
            self.choose("Other")
            self.key_in(typed)
        else:
            self.choose(str(note or money(due)))
        self.book(cash=self.total)
        self.accounts.drawer += due
        change = int(100 * Decimal(typed or note or money(due))) - due
        if change:
            self.reads(f"Change EUR {money(change)}")
        return change

    def pay_out_cash(self):
        self.sees("plain", Headline.REFUND)
        self.choose(Button.CASH)
        self.accounts.drawer += self.total
        self.book(Headline.REFUNDED, cash=self.total)

    def pay_by_card(self):
        self.choose(Button.CARD)
        self.sees("amber", Headline.CARD_CHARGED)
        self.choose("Yes")
        self.book(card=self.total)

    def pay_by_wristband(self, wristband):
        self.reader.present(wristband)
        self.book(wristband=self.total)
        self.reader.remove_wristband()

    def enter_voucher(self, number):
        self.touch(Button.MORE, "Voucher")
        self.key_in(number)

    def pay_by_voucher(self, number):
        """Take a voucher, and any rest in cash."""
        total, rest = self.total, self.total - VOUCHER
        self.enter_voucher(number)
        if rest:
            self.total = rest
            self.sees("plain", Headline.STILL_TO_PAY)
            self.choose(money(rest))
            self.total = total
            self.accounts.drawer += rest
        self.book(voucher=VOUCHER, cash=rest)

    def top_up(self, wristband, amount):
        with self.at_most(3):
            self.touch(Button.MORE, Button.TOP_UP, str(amount))
        self.page.until("document.querySelector('.faces').dataset.light !== 'green'")  # The previous guest's result.
        self.reader.present(wristband)
        self.sees("green", Headline.TOPPED_UP)
        self.reader.remove_wristband()
        self.accounts.drawer += 100 * amount
        self.accounts.top_ups += 100 * amount

    def cancel(self):
        total, self.total = self.total, None
        self.choose(Button.CANCEL)
        self.reads(f"Not paid: {money(total)}")
        return total

    def resume(self, total):
        with self.at_most(1):
            self.choose("Resume")
        self.total = total
        self.sees("plain", Headline.TO_PAY)
