"""A statement as a printable page. It depends only on the statement's data, format and language."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from mesh.messages import _, join, render
from mesh.office.traders.figures import SALES_ITEMS, Item, Line, amount_due, settlement, sort_lines
from mesh.office.traders.statement import WHOLE_EVENT, Contents, Statement
from mesh.payments.entries.payment_methods import PAYMENT_LABELS
from mesh.payments.entries.trader import Amounts
from mesh.payments.views.register.sales import format_plain_amount

type _Money = Callable[[int], str]

_ITEM_TITLES: Final = {
    Item.SALES: _("Sales"),
    Item.REFUNDS: _("Refunds"),
    Item.CREDITS: _("Credits without receipt"),
    Item.UNPOSTED: _("Taps not posted"),
    Item.TIPS: _("Tips"),
    Item.DEPOSITS_CHARGED: _("Deposits charged"),
    Item.DEPOSITS_RETURNED: _("Deposits returned"),
    Item.TOP_UPS: _("Top-ups"),
    Item.PAYOUTS: _("Payouts"),
    Item.ADJUSTED_SALES: _("Sales posted by the organiser"),
    Item.MANAGER_REFUNDS: _("Refunds by a manager"),
    Item.ADJUSTED_TOP_UPS: _("Top-ups posted by the organiser"),
    Item.ADJUSTED_PAYOUTS: _("Payouts posted by the organiser"),
    Item.WITHHELD: _("Withheld: credits at a lost till"),
}
_TERM_TITLES: Final = {
    "sales": _("Sales less refunds"),
    "tips": _("Tips"),
    "deposits_less_returns": _("Deposits less returns"),
    "cash_and_card": _("Cash and card takings, already with the trader"),
    "deposits_charged": _("Deposits charged, passed on to the organiser"),
    "deposits_returned": _("Deposits returned, reimbursed by the organiser"),
    "top_ups": _("Top-ups taken for the organiser"),
    "withheld_credits": _ITEM_TITLES[Item.WITHHELD],
    "payouts": _("Payouts made for the organiser"),
    "commission": _("Commission"),
    "commission_vat": _("VAT on commission"),
    "corrections": _("Corrections, free of commission"),
    "payments": _("Earlier payments"),
}


class Row(NamedTuple):
    cells: Sequence[str]
    is_total: bool = False


@dataclass(frozen=True, slots=True)
class Table:
    title: str
    header: Sequence[str]
    rows: Sequence[Row]
    text_columns: int = 1
    """The number of leading columns that are not amounts."""
    note: str = ""


def format_rate(rate: int) -> str:
    """Format hundredths of a percent.

    >>> format_rate(550), format_rate(1900)
    ('5.5 %', '19 %')
    """
    return f"{rate / 100:g} %"


def period_title(contents: Contents, night: int) -> str:
    if night == WHOLE_EVENT:
        return _("Whole event")
    return _("After the event") if night == contents.corrections_night else _("Night {number}").format(number=night)


def provisional_reasons(contents: Contents) -> list[str]:
    awaited = list(dict.fromkeys(bar.bar for bar in contents.bars if not bar.is_complete))
    reasons = [_("Not yet closed and settled: {bars}.").format(bars=", ".join(awaited))] if awaited else []
    obsolete = _("The correction {id} counts twice, and must be cancelled.")
    reasons += (obsolete.format(id=one) for bar in contents.bars for one in bar.obsolete_corrections)
    return [*reasons, *unposted_notes(contents), *([_("The event has not ended.")] if contents.is_event_open else [])]


def unposted_notes(contents: Contents) -> list[str]:
    unposted = {bar.bar: contents.currency.format(bar.unposted_minor) for bar in contents.bars if bar.unposted_minor}
    message = _("{bar}: wristbands show at least {amount} in taps that are not posted yet.")
    notes: list[str] = [message.format(bar=bar, amount=amount) for bar, amount in unposted.items()]
    withheld = _("{bar}: {amount} is withheld until the organiser records what this lost till took.")
    money = contents.currency.format
    unrecorded = _("{bar}: the organiser has yet to record what this lost till took.")
    for bar in contents.bars:
        if bar.withheld_minor:
            notes.append(withheld.format(bar=bar.bar, amount=money(bar.withheld_minor)))
        elif bar.awaits_takings:
            notes.append(unrecorded.format(bar=bar.bar))
    if contents.has_doubtful_returns:
        notes.append(_("{trader}: the organiser has yet to accept the deposit returns.").format(trader=contents.trader))
    return notes


def bar_notes(contents: Contents) -> Iterator[str]:
    """Yield a sentence for each register whose entries are incomplete, in doubt or not its trader's."""
    for device in contents.lost_devices:
        message = _("{bar} was lost, revoked or copied. Its sales may be incomplete, or include deposits.")
        yield message.format(bar=device)
    money = contents.currency.format
    for bar in contents.bars:
        subject = join(", ", (bar.bar, period_title(contents, bar.night)))
        if bar.close is not None and bar.close.missing:
            message = _("{bar}: entries that its close names and that have not arrived: {count}.")
            yield message.format(bar=subject, count=bar.close.missing)
        if (lost := bar.lost_credits) is not None and lost.taken_minor is not None:
            message = _("{bar}: the organiser recorded {taken} as taken for credits of {amount}.")
            yield message.format(bar=subject, taken=money(lost.taken_minor), amount=money(lost.total_minor))
        posted = [adjustment for adjustment in bar.adjustments if not adjustment.refunded]
        if bar.is_given_up and posted:
            message = _(
                "{bar}: the device was written off or revoked. "
                "{amount} in sales was posted for it; others may be missing."
            )
            posted_minor = sum(adjustment.sales_minor for adjustment in posted)
            yield message.format(bar=subject, amount=money(posted_minor))
        elif bar.is_given_up:
            message = _("{bar}: the device was written off or revoked. Any sales that it never synced are missing.")
            yield message.format(bar=subject)
        if bar.inherited_refunds_minor:
            message = _("{bar}: {amount} of the refunds are for sales from before the bar changed hands.")
            yield message.format(bar=subject, amount=money(bar.inherited_refunds_minor))
        if bar.cut_off_entries:
            message = _("{bar}: entries that are left out because the device was revoked: {count}.")
            yield message.format(bar=subject, count=bar.cut_off_entries)
        if bar.untrusted_minor:
            message = _("{bar}: {amount} of the amount due, before commission, is from a revoked or copied device.")
            yield message.format(bar=subject, amount=money(bar.untrusted_minor))


