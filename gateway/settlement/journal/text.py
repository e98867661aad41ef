"""The journal as CSV rows, and its balances and verdict for the terminal and the office's page. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from gateway.settlement.journal.accounts import (
    DEBTS,
    SECTIONS,
    Account,
    AccountNumbers,
    number_of,
    parent_of,
    unused_subaccounts,
)
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.reports.sellers import rate_cell, seller_label
from gateway.settlement.reports.summary_text import information_rows, open_problem
from mesh.core.text import format_list
from mesh.payments.formats.csv_export import NameCell, escape_formula
from mesh.payments.views.night.scope import CORRECTIONS
from mesh.payments.views.register.sales import format_plain_amount

FINISHED: Final = "Finished"
_COLUMNS: Final = ("date", "night", "seller", "description", "debit", "credit", "amount", "currency", "VAT rate")
_NAMES_MAX: Final = 8


def journal_rows(
    journal: EventJournal, numbers: AccountNumbers, night: int | None = None
) -> Iterator[Sequence[str | int]]:
    """Yield a CSV header and the entries of a night, or all. Account numbers keep their leading zeros for imports."""
    yield *_COLUMNS, "debit number", "credit number"
    currency = journal.summary.currency
    for (day, number, description, seller, rate), debit, credit, amount_minor in journal.entries:
        if night in {None, number}:
            period = CORRECTIONS if number > (journal.last_night or number) else number or ""
            amount = format_plain_amount(amount_minor, currency), currency.code, rate_cell(rate)
            codes = (escape_formula(number_of(account, numbers)) for account in (debit, credit))
            yield day, period, NameCell(seller_label(seller)), description, debit, credit, *amount, *codes


def number_warnings(journal: EventJournal, numbers: AccountNumbers) -> Iterator[str]:
    accounts = journal.balances()
    for problem, names in (
        ("have no number", [str(account) for account in accounts if numbers and not number_of(account, numbers)]),
        ("are listed, but not in the journal. Check their spelling", unused_subaccounts(accounts, numbers)),
    ):
        if names:
            yield f"These accounts {problem}: {format_list([*map(repr, sorted(names))], _NAMES_MAX)}."


def balance_tables(journal: EventJournal) -> dict[str, dict[str, int]]:
    """Return the balances by section and label. Earned less lost equals held less owed."""
    balances, tables = journal.balances(), dict[str, dict[str, int]]()
    title, sign = SECTIONS[Account.SALES]
    for account in Account:
        title, sign = SECTIONS.get(account, (title, sign))
        names = sorted(one for one, minor in balances.items() if minor and parent_of(one) == account)
        for name in names or [account] * (account in SECTIONS):
            tables.setdefault(title, {})[name.replace(":", ": ", 1)] = sign * balances[name]
    tables = {title: rows | {"Total": sum(rows.values())} for title, rows in tables.items()}
    without_accounts = replace(journal.summary, pending_minor=0, unloaded_credit_minor=0)
    return tables | {"For information": information_rows(without_accounts)}


def journal_verdict(journal: EventJournal) -> str:
    """Return a sentence that begins with `FINISHED`, or what stands in the way."""
    summary, balances = journal.summary, journal.balances()
    if difference_minor := balances[Account.GUESTS] + summary.owed_to_guests_minor:
        difference = summary.currency.format(abs(difference_minor))
        return f"THE JOURNAL AND THE WRISTBANDS DIFFER BY {difference}: run 'tapmesh settlement verify'."
    if problem := open_problem(summary):
        return problem
    open_debts = {parent_of(account) for account, minor in balances.items() if minor}
    steps = {
        "end the event": journal.last_night is None,
        "wait until the ledger has every bar's close and every decision": summary.finality.is_provisional,
        "export the signed payouts": summary.pending_minor,
        "resolve the open cases": summary.at_risk_minor,
        "decide the payouts in doubt": summary.in_doubt_minor,
        **{step: account in open_debts for account, step in DEBTS.items()},
    }
    if remaining := "; ".join(step for step, is_open in steps.items() if is_open):
        return f"Still to do: {remaining}."
    if journal.withdrawn_minor:
        amount = summary.currency.format(journal.withdrawn_minor)
        return f"{FINISHED}, if the shop owes none of the {amount} of cancelled ticket credit. Check its refunds there."
    return f"{FINISHED}: no guest, trader or shop is owed anything."
