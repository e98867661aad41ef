"""What must hold after every step at a register's page, which is compared with the log and the chips."""

import re
from collections import Counter

from mesh.core.kinds import Kind
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import decode_sale
from mesh.payments.entries.tap_body import decode_abort, decode_tap
from reader.orders.order_id import id_in_nonce
from tests.support.browser.inspected_screen import money
from tests.support.browser.monkey.rig import CUP, PRICES, minor

_AMOUNT = r"−?\d+\.\d\d"
_DISCOUNTS = {"Staff price", "On the house", "Artist", "Spilled"}
_PAYMENT_PROMPTS = ("Cash received", "Amount to charge to the next wristband")


def total(sale):
    return sum(line.gross_minor for line in sale.order.lines)


class Step:
    """An action, the views around it, and the entries that it added to the log."""

    def __init__(self, before, after, entries, button=None, chip_balance=None, is_pause=False):
        self.before, self.after, self.entries = before, after, entries
        self.button, self.chip_balance, self.is_pause = button, chip_balance, is_pause
        self.label = button.label if button else ""
        self.sales, self.taps, self.aborts = (
            [decode(entry.body) for entry in entries if entry.kind == kind]
            for kind, decode in ((Kind.SALE, decode_sale), (Kind.TAP, decode_tap), (Kind.ABORT, decode_abort))
        )
        self.has_news = after.state["number"] != before.state["number"]
        was_open, now_open = before.state["open_order"], after.state["open_order"]
        self.opened = now_open if now_open != was_open else ""
        self.has_ended = bool(was_open) and now_open != was_open


