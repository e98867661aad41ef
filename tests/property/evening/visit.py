"""A cashier who serves one guest, and moves cash, card payments and vouchers only as the screen says."""

import re
from collections import Counter
from unittest.mock import patch

from mesh.payments.views.register.voucher_number import make_voucher_number
from tests.property.evening.tally import AMOUNT, cents, typed
from tests.property.evening.venue import VOUCHER_KEY
from tests.simulators.shell.checkout import TearPoint

STEPS_MAX = 80
POWER_CUT_SHARE = 0.1
DISK_OPERATIONS_MAX = 16
_MANNERS = {"in cash": "cash", "by card": "card", "by voucher": "voucher", "by wristband": "wristband"}
_HAND_BACK = re.compile("Refund |Return the voucher|refund it on the card terminal")
_TO_THE_GUEST = re.compile(
    r"(?i)refund of|receipt of|payout of|void of|still to refund|refunded before|not refunded"
    r"|as it was paid|that paid:|by voucher: return"
)


def stated_payments(text):
    """Return the amounts of "EUR 5.00 in cash, EUR 8.00 by wristband", without a sign."""
    amounts = Counter()
    for amount, manner in re.findall(rf"EUR ({AMOUNT}) ({'|'.join(_MANNERS)})", text):
        amounts[_MANNERS[manner]] += cents(amount)
    return amounts


def direction(screen):
    """Return -1 if the screen's words send money to the guest, or else 1."""
    sign = -1 if _TO_THE_GUEST.search(screen.text) else 1
    assert sign == (1 if screen.fields["operation"] in {"sale", "top-up"} else -1), screen
    return sign


def cash_due(screen):
    """Return the cash that a screen asks for, negative if it is to be handed out."""
    amount = screen.fields.get("cash_minor", screen.fields["amount_minor"])
    assert f"EUR {typed(amount)}" in screen.text, screen
    return direction(screen) * amount


def required_method(screen):
    """Return the method by which the screen says that a refund must go back, or None."""
    named = re.search(r"in (cash), as it was paid|to the (card) that paid|paid by (voucher): return", screen.text)
    return named and named[named.lastindex]


def request_of(screen):
    return screen.fields.get("amount_minor"), required_method(screen)


def power_cut_before_verdict(host):
    """Return a context in which the power fails once a payment is stored, just before the screen would say so."""
    reply, earlier_cuts = host.reply, host.machine.power_cuts

    def cut_power_and_reply(event, text, /, **fields):
        is_first = host.machine.is_on and host.machine.power_cuts == earlier_cuts
        if is_first and event in {"green", "paid"}:
            host.machine.cut_power()
        reply(event, text, **fields)

    return patch.object(host, "reply", cut_power_and_reply)


