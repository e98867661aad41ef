"""The changes to the traders' book that the commands and the office's pages share. Each raises `LocalError`."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import date
from pathlib import Path
from typing import Any, Final

import trio

from mesh.limits import TOTAL_MINOR_MAX
from mesh.office.manager import append_edit
from mesh.office.seller import ONE_COMPANY, changed_details, vat_number_warning
from mesh.office.traders import drafts, text
from mesh.office.traders.accounts import Accounts
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import Trader, payment_id
from mesh.office.traders.lost_tills import LostTill, countable_tills, divide_count, find_lost_tills, group_by_drawer
from mesh.office.traders.office import Issue, Presentation, TraderOffice, local_day, today
from mesh.office.traders.review import describe_debt_change, review_assignment
from mesh.payments.entries.takings import CashAndCard, TillNight
from mesh.payments.entries.trader import Assignment
from mesh.payments.entries.unattributed import Unattributed
from mesh.payments.formats.numbers import parse_typed_amount
from mesh.payments.remedies import AssignBars, Caution, advise, option
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.config.bars import Bars, bar_serial
from mesh.payments.views.config.seller import trader_lines
from mesh.payments.views.night.scope import NightChoice
from mesh.progress import track
from mesh.shell.system.clock import unix_ms
from mesh.values import replace

_PAYMENT_MINOR_MAX: Final = 10**12

type Review = Callable[[list[str]], None]
"""Gets what would happen before anything is signed, and may raise to prevent it."""


async def assign(  # noqa: PLR0913 - one keyword for each term
    office: TraderOffice,
    name: str,
    bars: Sequence[str],
    nights: range | None,
    *,
    rate: int | None,
    vat_rate: int | None,
    is_on_net: bool | None,
    address_and_vat_number: tuple[str | None, str | None] = (None, None),
    review: Review = lambda _: None,
) -> list[str]:
    """Assign bars to a trader, and describe the result. The terms and details that are None stay as they are."""
    if bars and office.config.fiscal is not None:
        raise drafts.Refused(f"{ONE_COMPANY}, so a trader needs an event of its own. Nothing was changed")
    stated: dict[str, Any] = {"rate": rate, "vat_rate": vat_rate, "is_on_net": is_on_net}
    trader = drafts.name_trader(office.book, name) if bars else office.book.find(name)
    commission = replace(trader.commission, **{key: value for key, value in stated.items() if value is not None})
    if nights not in {None, drafts.ALL_NIGHTS} and commission != trader.commission and office.book.get(name):
        raise drafts.Refused(
            f"a commission applies to all of a trader's nights, and that of {trader.name} is "
            f"{text.commission_text(trader.commission)}; nothing was changed. To change it for the whole event, leave "
            "out the night. For other terms from this night on, assign the bars to a new trader name"
        )
    registers = drafts.find_outlets(office.sales.views, office.book.bars, office.registers, bars)
    assignment = drafts.draft_assignment(office.book, replace(trader, commission=commission), registers, nights)
    before = office.book.bars.details(trader.name)
    details = changed_details(before, *address_and_vat_number, office.config)
    labels, period = ", ".join(one.name for one in registers), text.nights_text(nights or drafts.ALL_NIGHTS)
    terms = f"Commission for {trader.name}, whole event: {text.commission_text(commission)}."
    request = f"{trader.name} gets {labels}, {period}. {terms}" if labels else terms
    effects = _review_assignment(office, assignment, request, review)
    if details != before:
        await append_edit(office.manager, ConfigEdit(bars=Bars(traders=(details,))))
        office.has_signed = True
    await office.sign(filter(None, [assignment]))
    lines = []
    if labels:
        lines.append(f"Assigned to {trader.name}, {period}: {labels}.")
    if office.book.get(name) is None:
        lines.append(f"Added the trader {trader.name}.")
    lines += [terms, *effects]
    lines.append(f"Once its registers have synced, their receipts say: {', '.join(trader_lines(details))}.")
    lines += filter(None, [vat_number_warning(details.vat_number)])
    if assignment is not None and _has_predecessor(office, trader, assignment):
        lines.append(
            "Note: Z reports and the evidence file show a register's grand total, which includes its earlier nights. "
            "To keep that private, give this trader a device that is enrolled under a new name."
        )
    lines += _describe_own_sales(office, registers)
    if assignment is None and details == before:
        lines.append("This was already recorded. Nothing was changed.")
    return lines


def _review_assignment(office: TraderOffice, assignment: Assignment | None, request: str, review: Review) -> list[str]:
    """Return the effect on earlier sales. Without any, there is nothing to review."""
    effects = [] if assignment is None else list(review_assignment(office, assignment))
    if effects:
        review([request, *effects])
    return effects


def _describe_own_sales(office: TraderOffice, outlets: Sequence[drafts.Outlet]) -> Iterator[str]:
    serials, bars = {one.serial for one in outlets}, office.book.bars
    for one in office.registers:
        bar = bars.group_of(one.name)
        if (
            bar
            and len(serials & {one.serial, bar_serial(bar)}) == 1
            and drafts.is_outlet(office.sales.views, bars, one)
        ):
            yield f"Note: what {one.name} sold before it joined {bar} is assigned separately, under its own name."


def _has_predecessor(office: TraderOffice, trader: Trader, assignment: Assignment) -> bool:
    """Return True if another trader had one of the registers in an earlier night."""
    earlier = range(1, assignment.nights.start)
    holders = (holder for serial in assignment.serials for _, holder in office.book.periods(serial, earlier))
    return bool(earlier) and any(holder and holder != trader.name for holder in holders)


async def unassign(
    office: TraderOffice, bars: Sequence[str], nights: range | None, review: Review = lambda _: None
) -> list[str]:
    """Make bars the organiser's own, and describe the result."""
    registers = drafts.find_outlets(office.sales.views, office.book.bars, office.registers, bars)
    assignment = drafts.draft_assignment(office.book, None, registers, nights)
    labels = ", ".join(one.name for one in registers)
    summary = f"The organiser's own, {text.nights_text(nights or drafts.ALL_NIGHTS)}: {labels}."
    effects = _review_assignment(office, assignment, summary, review)
    await office.sign(filter(None, [assignment]))
    return [summary, *effects]