class Checks:
    """Remembers what staff were shown. `reached` counts the situations that the log proves."""

    def __init__(self):
        self.reached = Counter()
        self._sales, self._tap_ids = [], set()
        self._quote = None
        """The amount on the button that is about to start an order."""
        self._quotes = {}
        """By order id."""
        self._tapped = 0
        """What wristbands have paid towards the open order."""
        self._tendered = self._change = 0
        self._last_result = None
        self._has_chosen = False
        """True from a discount, a quantity or Takeaway until the end of that guest's order."""

    def check(self, step):
        self._sales += step.sales
        self._tap_ids |= {tap.tap_id for tap in step.taps}
        self._count(step)
        self._check_way_on(step.after)
        self._check_result_is_shown(step)
        self._check_result_is_true(step)
        self._check_quote(step)
        self._check_open_order(step)
        self._check_change(step)
        self._check_last_result(step)
        self._check_receipts(step)
        self._check_next_guest(step)

    def _count(self, step):
        self.reached.update(f"{tap.operation.name.lower()} tap" for tap in step.taps)
        self.reached["decline"] += step.has_news and step.after.light == "red"
        for sale in step.sales:
            kind = "refund" if sale.about else "sale"
            self.reached[kind] += 1
            self.reached[f"split {kind}"] += len({tender.kind for tender in sale.tenders}) > 1
            self.reached["discount"] += any(line.discount_minor for line in sale.order.lines)

    def _check_way_on(self, view):
        assert view.takes_orders or view.within("actions", "tenders"), "the register is stuck"

    def _check_result_is_shown(self, step):
        after, state = step.after, step.after.state
        if step.chip_balance is not None:
            assert step.has_news, "a tap had no answer"
        if step.has_news and state["light"] != "plain":
            assert (after.light, after.amount) == (state["light"], state["amount"]), "a result is hidden"
        for sale in step.sales:
            assert after.light in {"green", "amber"}, "a sale was logged without its result"
            amounts = [abs(total(sale)), *(tap.amount_minor for tap in step.taps)]
            assert minor(after.amount) in amounts, "the result is neither the sale's total nor its last tap"
            assert money(amounts[0]) in f"{after.amount} {after.text}", "the sale's total is hidden"
        is_part = step.sales or state["open_order"] or after.light == "amber"
        if step.taps and not is_part:
            assert after.light == "green" or after.word == "CANCELLED", "a tap was logged without its result"
            assert minor(after.amount or "0") == step.taps[-1].amount_minor, "the result is not the tap's amount"

    def _check_result_is_true(self, step):
        after = step.after
        if after.light == "green" and (step.has_news or step.before.light != "green"):
            assert step.entries or after.word.startswith("ALREADY"), "a green light has no entry"
        if any(abort.tap_id in self._tap_ids for abort in step.aborts):
            self.reached["refund to account"] += 1
            assert after.light != "green", "green for money that the chip did not get"
            assert "sync" in after.text.lower(), "nothing says that the chip lacks a refund"
        if step.chip_balance is not None:
            shown = re.findall(rf"Your balance: EUR ({_AMOUNT})", after.text) + [after.amount] * (
                after.word == "BALANCE"
            )
            assert {*map(minor, shown)} <= {step.chip_balance}, f"the chip has {money(step.chip_balance)}"

    def _check_quote(self, step):
        """An order costs what the button that started it said."""
        before, button = step.before, step.button
        if button and button.amount and button.label.startswith(("Pay", "Refund")):
            self._quote = abs(minor(button.amount))
        elif step.label == "Resume":
            caption = before.title if button.area == "keys" else before.text.partition("Not paid")[2]
            self._quote = abs(minor(re.search(_AMOUNT, caption)[0]))
        elif step.label == "Void last sale":
            self._quote = abs(total(self._sales[-1 - len(step.sales)]))
        elif button and button.area != "keypad" and step.label not in {"OK", "Approve"}:
            self._quote = None
        if self._quote is not None and (order := step.opened or (step.sales and step.after.state["paid_order"])):
            self._quotes[order] = self._quote
            if step.after.word == "TO PAY":
                assert minor(step.after.amount) == self._quote, "the guest is asked for another amount"
            self._quote = None
        for sale in step.sales:
            quote = self._quotes.get(id_in_nonce(sale.nonce).hex())
            assert quote in {None, abs(total(sale))}, f"the log has {money(abs(total(sale)))}, not the amount quoted"

    def _check_open_order(self, step):
        before, after = step.before, step.after
        paid_ids = [id_in_nonce(sale.nonce).hex() for sale in self._sales]
        assert after.state["open_order"] not in paid_ids, "a paid order is open again"
        self._tapped = sum(tap.amount_minor for tap in step.taps) + (0 if step.opened else self._tapped)
        quote = self._quotes.get(before.state["open_order"])
        if after.word == "STILL TO PAY" and (paid := re.search(r"Paid so far: (.*?[a-z])\.", after.text)):
            by_wristband = re.findall(rf"({_AMOUNT}) by wristband", paid[1])
            assert sum(map(minor, by_wristband)) == self._tapped, "the payments shown are not the taps in the log"
            if quote and step.taps:
                parts = [after.amount, *re.findall(_AMOUNT, paid[1])]
                assert sum(map(minor, parts)) == quote, "the payments and the rest do not add up"
        if quote and step.has_ended and (cancelled := re.search(rf" of EUR ({_AMOUNT}) cancelled\.", after.text)):
            assert minor(cancelled[1]) == quote, "another amount was cancelled than was ordered"

    def _check_change(self, step):
        before, after, button = step.before, step.after, step.button
        if button and button.area in {"tenders", "actions"} and re.fullmatch(r"[\d.]+", button.label):
            self._tendered = minor(button.label)
        elif step.label == "OK" and before.title.startswith("Cash received"):
            self._tendered = minor(before.typed)
        if step.opened or step.taps or step.sales:
            self._change = 0
        for sale in step.sales:
            if total(sale) > 0 and sale.tenders[-1].kind is PaymentMethod.CASH:
                self._change = self._tendered - sale.tenders[-1].amount_minor
        shown = re.findall(rf"[Cc]hange:? (?:EUR )?({_AMOUNT})", after.text) + [after.amount] * (after.word == "CHANGE")
        assert {*map(minor, shown)} <= {self._change}, "the change is wrong, or an earlier guest's"
        assert shown or not (step.sales and self._change), "the change is hidden"

    def _check_last_result(self, step):
        after = step.after
        if step.has_news and (step.entries or after.light in {"green", "red"}) and after.light != "plain":
            self._last_result = after.amount
        for amount in re.findall(rf"Last: [A-Z ]+ EUR ({_AMOUNT})", after.text):
            assert amount == self._last_result or self._last_result is None, "that was not the last result"
        if (
            step.label == "Receipt"
            and after.receipt
            and (last := re.search(rf"Last: .*?({_AMOUNT})", step.before.text))
        ):
            assert last[1] in after.receipt, "the receipt is not the last result's"

    def _check_receipts(self, step):
        after = step.after
        if step.label == "Receipts" and after.title == "Receipts":
            listed = [re.search(_AMOUNT, key.amount)[0] for key in after.within("keys") if key.amount]
            logged = [total(sale) for sale in reversed(self._sales)]
            assert [*map(minor, listed)] == logged[: len(listed)], "the receipts are not the log's sales"
        if (opened := re.match(r"Receipt (\d+), ", after.title)) and after.title != step.before.title:
            (sale,) = (sale for sale in self._sales if sale.number == int(opened[1]))
            left = total(sale) + sum(total(refund) for refund in self._sales if refund.about == sale.nonce)
            for key in after.within("keys"):
                if key.label in {"Refund all", "Refund the rest"}:
                    assert minor(key.amount) == -left, "that is not what is left to refund"

    def _check_next_guest(self, step):
        before, after, button = step.before, step.after, step.button
        assert step.has_news or before.receipt or not after.receipt, "a receipt has come back"
        if step.has_ended:
            assert not after.title.startswith(_PAYMENT_PROMPTS), "a keypad has outlived its order"
        if button and before.side == "keys" and button.label in PRICES and not (before.draft or self._has_chosen):
            price = PRICES[button.label] + CUP * (button.label == "Cider")
            assert minor(after.draft) == price, "a new order has inherited something"
        if button and (
            button.area == "quick" or button.label in {*_DISCOUNTS, "Eat in"} or before.title == "How many?"
        ):
            self._has_chosen = True
        elif not after.draft and (before.draft or step.is_pause or after.commands):
            self._has_chosen = False
        if after.side == "keys" and not (after.draft or self._has_chosen):
            prices = {key.label: minor(key.amount) for key in after.within("keys") if key.label in PRICES}
            assert prices.items() <= PRICES.items(), "a discount has outlived its order"
            assert after.note not in _DISCOUNTS, "a discount is still announced"
            assert not after.lit_choices, "a choice has outlived its order"
