"""The text and JSON output of `tapmesh traders`."""

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from mesh.core.text import format_count
from mesh.errors import LocalError
from mesh.office.traders.accounts import Accounts, TraderAccount
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import Trader, TraderBook, payment_id
from mesh.office.traders.documents import (
    adjustments_table,
    bar_notes,
    format_rate,
    period_title,
    provisional_reasons,
    settlement_table,
    unposted_notes,
)
from mesh.office.traders.drafts import ALL_NIGHTS
from mesh.office.traders.evidence import VerifiedStatement
from mesh.office.traders.figures import Item, amount_due, settlement, sum_amounts
from mesh.office.traders.office import Issue, local_day
from mesh.office.traders.statement import WHOLE_EVENT, Contents, Statement
from mesh.payments.entries.trader import Amounts, Assignment, Commission, Payment
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.remedies import Caution, RecordTaken, SettleDoubts, advise
from mesh.payments.views.night.adjustments import adjusts_credits
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.reports.labels import CREDITS_TITLE
from mesh.payments.views.workplaces import bars_with_sales
from mesh.shell.system.output import Json

DEPOSITS_NOTE: Final = "The organiser pays for every return. To check an excess, count that trader's cups."


def nights_text(nights: range) -> str:
    if nights == ALL_NIGHTS:
        return "all nights"
    if nights.stop == ALL_NIGHTS.stop:
        return f"from night {nights.start}"
    return f"night {nights.start}" if len(nights) == 1 else f"nights {nights.start} to {nights[-1]}"


def commission_text(commission: Commission) -> str:
    if not commission.rate:
        return "none"
    base = "without" if commission.is_on_net else "with"
    return f"{format_rate(commission.rate)} of sales {base} VAT, plus {format_rate(commission.vat_rate)} VAT"


def payment_text(payment: Payment, currency: Currency) -> str:
    amount, direction = currency.format(abs(payment.amount_minor)), "to" if payment.amount_minor > 0 else "from"
    return f"payment {payment_id(payment)} of {amount} {direction} {payment.trader} on {payment.day}"


def payment_warnings(book: TraderBook, payment: Payment, currency: Currency, due_minor: int) -> list[str]:
    """Compare a new payment with the latest statements, and failing that with the sales. `book` does not have it."""

    def settles(debt_minor: int) -> bool:
        return min(0, debt_minor) <= payment.amount_minor <= max(0, debt_minor)

    trader = book.find(payment.trader)
    if issued := book.statements(trader):
        latest = {one.night: one for one in issued}
        nights = [one for night, one in latest.items() if night != WHOLE_EVENT]
        paid = sum(one.amount_minor for one in book.payments(trader))
        periods = [issued[-1]] if issued[-1].night == WHOLE_EVENT else nights
        if settles(sum(amount_due(one.amounts) + one.amounts.paid for one in periods) - paid):
            return []
        if settles(due_minor):
            return ["This amount was due, but the statements so far do not show it. Issue a new statement."]
    elif settles(due_minor) or not due_minor:  # With nothing owed, it can only be meant as an advance.
        return []
    amount = currency.format(abs(due_minor))
    owed = f"{trader.name} owed the organiser {amount}" if due_minor < 0 else f"{amount} was due to {trader.name}"
    return [Caution(f"Warning: by the sales that have synced, {owed}. Check the amount, and who paid whom.")]


def amount_fields(amounts: Amounts) -> dict[str, Json]:
    return {**amounts.json_fields(), "due_minor": amount_due(amounts)}


def due_columns(amounts: Amounts) -> tuple[int, ...]:
    """Return what is owed to the bars, the other items, the commission with VAT, the payments and the amount due."""
    terms = settlement(amounts)
    other = sum(terms[key] for key in ("deposits_charged", "deposits_returned", "top_ups", "payouts", "corrections"))
    commission = -(terms["commission"] + terms["commission_vat"])
    return amounts.owed, other, commission, -terms["payments"], amount_due(amounts)