async def pay(
    office: TraderOffice,
    name: str,
    amount: str,
    day: date | None,
    *,
    received: bool | None,
    again: bool,
    review: Review = lambda _: None,
) -> list[str]:
    """Record a payment, and describe the result. If `received` is None, it is from whoever owes the other.

    Without `again`, one that equals an earlier one is not recorded.
    """
    drafts.check_payment_day(day, today())
    trader, currency = office.book.find(name), office.config.currency
    paid_minor = parse_typed_amount(currency, amount, maximum_minor=_PAYMENT_MINOR_MAX)
    due_minor = office.due_minor(trader)
    is_received = due_minor < 0 if received is None else received
    amount_minor = -paid_minor if is_received else paid_minor
    equal = drafts.find_equal_payment(office.book, trader, amount_minor, day)
    if received is None:  # The first payment may have settled or reversed the debt that gave it its direction.
        equal = equal or drafts.find_equal_payment(office.book, trader, -amount_minor, day)
    if equal and not again:
        further = option("For a further payment, add --again.", "Nothing was changed.")
        return [advise(f"Already recorded: {text.payment_text(equal, currency)}. ", further)]
    if received is None and not due_minor:
        raise drafts.Refused(f"nothing is owed to or by {trader.name}, so choose who paid. Nothing was recorded")
    payment = drafts.draft_payment(office.book, trader, amount_minor, day or today())
    effects = [
        describe_debt_change(trader.name, due_minor, due_minor - amount_minor, currency),
        *text.payment_warnings(office.book, payment, currency, due_minor),
    ]
    parties = f"{trader.name} paid the organiser" if is_received else f"The organiser paid {trader.name}"
    review([f"{parties} {currency.format(paid_minor)} on {payment.day}.", *effects])
    await office.sign([payment])
    undo = option(f"run: tapmesh traders cancel-payment {payment_id(payment)}", "cancel the payment below.")
    return [f"Recorded {text.payment_text(payment, currency)}.", *effects, advise("To undo this, ", undo)]


async def cancel_payment(
    office: TraderOffice, identifier: str, review: Callable[[str], None] = lambda _: None
) -> list[str]:
    """Cancel a payment, and describe the result. `review` gets the payment's description."""
    cancellation, is_new = drafts.draft_cancellation(office.book, identifier)
    review(described := text.payment_text(cancellation, office.config.currency))
    await office.sign([cancellation] if is_new else [])
    return [f"{'Cancelled' if is_new else 'Already cancelled:'} {described}."]


