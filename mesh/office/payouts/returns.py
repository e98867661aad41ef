"""Which of the returns that a file or the organiser reports are recorded (docs/spec/payout-runs.md). No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from enum import IntEnum, auto
from typing import Final, NamedTuple

from mesh.office.payouts.planning import event_config
from mesh.office.payouts.runs import PayoutRefused, select_by_id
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


class Outcome(IntEnum):
    """Only a new return is recorded. Of several reports of one payout, the lowest value counts."""

    REVERSED = auto()
    KNOWN = auto()
    CANCELLED = auto()
    CORRECTED = auto()
    NEW = auto()
    OTHER_AMOUNT = auto()
    PENDING = auto()
    UNMARKED = auto()


@dataclass(frozen=True, slots=True)
class Returns:
    matches: Mapping[SignedPayout, tuple[Outcome, Return]]
    currency: Currency
    whole_runs: Sequence[bytes]
    """The runs of which every transfer is said to have come back. That suggests the wrong list, or a rejected file."""

    def payouts(self, outcome: Outcome) -> list[SignedPayout]:
        return [payout for payout, (its_outcome, _) in self.matches.items() if its_outcome is outcome]


def match_returns(views: DeviceViews, reported: Iterable[str | Return]) -> Returns:
    """Raises `PayoutRefused` if the organiser names anything but an exported transfer."""
    known = {one.id: one for one in views.cards.payouts.all() if one.body.method is not PayoutMethod.DONATION}
    exported = {one.id.hex(): one for one in known.values() if one.was_released}
    currency, matches = event_config(views).currency, dict[SignedPayout, tuple[Outcome, Return]]()
    for one in reported:
        report = Return(one) if isinstance(one, str) else one
        payout = exported.get(report.payment.lower()) if report.in_statement else _select(known, report.payment)
        if payout is not None:
            match = _judge(payout, report, currency, is_typed=isinstance(one, str)), report
            matches[payout] = min(matches.get(payout, match), match, key=lambda match: (match[0], not match[1].reason))
    listed, sizes = Counter(one.body.run for one in matches), Counter(one.body.run for one in exported.values())
    return Returns(matches, currency, [run_id for run_id, count in listed.items() if count == sizes[run_id] > 1])


def _select(known: Mapping[bytes, SignedPayout], text: str) -> SignedPayout:
    payout = select_by_id(known, text, "payment", _HINT)
    if not payout.was_released or payout.state is PayoutState.CANCELLED:
        raise PayoutRefused(
            f"payment {payout.id.hex()} was cancelled or has not been exported, so the bank cannot have returned it. "
            "Nothing was changed"
        )
    return payout


def _judge(payout: SignedPayout, report: Return, currency: Currency, *, is_typed: bool) -> Outcome:
    """Another amount may be due to a fee, but a guest can also send a cent with the reference."""
    if report.is_reversal and (payout.state is PayoutState.RETURNED or not payout.correction):
        return Outcome.REVERSED
    if payout.is_reversed:
        return Outcome.KNOWN if payout.state is PayoutState.RETURNED else Outcome.CANCELLED
    if payout.correction and not is_typed:
        return Outcome.CORRECTED
    if report.is_pending:
        return Outcome.PENDING
    amount = Decimal(payout.body.amount_minor).scaleb(-currency.exponent)
    names = {currency.code, *map(str.upper, CURRENCY_SYMBOLS.get(currency.code, ()))}
    agrees = amount in report.amounts and names.issuperset(report.currency.split())
    if not report.is_marked and (report.is_quoted or (report.amounts and not agrees)):
        return Outcome.UNMARKED
    return Outcome.NEW if agrees or not (report.amounts or report.in_statement) else Outcome.OTHER_AMOUNT