def deposit_table(statements: Sequence[Contents]) -> list[tuple[str, ...]]:
    """Return a header and each trader's deposits, the largest excess of returns first. Empty if there are none.

    A return without a cup looks like any other, and stays within the caps. It shows only in this comparison.
    """
    rows = []
    for contents in statements:
        amounts = contents.amounts
        charged_minor, returned_minor = amounts.deposits_charged, amounts.deposits_returned
        if charged_minor or returned_minor:
            excess_minor = max(0, returned_minor - charged_minor)
            money = partial(format_plain_amount, currency=contents.currency)
            row = contents.trader, money(charged_minor), money(returned_minor), money(excess_minor)
            rows.append((-excess_minor, row))
    return [("Trader", "Charged", "Returned", "Excess returns"), *(row for _, row in sorted(rows))] if rows else []


def _deposit_lines(statements: Sequence[Contents]) -> list[str]:
    table = deposit_table(statements)
    return format_section("Cup deposits", [*format_table(table, "<>"), f"Note: {DEPOSITS_NOTE}"] if table else [])


def _status_fields(contents: Contents) -> dict[str, Json]:
    return {
        "provisional": contents.is_provisional,
        "withheld_minor": contents.withheld_minor,
        "lost_devices": list(contents.lost_devices),
    }


