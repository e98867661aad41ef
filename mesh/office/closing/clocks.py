"""The closing's rows for spending whose time is unreliable (spec/time.md, "Unreliable times").

The standard outcome signs nothing, so no amount changes, and the risk stays on Summary. The other one is the decision
that a manager would sign on the wristband's page, if the guest complained.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from mesh.core.text import format_list
from mesh.office.cases import case_entries
from mesh.office.closing.outcome import OPEN, Answers, Outcome, Scope
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.misdated_spending import MisdatedSpending, find_misdated_spending
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.wristbands.answers import AnswerDraft
from mesh.payments.views.wristbands.cases import NoSuchCase, branch_name
from mesh.payments.views.wristbands.charges import follow_decision
from mesh.payments.views.wristbands.other_hands import select_dispute
from mesh.payments.views.wristbands.preview import preview_balance
from mesh.payments.views.wristbands.questions import Choice
from mesh.payments.views.wristbands.resolution import CannotResolve, draft_decision

TOPIC: Final = "Lost wristbands that were used while a clock was wrong"
_OPTIONS: Final[dict[str, str]] = {
    Choice.BY_TIME: "The guest's, unless they complain: do not reimburse",
    Choice.FINDER: "A finder's: reimburse it up to the cap, with any cash payouts",
}
_REGISTERS_SHOWN: Final = 3


def clock_row_id(card: bytes) -> str:
    return f"{card.hex()}-clock"


def clock_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    assert only is None, "the evidence about clocks is the whole event's"
    source = HeldCases(holdings)
    money = event_config(holdings.views).currency.format
    for spending in find_misdated_spending(holdings):
        registers = sorted({source.genesis(tap.log).certificate.name for tap in spending.taps})
        row_id = clock_row_id(spending.card)
        row = Outcome(
            id=row_id,
            topic=TOPIC,
            card=spending.card,
            detail=(
                f"The guest bears {money(spending.risk_minor)} that a finder may have spent. Clocks disagreed, so "
                f"taps at {format_list(registers, _REGISTERS_SHOWN)} may be before or after the loss was reported."
            ),
            options=_OPTIONS,
            chosen=answers.changes.get(row_id, Choice.BY_TIME),
            entries=(),
        )
        if row.chosen == Choice.FINDER:
            try:
                answer = _reimburse(holdings, spending)
            except (CannotResolve, NoSuchCase) as refusal:
                row = replace(row, chosen=OPEN, detail=f"{row.detail} It stays open: {refusal}.")
            else:
                night = current_night(find_nights(holdings.views)).number
                entries = case_entries(answer.decision, answer.charge, night)
                row = replace(row, entries=entries, guest_minor=answer.guest_minor)
        yield row


def _reimburse(holdings: Holdings, spending: MisdatedSpending) -> AnswerDraft:
    source, config, card = HeldCases(holdings), event_config(holdings.views), spending.card
    selection = select_dispute(source, card.hex(), keep=None, first=branch_name(spending.first.written))
    decision = draft_decision(source, selection.case, CaseAction.CREDIT, selection.kept, config, selection.disputed)
    if charge := follow_decision(source, selection.case, decision, config):
        return AnswerDraft(decision, charge, charge.balances)
    balance = preview_balance(source.wristband_source(), card, {card: decision.account})
    return AnswerDraft(decision, None, {card: balance})