def settlement_table(statement: Statement) -> Table:
    """Return the calculation of the amount due, beside that of the statement which this one replaces."""
    contents, previous = statement.contents, statement.previous
    money = partial(format_plain_amount, currency=contents.currency)
    header = ["", contents.currency.code]
    columns = [_settlement_column(contents.amounts, contents.withheld_minor)]
    if previous is not None:
        earlier = _settlement_column(previous.amounts)
        columns = [earlier, {key: columns[0][key] - earlier[key] for key in earlier}, columns[0]]
        header = ["", _("Statement {number}").format(number=previous.number), _("Difference"), _("This statement")]
    totals = {"owed": _("Collected by the organiser (wristbands and vouchers)"), "amount_due": _("Amount due")}
    titles = {**_TERM_TITLES, **totals}
    rows = [
        Row([titles[key], *(money(column[key]) for column in columns)], key in totals)
        for key in columns[0]
        if key in {"sales", *totals} or any(column[key] for column in columns)
    ]
    return Table(_("Amount due"), header, rows, note=_commission_note(contents))


def _settlement_column(amounts: Amounts, withheld_minor: int = 0) -> dict[str, int]:
    column = {}
    for key, amount_minor in settlement(amounts, withheld_minor).items():
        column[key] = amount_minor
        if key == "cash_and_card":
            column["owed"] = amounts.owed
    return column | {"amount_due": amount_due(amounts)}


def _commission_note(contents: Contents) -> str:
    commission = contents.commission
    if commission.is_on_net:
        message = _(
            "Commission is {rate} of each night's sales without VAT, plus {vat} VAT. Deposits and tips are exempt."
        )
    else:
        message = _(
            "Commission is {rate} of each night's sales with VAT, plus {vat} VAT. Deposits and tips are exempt."
        )
    return (
        message.format(rate=format_rate(commission.rate), vat=format_rate(commission.vat_rate))
        if commission.rate
        else ""
    )


def _lines_table(title: str, lines: Sequence[Line], money: _Money, *, with_total: bool) -> Table:
    """Return a row for each item and VAT rate, with a column for each payment method in use."""
    methods = [method for method in PAYMENT_LABELS if any(line.method is method for line in lines)]
    groups = defaultdict[tuple[Item, int | None], list[Line]](list)
    for line in sort_lines(lines):
        groups[line.item, line.rate].append(line)

    def amounts(group: Sequence[Line]) -> list[str]:
        gross, vat = sum(line.gross_minor for line in group), sum(line.vat_minor for line in group)
        by_method = (sum(line.gross_minor for line in group if line.method is method) for method in methods)
        return [money(amount) for amount in (*by_method, gross, gross - vat, vat)]

    def rate_cell(item: Item, rate: int | None) -> str:
        if rate is not None:
            return format_rate(rate)
        return _("No VAT rate") if item in SALES_ITEMS else ""

    rows = [Row([_ITEM_TITLES[item], rate_cell(item, rate), *amounts(group)]) for (item, rate), group in groups.items()]
    if rows and with_total:
        rows.append(Row([_TERM_TITLES["sales"], "", *amounts(lines)], is_total=True))
    header = ["", _("VAT rate"), *(PAYMENT_LABELS[method] for method in methods), _("Gross"), _("Net"), _("VAT")]
    return Table(title, header, rows)


