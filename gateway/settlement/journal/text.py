"""The journal as CSV rows, and its balances and verdict for the terminal and the office's page. No I/O."""

from collections.abc import Iterator, Sequence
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
from gateway.settlement.journal.lost_devices import UNSYNCED_LABELS
from gateway.settlement.reports.sellers import rate_cell, seller_label
from gateway.settlement.reports.summary_text import information_rows, open_problem
from mesh.core.text import format_list
from mesh.messages import join
from mesh.office.closing.open_items import RISK_LABELS, OpenItem, Risk
from mesh.payments.formats.csv_export import NameCell, escape_formula
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.remedies import AcceptReturns, EnterTotals, ListClaims, RecordTaken, Remedy, SettleDoubts, advise
from mesh.payments.views.night.scope import CORRECTIONS
from mesh.payments.views.register.sales import format_plain_amount
from mesh.shell.system.output import Json
from mesh.values import replace

FINISHED: Final = "Finished"
_COLUMNS: Final = ("date", "night", "seller", "description", "debit", "credit", "amount", "currency", "VAT rate")
_NAMES_MAX: Final = 8
_EARNED: Final = SECTIONS[Account.SALES][0]
_LOST: Final = SECTIONS[Account.LOSSES][0]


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
    balances = journal.balances()
    tables: dict[str, dict[str, int]] = {title: {} for title, _ in SECTIONS.values()}
    title, sign = SECTIONS[Account.SALES]
    for account in Account:
        title, sign = SECTIONS.get(account, (title, sign))
        names = sorted(name for name, minor in balances.items() if minor and parent_of(name) == account)
        for name in names or [account] * (account in SECTIONS):
            if title == _LOST and balances[name] < 0:
                tables[_EARNED][f"{name}: surplus"] = -balances[name]
            else:
                tables[title][name.replace(":", ": ", 1)] = sign * balances[name]
    tables = {title: rows | {"Total": sum(rows.values())} for title, rows in tables.items()}
    without_accounts = replace(journal.summary, pending_minor=0, unloaded_credit_minor=0)
    information = information_rows(without_accounts)
    if journal.spent_expired_minor:
        information["Counted as both expired and lost, until you expire balances again"] = journal.spent_expired_minor
    risks = {RISK_LABELS[risk]: minor for risk, minor in journal.risks.items() if minor}
    if len(risks) > 1:
        risks["In all"] = sum(risks.values())
    return tables | {"May still cost you": risks, "For information": information}


def item_fields(item: OpenItem) -> dict[str, Json]:
    return {
        "wristband": item.wristband,
        "text": item.text,
        "warning": None if item.warning is None else item.warning.code,
        "risk": item.risk,
        "risk_minor": item.risk_minor,
    }


def result_minor(journal: EventJournal) -> int:
    """Return what the organiser earned, less what it lost and gave away."""
    tables = balance_tables(journal)
    return tables[_EARNED]["Total"] - tables[_LOST]["Total"]


def lost_device_lines(journal: EventJournal) -> Iterator[str]:
    for device, since_ms in journal.lost_devices:
        if since_ms is None:
            yield f"{device.name}: it never synced a payment, so all that it took may be missing."
        else:
            yield f"{device.name}: what it took after {format_local_minute(since_ms)} may be missing."


def is_finished(journal: EventJournal) -> bool:
    return not (journal_problem(journal) or _remaining_steps(journal))


def journal_verdict(journal: EventJournal) -> str:
    """Return a sentence that begins with `FINISHED`, or what stands in the way."""
    summary = journal.summary
    if not is_finished(journal):
        return journal_problem(journal) or advise("Still to do: ", join("; ", _remaining_steps(journal)), ".")
    caveats = list(journal_caveats(journal))
    owed = "is known to be owed" if caveats else "is owed"
    verdict = f"{FINISHED}: no guest, trader or shop {owed} anything."
    if journal.withdrawn_minor:
        amount = summary.currency.format(journal.withdrawn_minor)
        verdict = (
            f"{FINISHED}, if the shop owes none of the {amount} of cancelled ticket credit. Check its refunds there."
        )
    if summary.expired_minor:
        advice = "Only the office has the claims" if journal.unanswered_claims is None else "Collect any late claims"
        verdict += f" {advice}: a guest may have claimed an expired balance."
    return " ".join([verdict, *caveats])


def journal_problem(journal: EventJournal) -> str:
    """Return the first reason why the amounts may be wrong, if any."""
    summary = journal.summary
    if difference_minor := journal.balances()[Account.GUESTS] + summary.owed_to_guests_minor:
        difference = summary.currency.format(abs(difference_minor))
        return f"THE JOURNAL AND THE WRISTBANDS DIFFER BY {difference}: run 'tapmesh settlement verify'."
    return open_problem(summary)


def journal_caveats(journal: EventJournal) -> Iterator[str]:
    """Yield the sentences that qualify finished books: the sum of the risks, and what no figure can bound."""
    currency, risks = journal.summary.currency, journal.risks
    if risk_minor := sum(risks.values()):
        risk = currency.format(risk_minor)
        yield f"What the logs cannot prove may have cost you, or may still cost you, up to {risk}."
    if journal.unknown_amounts:
        places = (
            f"{UNSYNCED_LABELS[kind]} at {format_list([device.name for device in devices], _NAMES_MAX)}"
            for kind, devices in journal.unknown_amounts.items()
        )
        amount = "A further, unknown amount" if risk_minor else "An unknown amount"
        yield f"{amount} may be owed for what lost devices never synced: {'; '.join(places)}."
    if journal.interrupted_returns:
        names = format_list([device.name for device in journal.interrupted_returns], _NAMES_MAX)
        yield f"Traders may be owed an unknown amount for goods sold with an interrupted deposit return at {names}."


def _remaining_steps(journal: EventJournal) -> list[str]:
    summary = journal.summary
    open_debts = journal.open_accounts()
    totals = "enter the cash and card totals"
    if journal.totals.is_outdated:
        totals += " again, because the registers' takings have changed since"
    claims = f"pay or reject the unanswered claims: {journal.unanswered_claims}"
    cups = f"check and accept {summary.currency.format(journal.unsold_returns_minor)} for more cups returned than sold"
    steps = {
        "end the event": journal.last_night is None,
        "wait until the ledger has every bar's close and every decision": summary.finality.is_provisional,
        _step("resolve the open items", SettleDoubts()): journal.has_unsigned_outcomes,
        _step("decide whether to reimburse cloned or lost wristbands", SettleDoubts()): journal.risks[Risk.CLONES],
        "export the signed payouts": summary.pending_minor,
        "resolve the open cases": summary.at_risk_minor and not journal.has_unsigned_outcomes,
        "decide the payouts in doubt": summary.in_doubt_minor,
        _step(claims, ListClaims()): journal.unanswered_claims,
        _step("record what traders' lost tills took", RecordTaken()): journal.awaits_lost_tills,
        _step(cups, AcceptReturns()): journal.unsold_returns_minor,
        **{step: account in open_debts for account, step in DEBTS.items()},
        _step(totals, EnterTotals()): journal.totals.is_needed and journal.last_night is not None,
    }
    if not (journal.has_unsigned_outcomes or summary.at_risk_minor) and journal.last_night is not None:
        wristbands = sorted({warning.subject for warning in journal.undecided})
        steps[f"act on the night's warnings about {format_list(wristbands, _NAMES_MAX)}"] = len(wristbands)
    return [step for step, is_open in steps.items() if is_open]


def _step(text: str, remedy: Remedy) -> str:
    return advise(text, remedy.phrase(" ('{}')", ""))