class Overview:
    """What is due to each trader for the whole event, and how that follows from what the ledger owes the bars."""

    def __init__(self, sales: Holdings, book: TraderBook) -> None:
        if (config := sales.views.venue.document()) is None:
            raise LocalError("the currency is unknown because no venue configuration has arrived: sync first")
        reader = BarNightReader(sales, local_day)
        self._reader, self._book, self._config = reader, book, config
        self._money = partial(format_plain_amount, currency=config.currency)
        self._accounts = accounts = Accounts(reader, book)
        self._rows: list[tuple[TraderAccount, Contents]] = [
            (account, accounts.contents(account, config))
            for account in accounts.traders
            if self._bars(account.trader) or account.payments or account.corrections or book.statements(account.trader)
        ]
        self._own_minor = sum(bar.figures.owed_minor for bar in accounts.own_bars)
        self._returns_minor = 0
        if rules_of(config.rules).returns_deposits:  # Recovered returns name no register.
            unnamed = (one.body for one in reader.adjustments if one.body.serial is None)
            self._returns_minor = sum(max(0, -one.sales_minor) for one in unnamed if one.posts_taps)
        bars = (*accounts.own_bars, *(bar for account, _ in self._rows for bar in account.bars))
        self._excluded_minor = sum(bar.excluded_owed_minor for bar in bars)
        credited = (line for bar in bars for line in bar.figures.lines if line.item is Item.CREDITS)
        adjusted = (one.body for one in reader.adjustments if adjusts_credits(reader.holdings.views, one.body))
        self._credits_minor = -sum(line.gross_minor for line in credited) - sum(body.sales_minor for body in adjusted)
        self.contents = [contents for _, contents in self._rows]
        self.total = sum_amounts(contents.amounts for contents in self.contents)

    def _bars(self, trader: Trader) -> list[tuple[str, int, range]]:
        views, bars = self._reader.holdings.views, self._book.bars
        return [
            (self._reader.label(register, bar), register.serial, nights)
            for register in self._reader.registers
            for bar in sorted({bars.group_of(register.name), *bars_with_sales(views, register)})
            for nights, holder in self._book.periods(register.serial, ALL_NIGHTS, bar)
            if holder == trader.name
        ]

    def fields(self) -> dict[str, Json]:
        return {
            "currency": self._config.currency.code,
            "exponent": self._config.currency.exponent,
            "traders": [self._trader_fields(*row) for row in self._rows],
            "total": amount_fields(self.total),
            "own_bars_owed_minor": self._own_minor,
            "excluded_owed_minor": self._excluded_minor,
            "owed_to_bars_minor": self.total.owed + self._own_minor + self._excluded_minor,
            "recovered_returns_minor": self._returns_minor,
            "warnings": list(self._warnings()),
        }

    def _trader_fields(self, account: TraderAccount, contents: Contents) -> Json:
        trader = account.trader
        return {
            "name": trader.name,
            **amount_fields(contents.amounts),
            **_status_fields(contents),
            "bars": [
                {"device": label, "serial": str(serial), "first_night": nights[0], "last_night": nights[-1]}
                for label, serial, nights in self._bars(trader)
            ],
            "payments": [
                {"id": payment_id(one), "day": one.day.isoformat(), "amount_minor": one.amount_minor}
                for one in account.payments
            ],
            "statements": [
                {"number": one.number, "night": one.night or None, "replaces": one.previous or None}
                | {"day": one.day.isoformat(), "due_minor": amount_due(one.amounts)}
                for one in self._book.statements(trader)
            ],
        }

    def owed_rows(self) -> list[tuple[str, str]]:
        """Return a label and an amount for each part of what is owed to bars, their total, and the credits."""
        owed = {
            "Traders' bars": self.total.owed,
            "The organiser's own bars": self._own_minor,
            **({"Refunds after a cutoff, left out": self._excluded_minor} if self._excluded_minor else {}),
            **({"Recovered deposit returns": -self._returns_minor} if self._returns_minor else {}),
        }
        owed["Total"] = sum(owed.values())
        if self._credits_minor:
            owed[f"{CREDITS_TITLE}, already deducted"] = self._credits_minor
        return [(label, self._money(amount_minor)) for label, amount_minor in owed.items()]

    def lines(self) -> Iterator[str]:
        if not self._rows:
            return iter(["No trader has a bar. Assign bars with 'tapmesh traders assign'.", *self._warnings()])
        return join_sections(
            [f"Traders at {self._config.name}, whole event, amounts in {self._config.currency.code}"],
            format_section("Due to each trader", self._due_lines()),
            _deposit_lines(self.contents),
            format_section("Owed to bars, as in 'tapmesh settlement show'", format_table(self.owed_rows(), "<>")),
            *(format_section(account.trader.name, self._trader_lines(account)) for account, _ in self._rows),
            self._warnings(),
        )

    def _due_lines(self) -> Iterator[str]:
        extra = ["corrections"] if any(contents.corrections for _, contents in self._rows) else []

        def cells(amounts: Amounts) -> Iterator[str]:
            terms = settlement(amounts)
            pairs = ("deposits_charged", "deposits_returned"), ("top_ups", "payouts"), ("commission", "commission_vat")
            sums = [terms[first] + terms[second] for first, second in pairs] + [terms[key] for key in extra]
            return map(self._money, (amounts.owed, *sums, terms["payments"], amount_due(amounts)))

        rows = [
            (contents.trader, *cells(contents.amounts), "provisional" if contents.is_provisional else "final")
            for _, contents in self._rows
        ]
        titles = ("Owed to its bars", "Deposits", "Top-ups", "Commission", *map(str.title, extra), "Payments", "Due")
        table = [("Trader", *titles, "Status"), *rows, ("Total", *cells(self.total))]
        yield from format_table(table, f"<{'>' * len(titles)}<")
        yield "Note: Commission includes its VAT. If the amount due is negative, the trader owes the organiser."

    def _trader_lines(self, account: TraderAccount) -> list[str]:
        trader, money = account.trader, self._config.currency.format
        rows = [("Commission", commission_text(trader.commission))]
        rows += [("Bar", f"{label}, {nights_text(nights)}") for label, _, nights in self._bars(trader)]
        for payment in self._book.payments(trader, with_cancelled=True):
            note = ", cancelled" if payment.is_cancelled else ""
            rows.append((f"Payment {payment_id(payment)}", f"{payment.day}, {money(payment.amount_minor)}{note}"))
        latest = {one.night: one for one in self._book.statements(trader)}
        for issued in sorted(latest.values(), key=lambda one: one.number):
            contents = self._accounts.contents(account, self._config, issued.night)
            period = period_title(contents, issued.night).lower()
            text = f"{issued.day}, {period}, {money(amount_due(issued.amounts))} due"
            note = "" if issued.amounts == contents.amounts else ", out of date"
            rows.append((f"Statement {issued.number}", text + note))
        return format_table(rows)

    def _warnings(self) -> Iterator[str]:
        for register, night, trader in self._accounts.namesakes:
            yield (
                f"Warning: {self._reader.labels[register.serial]} has takings in night {night} and no trader. If it "
                f"replaced a device of {trader}, assign it again."
            )
        for _, contents in self._rows:
            yield from (f"Warning: {note}" for note in (*unposted_notes(contents), *bar_notes(contents)))
        yield from _remedies(self.contents)
        numbers = Counter(one.number for account, _ in self._rows for one in self._book.statements(account.trader))
        for number in sorted(number for number, uses in numbers.items() if uses > 1):
            yield f"Warning: statement number {number} was used twice, by offices that had not synced. Use one office."
        if concurrent := sorted({one.trader or "the organiser" for one in self._book.concurrent_assignments()}):
            yield (
                "Warning: offices that had not synced made assignments, so an earlier one may override a later one. "
                f"Check the bars and commissions of {', '.join(concurrent)}, and look for payments recorded twice."
            )
        for name in sorted({one.trader for one in self._book.ignored if isinstance(one, Assignment)}):
            yield f"Warning: an assignment to {name or 'the organiser'} is ignored, because its manager was revoked."
        for payment in sorted((one for one in self._book.ignored if isinstance(one, Payment)), key=Payment.encode):
            subject = ("the cancellation of " if payment.is_cancelled else "") + payment_text(
                payment, self._config.currency
            )
            yield f"Warning: {subject} is ignored, because its manager was revoked. If it is genuine, record it again."


