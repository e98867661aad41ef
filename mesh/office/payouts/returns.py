"""Which of the returns that a file or the organiser reports are recorded (spec/payout-runs.md, "Returns").

Recording a return restores the balance, so a false one lets a guest be paid twice. No I/O.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from enum import IntEnum, auto
from typing import Final, NamedTuple

from mesh.office.payouts.debits import Debit, DebitCheck, check_debits
from mesh.office.payouts.planning import event_config
from mesh.office.payouts.runs import PayoutRefused, find_runs, select_by_id
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.formats.currency import CURRENCY_SYMBOLS, Currency
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout

_HINT: Final = "it is the end-to-end reference on your bank statement. Nothing was changed"


class Return(NamedTuple):
    """A row of a list, or a credit in a bank statement."""

    payment: str
    amounts: Sequence[Decimal] = ()
    currency: str = ""
    reason: str = ""
    in_statement: bool = False
    """A statement has other people's references too, and always needs an amount."""
    is_reversal: bool = False
    """True for the debit with which the bank takes a credit back."""
    is_pending: bool = False
    is_marked: bool = True
    """False if a statement does not say that the credit is a return."""
    is_quoted: bool = False
    """True if the id is only in free text, where anyone can write it."""
    day: str = ""


class Outcome(IntEnum):
    """Only a new return is recorded. Of several reports of one payout, the lowest value counts."""

    REVERSED = auto()
    """The bank has taken its credit back."""
    KNOWN = auto()
    """The return is already recorded."""
    CANCELLED = auto()
    CORRECTED = auto()
    """The organiser has corrected the payout's state, which a file must not undo."""
    NEW = auto()
    OTHER_AMOUNT = auto()
    PENDING = auto()
    UNMARKED = auto()
    """A credit has the payout's id, but too little shows that it is a return."""


class Match(NamedTuple):
    outcome: Outcome
    report: Return


@dataclass(frozen=True, slots=True)
class Returns:
    matches: Mapping[SignedPayout, Match]
    currency: Currency
    whole_runs: Sequence[bytes]
    """The runs of which every transfer is said to have come back. That suggests the wrong list, or a rejected file."""
    debits: Sequence[DebitCheck]

    def payouts(self, outcome: Outcome) -> list[SignedPayout]:
        return [payout for payout, match in self.matches.items() if match.outcome is outcome]


def match_returns(views: DeviceViews, reported: Iterable[str | Return | Debit]) -> Returns:
    """Judge each report. A string is an id that the organiser typed.

    Raises `PayoutRefused` if the organiser names anything but an exported transfer.
    """
    payouts = views.cards.payouts.all()
    transfers = {payout.id: payout for payout in payouts if payout.body.method is not PayoutMethod.DONATION}
    exported = {payout.id.hex(): payout for payout in transfers.values() if payout.was_released}
    currency = event_config(views).currency
    matches: dict[SignedPayout, Match] = {}
    debits: list[Debit] = []
    for item in reported:
        if isinstance(item, Debit):
            debits.append(item)
            continue
        report = Return(item) if isinstance(item, str) else item
        if report.in_statement:
            payout = exported.get(report.payment.lower())
        else:
            payout = _select(transfers, report.payment)
        if payout is None:
            continue
        match = Match(_judge(payout, report, currency, is_typed=isinstance(item, str)), report)
        if payout not in matches or _takes_precedence(match, matches[payout]):
            matches[payout] = match
    reported_by_run = Counter(payout.body.run for payout in matches)
    exported_by_run = Counter(payout.body.run for payout in exported.values())
    whole_runs = [run_id for run_id, count in reported_by_run.items() if count > 1 and count == exported_by_run[run_id]]
    return Returns(matches, currency, whole_runs, list(check_debits(find_runs(views), debits, currency)))


def _takes_precedence(match: Match, earlier: Match) -> bool:
    if match.outcome is not earlier.outcome:
        return match.outcome < earlier.outcome
    return bool(match.report.reason) and not earlier.report.reason


def _select(known: Mapping[bytes, SignedPayout], text: str) -> SignedPayout:
    payout = select_by_id(known, text, "payment", _HINT)
    if not payout.was_released or payout.state is PayoutState.CANCELLED:
        raise PayoutRefused(
            f"payment {payout.id.hex()} was cancelled or has not been exported, so the bank cannot have returned it. "
            "Nothing was changed"
        )
    return payout


def _judge(payout: SignedPayout, report: Return, currency: Currency, *, is_typed: bool) -> Outcome:
    """Decide what a report means for its payout. What is already recorded comes before the report's amount."""
    if payout.state is PayoutState.RETURNED:
        return Outcome.REVERSED if report.is_reversal else Outcome.KNOWN
    if report.is_reversal and not payout.correction:
        return Outcome.REVERSED
    if payout.state is PayoutState.CANCELLED:
        return Outcome.CANCELLED
    if payout.correction and not is_typed:
        return Outcome.CORRECTED
    if report.is_pending:
        return Outcome.PENDING
    if report.is_quoted and not report.is_marked:
        return Outcome.UNMARKED
    if _has_exact_amount(report, payout, currency):
        return Outcome.NEW
    if not report.amounts:
        # A typed id or a row of a list rests on the organiser's word. A bank statement must show the amount.
        return Outcome.OTHER_AMOUNT if report.in_statement else Outcome.NEW
    # Another amount may be due to a fee, but a guest can also send a cent with the reference.
    return Outcome.OTHER_AMOUNT if report.is_marked else Outcome.UNMARKED


def _has_exact_amount(report: Return, payout: SignedPayout, currency: Currency) -> bool:
    """Return True if the report has the payout's amount, and names no other currency than the event's."""
    amount = Decimal(payout.body.amount_minor).scaleb(-currency.exponent)
    currency_names = {currency.code, *map(str.upper, CURRENCY_SYMBOLS.get(currency.code, ()))}
    return amount in report.amounts and currency_names.issuperset(report.currency.split())