async def record_count(
    office: TraderOffice,
    name: str,
    night: int | None,
    *,
    cash: str,
    cash_float: str,
    card: str,
    review: Review = lambda _: None,
) -> list[str]:
    """Record what a trader's lost till took, from its counted cash, its float and its card payments."""
    currency = office.config.currency
    cash_minor, float_minor, card_minor = (
        parse_typed_amount(currency, amount, maximum_minor=TOTAL_MINOR_MAX) for amount in (cash, cash_float, card)
    )
    drawers = group_by_drawer(countable_tills(office.sales, office.book))
    nights = _select_lost_till(office, name, night, drawers)
    (account,) = Accounts(BarNightReader(office.sales, local_day), office.book, {nights[0].trader}).traders
    received_minor = cash_minor - float_minor + card_minor
    on_statement_minor, taken_minor = divide_count(nights, account.bars, received_minor)
    money = currency.format
    lines = [
        f"Cash: {money(cash_minor)}, less the float of {money(float_minor)}. Card payments: {money(card_minor)}.",
        f"So from night {nights[0].count_from} on, the till received {money(received_minor)}.",
        f"Its other top-ups, cash and card sales, and payouts come to {money(on_statement_minor)}.",
    ]
    difference_minor = received_minor - on_statement_minor - sum(taken_minor)
    if difference_minor > 0:
        surplus = money(difference_minor)
        lines.append(f"{surplus} is more than wristbands show. It may be from unsynced sales, so the trader keeps it.")
        lines.append("It may also be from top-ups, so it is owed to unknown guests until balances expire.")
    elif difference_minor < 0:
        lines.append(Caution(f"Warning: the till is {money(-difference_minor)} short of that. Check the amounts."))
    count = office.sales.views.unattributed.draft(
        TillNight(nights[0].device.serial, nights[0].count_from), received_minor, unix_ms()
    )
    return await _sign_takings(office, dict(zip(nights, taken_minor, strict=True)), lines, review, count)


async def record_taken(
    office: TraderOffice,
    name: str,
    amount: str,
    night: int | None,
    review: Review = lambda _: None,
) -> list[str]:
    """Record an agreed amount for one night's unsynced credits of a trader's lost till, in place of a count."""
    tills = find_lost_tills(office.sales, office.book).values()
    (till,) = _select_lost_till(office, name, night, [[till] for till in tills])
    taken_minor = parse_typed_amount(office.config.currency, amount, maximum_minor=TOTAL_MINOR_MAX)
    return await _sign_takings(office, {till: taken_minor}, [], review)


def _select_lost_till(
    office: TraderOffice, name: str, night: int | None, choices: Sequence[Sequence[LostTill]]
) -> Sequence[LostTill]:
    """Return the one choice that has this till and night."""
    office.require_adjustments()
    serials = {register.serial for register in drafts.find_registers(office.registers, [name])}
    matches = [
        tills
        for tills in choices
        if any(till.device.serial in serials and night in {None, till.night} for till in tills)
    ]
    if not matches:
        raise drafts.Refused(f"{name} has no reconstructed credits for a trader in this period. Nothing was changed")
    if len(matches) > 1:
        listed = ", ".join(f"'{till.device.fingerprint}' --night {till.night}" for till, *_ in matches)
        raise drafts.Refused(f"{name} is ambiguous, so nothing was changed. Give one of: {listed}")
    return matches[0]


async def _sign_takings(
    office: TraderOffice,
    taken: Mapping[LostTill, int],
    preamble: Sequence[str],
    review: Review,
    count: Unattributed | None = None,
) -> list[str]:
    """Sign what one till took in each of these nights. `review` gets the effect first."""
    money, trader = office.config.currency.format, next(iter(taken)).trader
    taken_minor = sum(taken.values())
    credit_minor = sum(till.credits.total_minor for till in taken)
    shortfall_minor = sum(till.credits.reconstructed_minor for till in taken) - taken_minor
    lines = [*preamble, f"{trader} is charged {money(taken_minor)} for credits of {money(credit_minor)}."]
    if shortfall_minor > 0:
        lines.append(f"The organiser bears the other {money(shortfall_minor)}.")
        lines.append("Resolve the open items again before you pay the guests: that may take some of it back.")
    if shortfall_minor < 0 and any(till.credits.rejected_minor for till in taken):
        lines.append("So guests paid for rejected top-ups. If this covers them all, resolve the open items again.")
        lines.append("A payout run lists the claims that remain, and how to accept them.")
    if taken_minor > credit_minor:
        lines.append("That is more than wristbands show. Check that it leaves out sales, the float and synced top-ups.")
    review(lines)
    records = (
        office.sales.views.takings.draft(
            TillNight(till.device.serial, till.night),
            CashAndCard(amount_minor),
            CashAndCard(till.credits.total_minor),
            unix_ms(),
        )
        for till, amount_minor in taken.items()
    )
    await office.sign(filter(None, [*records, count]))
    return [*lines, "Issue a new statement. To correct the amount, record it again."]


async def issue_statements(
    office: TraderOffice,
    names: Sequence[str],
    night: NightChoice | None,
    directory: Path,
    presentation: Presentation,
) -> list[Issue]:
    """Issue statements to these traders, or to all, and write their files."""
    selected = [office.book.find(name) for name in names]
    try:
        await trio.Path(directory).mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise drafts.Refused(f"{directory} cannot be created: {error.strerror}. Nothing was changed") from error
    if not (issues := await office.issue(selected, night)):
        raise drafts.Refused("no trader has a bar in this period. Assign bars", AssignBars().phrase(" with '{}'", ""))
    for issue in track(issues, "Writing statements"):
        office.write(issue, directory, presentation)
    return issues