def statement_fields(statement: Statement) -> dict[str, Json]:
    contents = statement.contents
    return {
        "number": statement.number,
        "trader": contents.trader,
        "night": None if contents.night == WHOLE_EVENT else contents.night,
        "replaces": statement.previous.number if statement.previous else None,
        **_status_fields(contents),
        "currency": contents.currency.code,
        **amount_fields(contents.amounts),
    }


def issue_lines(issues: Sequence[Issue]) -> Iterator[str]:
    rows = [("Number", "Trader", "Amount due", "Status", "")]
    for issue in issues:
        statement, contents, note = issue.statement, issue.statement.contents, "new" if issue.is_new else "unchanged"
        due, status = amount_due(contents.amounts), "provisional" if contents.is_provisional else "final"
        if issue.is_new and (previous := statement.previous) is not None:
            difference = contents.currency.format(due - amount_due(previous.amounts))
            note = f"{'corrects' if statement.is_correction else 'replaces'} statement {previous.number} ({difference})"
        rows.append((str(statement.number), contents.trader, contents.currency.format(due), status, note))
    yield from format_table(rows, "><><")
    yield from _deposit_lines([issue.statement.contents for issue in issues])
    reasons = (reason for issue in issues for reason in provisional_reasons(issue.statement.contents))
    yield from (f"Provisional: {reason}" for reason in dict.fromkeys(reasons))
    yield from issue_warnings(issues)


def issue_warnings(issues: Sequence[Issue]) -> list[str]:
    statements = [issue.statement.contents for issue in issues]
    warnings = [Caution(f"Warning: {note}") for contents in statements for note in bar_notes(contents)]
    return [*warnings, *_remedies(statements)]


def _remedies(statements: Sequence[Contents]) -> Iterator[str]:
    """Tell the organiser how to make the statements final."""
    bars = [bar for contents in statements for bar in contents.bars]
    if any(bar.is_given_up and bar.unposted_minor for bar in bars):
        yield advise(Caution("Warning: wristbands show taps of a lost device. To include them, "), SettleDoubts())
    if any(bar.obsolete_corrections for bar in bars):
        yield advise(Caution("Warning: a correction counts twice. To cancel it, "), SettleDoubts())
    if any(bar.untrusted_minor > 0 for bar in bars):
        yield advise("Before you pay for a revoked or copied device, ", SettleDoubts(), ", unless you already have.")
    if any(bar.awaits_takings for bar in bars):
        yield advise(Caution("Warning: a lost till's takings are unknown. Before you pay, "), RecordTaken())
    if any(contents.has_doubtful_returns for contents in statements):
        yield Caution("Warning: more cups came back than were sold, or than a cap allows. See the last night's report.")


