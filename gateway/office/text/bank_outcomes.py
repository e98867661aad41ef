"""What the bank did with a run, as text: rejected files, returns, debits and corrections."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from gateway.office.text.payouts import payouts_table
from mesh.core.text import format_count, format_list
from mesh.office.payouts.debits import DebitCheck
from mesh.office.payouts.procedure import Correction, Reversal
from mesh.office.payouts.returns import Outcome, Returns
from mesh.office.payouts.runs import SHORT_ID_DIGITS, short_id, total_minor
from mesh.payments.formats.currency import Currency
from mesh.payments.remedies import (
    Caution,
    advise,
    option,
)
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout

_NAMED_MAX: Final = 50
_CANCEL_WARNING: Final = Caution(
    "Confirm only if your bank has rejected the whole file or never received it, and you have destroyed every copy. If "
    "the bank still pays it, these guests are paid twice."
)
_WHOLE_RUN_WARNING: Final = (
    "WARNING: this is every transfer of run {}. If the bank rejected the file, cancel it instead, so that nobody has "
    "to claim again. If the money has not come back, these guests can be paid twice."
)
_BY_ID: Final = "If the transfer did come back, record it by its payment id."
_REVERSED: Final = "If you recorded such a return, correct it to paid now, or the next run can pay the guest twice."
_OUTCOMES: Final = {
    Outcome.NEW: ("returned", "Returned transfers", ""),
    Outcome.KNOWN: ("already recorded", "Already recorded", ""),
    Outcome.OTHER_AMOUNT: ("amount credited: {}", "Not recorded, because of a fee or another amount", _BY_ID),
    Outcome.PENDING: ("pending", "Not recorded, because they are pending", "Import a later statement."),
    Outcome.UNMARKED: ("other credit: {}", "Not marked as returns", "Ask your bank: the guest may have sent this."),
    Outcome.CORRECTED: ("corrected to paid", "Not recorded, because you corrected them to paid", _BY_ID),
    Outcome.CANCELLED: ("cancelled", "Already cancelled", "Check that the bank has paid no transfer of their file."),
    Outcome.REVERSED: ("credit reversed", "Reversed by the bank", _REVERSED),
}
"""The result in a row, the label of the count, and advice."""
_NO_RETURNS: Final = "No credit in the statement names a transfer of this event."
_NO_DEBITS: Final = advise(
    "No debit in the statement names a run. To check one, ",
    option("run 'tapmesh payouts debited RUN AMOUNT'.", "enter its amount under 'Check the debit'."),
)
_SHORTFALL: Final = (
    "The rest may be on another statement. Otherwise ask your bank which transfers it dropped, and record each as "
    "returned by its payment id. Never choose one by its amount."
)
_EXCESS: Final = (
    "Ask your bank whether it added a fee, or paid a file twice. If it paid a cancelled file, correct that."
)


class Preview(NamedTuple):
    """What a command and a page show before they record something about the bank."""

    title: str
    lines: Sequence[str]
    table: Sequence[Sequence[str]] = ()
    changes_anything: bool = True


def cancel_preview(reversal: Reversal, name: str, file: str | None) -> Preview:
    lines, label = list[str](), "Transfers in this file" if file else "Exported payouts"
    if signed := [payout for payout in reversal.payouts if not payout.was_released]:
        lines.append(_count_line("Payouts that are signed but not exported", signed, reversal.currency))
    if exported := [payout for payout in reversal.payouts if payout.was_released]:
        lines += [_count_line(label, exported, reversal.currency), _CANCEL_WARNING]
    if any(payout.state is PayoutState.IN_DOUBT for payout in reversal.payouts):
        lines.append("This run is in doubt. Cancel it only if your bank has never received its files.")
    name = name[:SHORT_ID_DIGITS]
    return Preview(f"Cancel payouts-{name}.{file}?" if file else f"Cancel run {name}?", lines or ["Nothing is left."])


def returns_preview(returns: Returns) -> Preview:
    lines = return_lines(returns)
    if new := returns.payouts(Outcome.NEW):
        lines += (Caution(_WHOLE_RUN_WARNING.format(short_id(run_id))) for run_id in returns.whole_runs)
        lines.append(
            "This restores the balances. Confirm only if the money came back, or your bank says that it never left."
        )
    rows = [
        (
            payout.id.hex(),
            wristband_number(payout.body.card),
            returns.currency.format(payout.body.amount_minor),
            report.reason or "not stated",
            _OUTCOMES[outcome][0].format(
                f"{report.currency} {report.amounts[0]}".strip() if report.amounts else "not stated"
            ),
        )
        for payout, (outcome, report) in returns.matches.items()
    ]
    table = [("Payment id", "Wristband", "Amount", "Reason", "Result"), *rows] if rows else []
    return Preview("Record as returned?" if new else "Nothing to record", lines, table, bool(new))


def return_lines(returns: Returns) -> list[str]:
    """Count the returns by outcome, and say what to do about those that are not recorded."""
    groups = ((label, advice, returns.payouts(outcome)) for outcome, (_, label, advice) in _OUTCOMES.items())
    counts = [(_count_line(label, payouts, returns.currency), advice) for label, advice, payouts in groups if payouts]
    lines = [Caution(f"{count} {advice}") if advice else count for count, advice in counts] or [_NO_RETURNS]
    for check in returns.debits:
        lines += debit_lines(check, returns.currency)
    if not returns.debits and all(match.report.in_statement for match in returns.matches.values()):
        lines.append(_NO_DEBITS)
    return lines


def debit_lines(check: DebitCheck, currency: Currency) -> list[str]:
    debit = f"The debit of {currency.format(check.debited_minor)}"
    transfers = f"{format_count(len(check.transfers), 'transfer')} of {check.file}"
    difference = currency.format(abs(check.shortfall_minor))
    if not check.shortfall_minor:
        return [f"{debit} matches {transfers}."]
    if check.shortfall_minor < 0:
        return [Caution(f"WARNING: {debit} is {difference} more than {transfers}. {_EXCESS}")]
    lines: list[str] = [Caution(f"WARNING: {debit} is {difference} less than {transfers}. {_SHORTFALL}")]
    if check.missing:
        ids = format_list([payout.id.hex() for payout in check.missing], _NAMED_MAX)
        lines.append(f"The statement has no debit for {ids}.")
    elif returned := [payout for payout in check.transfers if payout.is_reversed]:
        lines.append(_count_line("Already recorded as returned, which may explain this", returned, currency))
    return lines


def paid_preview(correction: Correction) -> Preview:
    payouts, currency = correction.payouts, correction.currency
    lines = [_count_line("Payouts that count as paid again", payouts, currency)]
    lines.append("This debits the balances. Confirm only if your bank has paid these transfers, or will pay them.")
    if missing := correction.missing_minor:
        numbers = format_list(sorted(map(wristband_number, missing)), _NAMED_MAX)
        lines.append(
            Caution(
                f"WARNING: {currency.format(sum(missing.values()))} has left these wristbands since: {numbers}. An "
                "export leaves out later payouts that are only signed. Cancel a later file if your bank does not have "
                "it yet. Whatever is paid twice is your loss."
            )
        )
    return Preview("Record as paid?", lines, payouts_table(payouts, currency))


def _count_line(label: str, payouts: Sequence[SignedPayout], currency: Currency) -> str:
    return f"{label}: {len(payouts):,}, {currency.format(total_minor(payouts))}."