def adjustments_table(contents: Contents) -> Table:
    """Return the sums of the adjustments, by night, bar, item and note."""
    sums = Counter[tuple[int, str, str, str]]()
    for bar in contents.bars:
        for one in bar.adjustments:
            for line in one.takings():
                sums[bar.night, bar.bar, _ITEM_TITLES[line.item], one.note] += line.gross_minor
    note = ""
    if any(not adjustment.refunded for bar in contents.bars for adjustment in bar.adjustments):
        note = _("These takings have no receipts, and so no VAT rate. Top-ups and payouts count as cash.")
    for one in contents.corrections:
        sums[one.night, "", _TERM_TITLES["corrections"], one.note] += one.trader_minor
    rows = [
        Row([period_title(contents, night), *cells, format_plain_amount(amount_minor, contents.currency)])
        for (night, *cells), amount_minor in sums.items()
    ]
    header = [_("Period"), _("Bar"), "", _("Reason"), contents.currency.code]
    return Table(_("Adjustments by the organiser"), header, rows, text_columns=4, note=note)


def _tables(statement: Statement) -> Iterator[Table]:
    contents = statement.contents
    money = partial(format_plain_amount, currency=contents.currency)
    lines = [line for bar in contents.bars for line in bar.takings.lines]
    yield settlement_table(statement)
    sales, others = ([line for line in lines if (line.item in SALES_ITEMS) is wanted] for wanted in (True, False))
    yield _lines_table(_("Sales by VAT rate and payment method"), sales, money, with_total=True)
    yield _lines_table(_("Tips, deposits and top-ups"), others, money, with_total=False)
    yield adjustments_table(contents)
    payments = [Row([one.day, money(one.amount_minor), money(one.applied_minor)]) for one in contents.payments]
    yield Table(_("Earlier payments"), [_("Date"), _("Paid to the trader"), _("For this period")], payments)
    bars = [
        Row(
            [
                *(bar.bar, period_title(contents, bar.night), bar.day, _("No") if bar.close is None else _("Yes")),
                money(sum(line.gross_minor for line in bar.figures.lines if line.item in SALES_ITEMS)),
                money(bar.figures.owed_minor),
            ]
        )
        for bar in contents.bars
    ]
    header = [
        _("Bar"),
        _("Period"),
        _("Date"),
        _("Closed by the bar"),
        _TERM_TITLES["sales"],
        _("Wristbands and vouchers"),
    ]
    yield Table(_("Bars"), header, bars, text_columns=4)


def render_html(statement: Statement, catalogue: Mapping[str, str], language: str = "") -> bytes:
    from mesh.web.templates import render_template  # noqa: PLC0415 - Jinja2 is slow to import

    contents, previous, due = statement.contents, statement.previous, amount_due(statement.contents.amounts)
    organiser = [contents.seller_name or "", contents.seller_address or ""]
    organiser.append(_("VAT number {number}").format(number=contents.vat_number) if contents.vat_number else "")
    facts = {
        _("Trader"): contents.trader,
        _("Event"): contents.event,
        _("Organiser"): join(", ", organiser),
        _("Period"): period_title(contents, contents.night),
        _("Date"): statement.day,
    }
    replaces = ""
    if previous is not None:
        replaces = _("This statement replaces statement {number} of {day}.").format(
            number=previous.number, day=previous.day
        )
    title = _("Corrected statement {number}") if statement.is_correction else _("Statement {number}")
    page = render_template(
        __package__,
        "statement.html",
        t=partial(render, catalogue=catalogue),
        language=language,
        title=title.format(number=statement.number),
        trader=contents.trader,
        status=_("Provisional") if contents.is_provisional else _("Final"),
        reasons=provisional_reasons(contents),
        replaces=replaces,
        facts=[(label, value) for label, value in facts.items() if value],
        due_label=_("The trader owes the organiser") if due < 0 else _("The organiser owes the trader"),
        due=contents.currency.format(abs(due)),
        tables=[table for table in _tables(statement) if table.rows],
        notes=list(bar_notes(contents)),
        footer=[
            _("This statement is not an invoice. All amounts are in {currency}.").format(
                currency=contents.currency.code
            ),
            _(
                "Signed by {signer}. To recompute it, run 'tapmesh traders verify' with its evidence file and the "
                "venue's certificate. The assignment of bars, the commission and the payments are as the signer states."
            ).format(signer=statement.signer),
        ],
    )
    return page.encode()