def verification_fields(verified: VerifiedStatement, files: Sequence[str]) -> dict[str, Json]:
    bars = verified.statement.contents.bars
    return {
        **statement_fields(verified.statement),
        "signer": verified.signer.name,
        "entries": verified.entries,
        "adjustments": len(verified.statement.contents.adjustments),
        "documents": list(files),
        "is_page_reproduced": verified.is_page_reproduced,
        "not_closed": [{"device": bar.bar, "night": bar.night} for bar in bars if bar.close is None],
        "missing_entries": sum(bar.close.missing for bar in bars if bar.close is not None),
        "unexplained_entries": verified.unexplained,
        "unexplained_minor": verified.unexplained_minor,
    }


def verification_lines(verified: VerifiedStatement, files: Sequence[str]) -> Iterator[str]:
    """`files` names the copies of the documents that were found to be unchanged."""
    statement, contents = verified.statement, verified.statement.contents
    table, status = settlement_table(statement), "provisional" if contents.is_provisional else "final"
    period = period_title(contents, contents.night).lower()
    unclosed = [
        f"{one.bar} ({period_title(contents, one.night).lower()})" for one in contents.bars if one.close is None
    ]
    proven = [
        f"The takings were recomputed from {format_count(verified.entries, 'entry', 'entries')} that your bars signed.",
        *(f"{name} is the signed document." for name in files),
    ]
    if closed := sum(bar.close is not None and not bar.close.missing for bar in contents.bars):
        proven.insert(
            1, f"No entry is missing up to the bars' own closes ({closed} of {len(contents.bars)} bar nights)."
        )
    stated = [
        "Which bars and nights are yours, the commission rates, the payments and any earlier statement.",
        "That your bars sold nothing after these closes. Compare the takings with your Z reports.",
        f"That the statement is {status}, that no newer one exists, and that its signer is not revoked.",
    ]
    if not verified.is_page_reproduced:
        stated.append("The HTML page, which differs from the one that this version prints. Rely on the figures above.")
    if adjustments := len(contents.adjustments):
        proven.append(f"A manager signed {format_count(adjustments, 'adjustment')} for you or your bars.")
        stated.append("That these adjustments are right and still in effect, and that there are no others.")
    if any(bar.lost_credits for bar in contents.bars):
        stated.append("Which credits are withheld for a lost till, and what it took for them.")
    if unclosed:
        stated.append(f"That no entry is missing for these bars, which have no valid close: {', '.join(unclosed)}.")
    if verified.unexplained:
        stated.append(
            f"That {format_count(verified.unexplained, 'entry', 'entries')} with taps of "
            f"{contents.currency.format(verified.unexplained_minor)} must not count. No abort explains this."
        )
    return join_sections(
        [
            f"Statement {statement.number} for {contents.trader} is valid: {contents.event}, {period}, {status}.",
            f"Signed by {verified.signer.name} ({verified.signer.fingerprint}), dated {statement.day}.",
            *provisional_reasons(contents),
            *bar_notes(contents),
        ],
        [*format_table([table.header, *(row.cells for row in table.rows)], "<>"), *filter(None, [table.note])],
        format_section("Adjustments", format_table((row.cells for row in adjustments_table(contents).rows), "<<<<>")),
        format_section("Verified", proven),
        format_section("On the signer's word", stated),
        [
            "Keep the evidence file private. It has your bars' receipts, with each guest's wristband id and balance,",
            "and a key id of the device that the guest used before. It has no other trader's entries. But if a bar",
            "changed hands, its drawer counts have the register's grand total of all nights, as its Z reports do.",
        ],
    )