class Visit:
    """One order, refund, top-up or payout, from its command until the screen says that it is over."""

    def __init__(self, station, choices, seen, wristbands):
        self.moved = Counter()
        """The money that the register received, by method. For wristbands, only what it refunded in the ledger."""
        self.completed = False
        """False if the order was cancelled, declined or lost in a power cut."""
        self.cancelled_in_ledger = False
        self.synced = 0
        """The amount that a payout first restored to the wristband."""
        self.owed_card_refund = False
        """True if the void of a top-up got as far as asking for a refund to the card."""
        self.wristbands_used = []
        self._station, self._host, self._choices, self._seen = station, station.host, choices, seen
        self._wristbands, self._is_wristband_gone = list(wristbands), self._choices.happens("wristband_gone", 0.5)
        self._command, self._prompt = "", None
        self._unconfirmed = Counter()
        """The money that moved for the latest command. It goes back if the register did not accept the command."""
        self._terminal_charged = None
        self._is_over = self._is_cancelling = False

    async def run(self, command):
        if self._choices.happens("loses_verdict", 0.01):
            with power_cut_before_verdict(self._host):
                return await self._serve(command)
        return await self._serve(command)

    async def _serve(self, command):
        self._command = "correction" if "topup" in command.split()[1:] else command.split()[0]
        screens = await self._type(command)
        for _ in range(STEPS_MAX):
            self._confirm(screens)
            for screen in screens:
                self._seen[screen.name] += 1
                if not self._is_over:  # A restart may repeat the last screen, and staff do not act on it twice.
                    self._read(screen)
            if (screens := await self._respond(screens[-1])) is None:
                return self
        raise AssertionError("the order never ends")

    async def _type(self, line, **moved):
        self._unconfirmed = Counter(moved)
        self.moved.update(moved)
        self._risk_power_cut()
        return await self._host.type(line)

    def _risk_power_cut(self):
        if self._choices.happens("power_cut", POWER_CUT_SHARE):
            self._host.machine.cut_power_soon(self._choices.number("disk_operation", 1, DISK_OPERATIONS_MAX))

    # -- Moving money --------------------------------------------------------------------------------------------------

    def _confirm(self, screens):
        """Undo the latest movement if the register refused it or, after a power cut, asks for it again."""
        first, last = screens[0].name, screens[-1]
        if self._unconfirmed and first not in {"paid", "still_to_pay", "credited"}:
            is_lost = last.name == "restart" or (
                last.name == "still_to_pay" and request_of(last) == request_of(self._prompt)
            )
            if first != "restart" or is_lost:
                self.moved.subtract(self._unconfirmed)
        self._unconfirmed = Counter()

    def _read(self, screen):
        match screen.name:
            case "still_to_pay" if direction(screen) > 0:
                stated = stated_payments(screen.text)
                self.moved["voucher"] = stated["voucher"]
                assert self.moved["cash"] == stated["cash"], screen
            case "balance_synced" | "green" | "paid_before_restart" if screen.fields["operation"] == "reissue":
                self.synced, self._is_over = screen.fields["amount_minor"], screen.name != "balance_synced"
            case "paid" | "sold_before_restart":
                self._read_completion(screen)
            case "green" | "paid_before_restart" if not self._is_cancelling:
                self._is_over = self.completed = True
                if (self._command in {"topup", "payout"} and not self._terminal_charged) or (
                    self._command == "correction" and not self.owed_card_refund
                ):
                    self.moved["cash"] += cash_due(screen)
            case "card_refund_due" | "ask_terminal" if self._command == "correction":
                self.owed_card_refund = True
            case "top_up_refunded":
                self._is_over = self.completed = True
            case "cancelled" | "part_credited":
                self.moved.subtract(stated_payments(screen.text.partition("Refund ")[2]))
                if "refund it on the card terminal" in screen.text:
                    self.moved["card"] -= cents(re.search(rf"EUR ({AMOUNT}) cancelled", screen.text)[1])
                if "Return the voucher" in screen.text:
                    self.moved["voucher"] = 0
                self.cancelled_in_ledger, self._is_over = screen.name == "part_credited", True
        if "operation" in screen.fields and screen.name not in {"red", "green", "paid_seen", "paid_before_restart"}:
            self._prompt = screen

    def _read_completion(self, screen):
        self._is_over = self.completed = True
        if "refunded" in screen.text.lower():
            return  # The money went back step by step.
        stated = stated_payments(screen.text)
        if screen.name == "sold_before_restart":  # Staff work out the change themselves.
            assert self.moved["cash"] >= stated["cash"], screen
            self.moved["cash"], self.moved["voucher"] = stated["cash"], stated["voucher"]
            return
        if change := re.search(rf"change EUR ({AMOUNT})", screen.text):
            self._seen["change"] += 1
            self.moved["cash"] -= cents(change[1])
        self.moved["voucher"] = sum(
            paid["amount_minor"] for paid in screen.fields["tenders"] if paid["kind"] == "voucher"
        )

    # -- Responding ----------------------------------------------------------------------------------------------------

    async def _respond(self, screen):
        """Take the next step, and return its screens. Return None if the visit is over."""
        name = screen.name
        hands_back = name == "part_credited" or (name == "cancelled" and _HAND_BACK.search(screen.text))
        if hands_back or name in {"paid_before_restart", "sold_before_restart"}:
            return await self._type("served")
        if self._is_over or self._prompt is None or name in {"restart", "nothing_to_cancel"}:
            return None
        if name == "ask_terminal":
            return await self._use_terminal(screen)
        if name in {"hold_again", "unfinished_at_start"}:
            return await self._present(self._wristbands[0])
        self._is_cancelling &= name != "finish_first"
        if self._is_cancelling:
            is_wanted = name == "not_the_one_that_paid" or (name == "void_armed" and not self._is_wristband_gone)
            return await (self._present(self._next_wristband()) if is_wanted else self._type("cancel"))
        if self._command == "correction" and name in {"card_refund_due", "card_not_charged"}:
            return await (self._type("cancel") if self._choices.happens("cancels", 0.25) else self._pay_by_card())
        if self._command in {"topup", "payout", "refund", "correction"}:
            return await self._use_till(screen)
        return await self._continue_order(screen)

    async def _continue_order(self, screen):
        prompt, is_partial = self._prompt, screen.name == "still_to_pay"
        if is_partial and self._choices.happens("counts_during_order", 0.15):
            (refusal,) = await self._host.type("count 1")
            assert refusal.name == "refused", refusal
            self._seen["count during an order"] += 1
        if is_partial and self._choices.happens("restarts_during_order", 0.08):
            return await self._host.cut_power()
        if prompt.fields["operation"] == "void":
            return await self._refund_wristband(screen)
        if screen.name == "voucher_worth_more":
            return await self._type("voucher")
        if self._choices.happens("cancels", 0.2 if is_partial else 0.03):
            return await self._cancel()
        methods = ["wristband"] * 3 + ["card"] + ["cash"] * 3 * self._station.is_open
        methods += ["voucher"] * 2 * (self._command in {"order", "sale"} and direction(prompt) > 0)
        pay = {"cash": self._pay_in_cash, "card": self._pay_by_card, "voucher": self._pay_by_voucher}
        method = required_method(prompt) or self._choices.pick("method", methods)
        return await pay.get(method, self._pay_by_wristband)()

    async def _cancel(self):
        self._is_cancelling = True
        return await self._type("cancel")

    async def _pay_in_cash(self):
        """Take the exact amount, a banknote or a part; or hand out the amount."""
        cash = due = cash_due(self._prompt)
        if due > 0:
            banknote = (due // 1000 + 1) * 1000
            part = 50 * self._choices.number("coins", 1, 1 + due // 60)
            cash = self._choices.pick("cash", [due, banknote, part])
        return await self._type("cash" if cash == due else f"cash {typed(cash)}", cash=cash)

    async def _pay_by_card(self):
        self._terminal_charged = None
        return await self._type("card")

    async def _use_terminal(self, screen):
        """Key the amount into a standalone terminal, once, and report its result as often as the screen asks."""
        if self._terminal_charged is None:
            self._terminal_charged = not self._choices.happens("card_declined", 0.15)
            self.moved["card"] += self._terminal_charged * direction(screen) * cents(re.search(AMOUNT, screen.text)[0])
        return await self._type("charged" if self._terminal_charged else "not-charged")

    async def _pay_by_voucher(self):
        if direction(self._prompt) < 0:
            return await self._type("voucher", voucher=-self._prompt.fields["amount_minor"])
        value = self._choices.pick("voucher", [300, 500, 1000])
        number = make_voucher_number(VOUCHER_KEY, value, next(self._station.voucher_serials))
        return await self._type(f"voucher {number}")

    async def _pay_by_wristband(self):
        due = self._prompt.fields["amount_minor"]
        is_part = self._prompt.fields["operation"] == "sale" and due > 1 and self._choices.happens("pays_part", 0.5)
        command = f"part {typed(self._choices.number('part', 1, due - 1))}" if is_part else "wristband"
        screens = await self._type(command)
        if [screen.name for screen in screens] not in (["armed"], ["still_to_pay"], ["top_up_paid"]):
            return screens
        return await self._present(self._next_wristband())

    async def _refund_wristband(self, screen):
        """Try the guests' wristbands in turn. If they have left, `cancel` refunds them in the ledger."""
        if self._is_wristband_gone and screen.name == "still_to_pay":
            self._is_wristband_gone = False  # They return if the register insists.
            return await self._type("cancel", wristband=-screen.fields["amount_minor"])
        if screen.name in {"void_armed", "not_the_one_that_paid"}:
            return await self._present(self._next_wristband())
        return await self._pay_by_wristband()

    async def _use_till(self, screen):
        if screen.name == "red" or (screen.name == "top_up_paid" and self._choices.happens("cancels", 0.15)):
            return await self._cancel()
        if screen.name in {"card_not_charged", "top_up_waits"}:
            return await self._pay_by_wristband()
        if screen.name == "armed" and self._command == "topup" and self._choices.happens("by_card", 0.35):
            return await self._pay_by_card()
        is_wrong = screen.name == "not_the_one_that_paid"
        return await self._present(self._next_wristband() if is_wrong else self._wristbands[0])

    def _next_wristband(self):
        self._wristbands.append(self._wristbands.pop(0))
        return self._wristbands[0]

    async def _present(self, wristband):
        if wristband not in self.wristbands_used:
            self.wristbands_used.append(wristband)
        self._risk_power_cut()
        tear_at = self._choices.pick("tear_at", [None, TearPoint.WRITING, TearPoint.WRITING_WITHOUT_POWER], [94, 3, 3])
        return await self._host.present(wristband, tear_at)
