"""Turn a manager's requests into records. A request that is already in effect gives nothing new to sign."""

import re
from collections.abc import Sequence
from datetime import date
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import check_device_name, plain_name, same_device_name
from mesh.limits import NAME_BYTES_MAX, NIGHTS_MAX, TRADER_BARS_MAX
from mesh.office.traders.book import Trader, TraderBook, payment_id
from mesh.payments.entries.sale import RATE_MAX
from mesh.payments.entries.trader import ORGANISER, Assignment, Commission, Payment
from mesh.payments.remedies import Refusal, ShowDevices, option
from mesh.payments.views.config.bars import Bars, bar_serial
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.reports.labels import register_labels
from mesh.payments.views.workplaces import bars_with_sales
from mesh.values import replace

ALL_NIGHTS = range(1, NIGHTS_MAX + 1)


class Refused(Refusal):
    """The request is invalid or ambiguous. Nothing was signed."""


def parse_rate(text: str) -> int:
    """Return a percentage in hundredths of a percent."""
    match = re.fullmatch(r"([0-9]{1,3})(?:[.,]([0-9]{1,2}))?\s*%?", text.strip())
    if match is None or (rate := int(match[1] + (match[2] or "").ljust(2, "0"))) > RATE_MAX:
        raise Refused(f"{text!r} is not a percentage from 0 to 100 with at most two decimals, such as 12.5")
    return rate


def check_payment_day(day: date | None, today: date) -> None:
    if day is not None and not date(2000, 1, 1) <= day <= today:
        raise Refused(f"{day} is in the future or too long ago. Record a payment once it has been made")


class Outlet(NamedTuple):
    """A bar or a register, as a trader gets it."""

    name: str
    serial: int


def is_outlet(views: DeviceViews, bars: Bars, register: DeviceCertificate) -> bool:
    """Return True if a register can have a trader of its own, because it is in no bar or has sold in none."""
    return not bars.group_of(register.name) or "" in bars_with_sales(views, register)


def find_outlets(
    views: DeviceViews, bars: Bars, known: Sequence[DeviceCertificate], queries: Sequence[str]
) -> list[Outlet]:
    """Select bars by name, also removed ones, and registers as :func:`find_registers` does."""
    named = {query: bar for query in queries for bar in bars.records if same_device_name(bar.name, plain_name(query))}
    registers = find_registers(known, [query for query in queries if query not in named])
    assignable_names = {register.name for register in registers if is_outlet(views, bars, register)}
    for name in sorted({register.name for register in registers} - assignable_names):
        # Inside a bar, a register's own assignment counts only if it has the bar's name (spec/bars.md, "Traders").
        bar = bars.group_of(name)
        if not same_device_name(bar, name):
            raise Refused(f"{name} is a register of {bar}: assign that bar, or move it. Nothing was changed")
    outlets = [Outlet(bar.name, bar_serial(bar.name)) for bar in dict.fromkeys(named.values())]
    return outlets + [Outlet(label, serial) for serial, label in register_labels(registers).items()]


def find_registers(known: Sequence[DeviceCertificate], queries: Sequence[str]) -> list[DeviceCertificate]:
    """Select registers by fingerprint, or by name. A name includes the devices that had it before a replacement."""
    found: dict[int, DeviceCertificate] = {}
    for query in queries:
        digits, name = query.replace(" ", "").lower(), plain_name(query)
        matches = [
            one for one in known if same_device_name(one.name, name) or one.fingerprint.replace(" ", "") == digits
        ]
        if not matches:
            raise Refused(
                f"no reader or till is named {query!r}; nothing was changed. ",
                ShowDevices().phrase("'{}' lists the devices", "See the list of devices"),
                ". One with a join code must join first",
            )
        found |= {one.serial: one for one in matches}
    if len(found) > TRADER_BARS_MAX:
        raise Refused(
            option("one command", "one form"), f" can assign at most {TRADER_BARS_MAX:,} devices; nothing was changed"
        )
    return list(found.values())


def name_trader(book: TraderBook, name: str) -> Trader:
    """Return the trader of this name, or a new one without commission."""
    if check_device_name(plain_name(name)) is not None:
        raise Refused(f"a trader's name must be one line of 1 to {NAME_BYTES_MAX} bytes; nothing was changed")
    return book.get(name) or Trader(plain_name(name), Commission())


def draft_assignment(
    book: TraderBook, trader: Trader | None, registers: Sequence[Outlet | DeviceCertificate], nights: range | None
) -> Assignment | None:
    """Give registers to a trader, or to the organiser for None. Return None if nothing would change.

    Without `nights`, the assignment is for the whole event, and must not take a bar from another trader by accident.
    """
    new_holder = trader or Trader(ORGANISER, Commission())
    period = nights or ALL_NIGHTS
    holders = [(register, holder) for register in registers for _, holder in book.periods(register.serial, period)]
    for register, holder in holders:
        has_other_trader = holder not in {None, ORGANISER, new_holder.name}
        if nights is None and has_other_trader:
            raise Refused(
                f"{register.name} belongs to {holder}; nothing was changed. If it changes hands, ",
                option("add --from-night", "fill in 'From night'"),
                " with the first night after the change. To correct a mistake for all nights, ",
                option("add --from-night 1", "enter 1 there"),
            )
    is_assigned_already = all(holder == new_holder.name for _, holder in holders)
    has_same_terms = trader is None or trader == book.get(trader.name)
    if is_assigned_already and has_same_terms:
        return None
    return Assignment(
        revision=book.next_revision(),
        trader=new_holder.name,
        commission=new_holder.commission,
        nights=period,
        serials=frozenset(register.serial for register in registers),
    )


def find_equal_payment(book: TraderBook, trader: Trader, amount_minor: int, day: date | None) -> Payment | None:
    """Return the payment that a command would repeat. Without a day, any day matches: it may be repeated tomorrow."""
    for payment in reversed(book.payments(trader)):
        if payment.amount_minor == amount_minor and day in {None, payment.day}:
            return payment
    return None


def draft_payment(book: TraderBook, trader: Trader, amount_minor: int, day: date) -> Payment:
    """Return a payment that differs from all recorded ones, even from cancelled ones."""
    if not amount_minor:
        raise Refused("the amount must be above 0; nothing was changed")
    recorded = book.payments(trader, with_cancelled=True)
    # Equal entries are one payment (spec/statement.md, "Entries"), so a further one needs a number of its own.
    equal = [payment for payment in recorded if payment.day == day and payment.amount_minor == amount_minor]
    repeat = max((payment.repeat + 1 for payment in equal), default=0)
    return Payment(trader.name, day, amount_minor, repeat)


def draft_cancellation(book: TraderBook, wanted_id: str) -> tuple[Payment, bool]:
    """Return the cancellation of the payment with this id, and whether it is new."""
    for trader in book.traders():
        for payment in book.payments(trader, with_cancelled=True):
            if payment_id(payment) == wanted_id.strip().lower():
                return replace(payment, is_cancelled=True), not payment.is_cancelled
    hint = option(". 'tapmesh traders list' shows the ids")
    raise Refused(f"no payment has the id {wanted_id!r}; nothing was changed", hint)
