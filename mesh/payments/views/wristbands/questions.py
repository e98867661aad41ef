"""What a manager can be asked about a wristband, and the standard answers (spec/cases.md, "Standard outcomes")."""

from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from mesh.messages import _
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.above_cap import above_cap_minor, charged_cash_minor, unseen_minor
from mesh.payments.views.wristbands.cases import CaseSource, DoubleSpendCase, NoSuchCase, cases_of
from mesh.payments.views.wristbands.decisions import unblocking_decisions
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.other_hands import case_before
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import assess_replaced, guests_cap_minor, replacements, with_successors
from mesh.payments.views.wristbands.use_after_block import UseAfterBlock, find_use_after_block
from mesh.payments.views.wristbands.witnesses import Wristbands


class Topic(StrEnum):
    """In the order of asking: each amount depends on the answers before it."""

    DOUBLE_REISSUE = _("Wristbands that were replaced twice")
    BLOCK = _("Wristbands that were used after a block")
    CLOCK = _("Lost wristbands that were used while a clock was wrong")
    REPLACEMENT = _("Replaced wristbands")
    CLONE = _("Cloned wristbands")


class Choice(StrEnum):
    """An answer other than the name of the guest's branch."""

    BY_TIME = "by-time"
    GUEST = "guest"
    FINDER = "finder"
    ABOVE_CAP = "above-cap"
    DEFER = "defer"
    REIMBURSE = "reimburse"


_DOUBTS: Final = {
    Topic.BLOCK: _("It was used after it was blocked as lost."),
    Topic.CLOCK: _("Clocks disagreed, so it may have been used after its loss was reported."),
    Topic.CLONE: _("A register saw another copy of it."),
}
_USE_OPTIONS: Final[dict[str, str]] = {
    Choice.BY_TIME: _("Someone else's: reimburse it up to the cap"),
    Choice.ABOVE_CAP: "Someone else's: reimburse it in full, even above the cap",
    Choice.GUEST: "All the guest's: do not reimburse",
}
_REPLACEMENT_OPTIONS: Final[dict[str, str]] = {
    Choice.BY_TIME: _("The guest's until the replacement, and then a finder's"),
    Choice.GUEST: "All the guest's: charge the replacement",
    Choice.FINDER: "All a finder's: the venue bears them",
}
_CLONE_OPTIONS: Final[dict[str, str]] = {
    Choice.REIMBURSE: _("Unknown: reimburse all but the cheapest history, up to the cap"),
    Choice.DEFER: "Unknown: pay the undisputed balance, and decide the rest later",
    Choice.GUEST: _("All the guest's: do not reimburse"),
}


@dataclass(frozen=True, slots=True)
class Question:
    topic: Topic
    card: bytes
    case: DoubleSpendCase | None
    """None for a replaced wristband's charge that belongs to no case."""
    options: dict[str, str]
    """The label of each answer, by its name. The first is the standard one."""
    is_open: bool
    use: UseAfterBlock | None = None
    """The taps in question, if no double spend shows them. Its `case` may exist only once the answer is signed."""

    @property
    def id(self) -> str:
        return self.card.hex() if self.case is None or self.use is not None else self.case.id

    @property
    def standard(self) -> str:
        return next(iter(self.options))

    @property
    def doubt(self) -> str:
        """Why `use` may not have been the guest's."""
        return _DOUBTS[self.topic]

    @property
    def is_deferred(self) -> bool:
        return self.case is not None and self.case.is_deferred


def questions_of(source: CaseSource, card: bytes) -> list[Question]:
    """Return a wristband's questions, answered or not. A case comes before those within its branches."""
    cards = source.wristband_source().cards
    replaced = assess_replaced(cards, card)
    needs_charge = replaced is not None and (replaced.needs_decision or _has_undecided_excess(source, replaced))
    cases = sorted(cases_of(source, card), key=lambda case: -sum(len(branch.records) for branch in case.branches))
    questions = [_ask_which_replacement(cards, case) for case in cases if case.is_double_reissue]
    if any(question.is_open for question in questions):
        return questions  # Nobody can be charged or credited yet.
    if question := ask_about_block(source, card):
        return [question]  # Any other answer would leave these purchases to the guest.
    for case in cases:
        if case.is_use_after_reissue:
            is_open = case.resolution is None or needs_charge
            questions.append(Question(Topic.REPLACEMENT, card, case, _REPLACEMENT_OPTIONS, is_open))
    questions += [_ask_about_clone(case) for case in cases if not (case.is_double_reissue or case.is_use_after_reissue)]
    is_overdrawn_without_case = replaced is not None and replaced.shortfall_minor > 0 and not cases
    can_refund_cash = charged_cash_minor(cards, card) > 0 and not any(case.is_use_after_reissue for case in cases)
    needs_question = needs_charge or is_overdrawn_without_case or can_refund_cash
    if needs_question and not any(question.is_open for question in questions):
        questions.append(Question(Topic.REPLACEMENT, card, None, _REPLACEMENT_OPTIONS, needs_charge))
    return questions


def standard_excess_minor(source: CaseSource, replaced: ReplacedAccount) -> int:
    """Return what the standard answer charges for spending above the guest's cap."""
    if (config := source.document()) is None:
        return 0
    cap_minor = guests_cap_minor(source.wristband_source().cards, replaced.card, config.caps.copy_minor)
    return above_cap_minor(replaced, cap_minor, is_overridden=source.is_replaced_by_override(replaced.card))


def _has_undecided_excess(source: CaseSource, replaced: ReplacedAccount) -> bool:
    is_overridden = source.is_replaced_by_override(replaced.card)
    return unseen_minor(replaced, is_overridden=is_overridden) > 0 and standard_excess_minor(source, replaced) > 0


def ask_about_block(source: CaseSource, card: bytes) -> Question | None:
    """Return the next question about spending after a block, or in doubt. An answer makes it an ordinary case."""
    cards = source.wristband_source().cards
    if not rules_of(cards.rules()).has_adjustments:
        return None
    doubts = source.doubts(card)
    for use in find_use_after_block(cards, card, source.blocked_ms(card), doubts):
        if not use.needs_answer:
            continue
        topic = Topic.CLOCK if doubts.misdated.intersection(use.undecided) else Topic.BLOCK
        if use.taps[0] in doubts.on_copies:
            topic = Topic.CLONE
        with suppress(NoSuchCase):
            case = case_before(source, card, use.taps[0])
            # A credit at this fork would also decide which copy or replacement is the guest's, which no block shows.
            # Nothing depends on that if the other history spent nothing, such as a torn top-up that a till completed.
            is_cloned = sum(branch.spent_minor > 0 for branch in case.branches if not branch.is_reissue) > 1
            if not (is_cloned or case.is_double_reissue):
                return Question(topic, card, case, _USE_OPTIONS, is_open=True, use=use)
    return None


def _ask_which_replacement(cards: Wristbands, case: DoubleSpendCase) -> Question:
    """Prefer the one that was unblocked before, and then the one that was used last."""
    unblocked = {signed.body.kept for signed in case.account.decisions if signed.body.action is CaseAction.UNBLOCK}
    ranked = []
    for branch in case.branches:
        for new in replacements(cards, case.card, [branch.taps[0].transaction] if branch.is_reissue else []):
            successors = with_successors(cards, [new], case.card)
            used_ms = max(cards.time_ms(card, tap) for card in successors for tap, _record in cards.taps(card))
            ranked.append((branch.first_record in unblocked, used_ms, branch.name, wristband_number(new)))
    label = _("Unblock replacement {number}")
    options: dict[str, str] = {
        name: label.format(number=number) for *_rank, name, number in sorted(ranked, reverse=True)
    }
    is_open = not unblocking_decisions(case.account, case.conflict)
    return Question(Topic.DOUBLE_REISSUE, case.card, case, options, is_open)


def _ask_about_clone(case: DoubleSpendCase) -> Question:
    options = _CLONE_OPTIONS | {
        branch.name: f"Only history {number} ({branch.taps[0].device}) is the guest's: reimburse the rest"
        for number, branch in enumerate(case.branches, start=1)
        if not branch.is_reissue
    }
    if not case.conflict.is_clone:  # There may be only one chip, and so no cheapest history to choose.
        options[Choice.REIMBURSE] = _("Someone else's: reimburse it up to the cap")
    if case.is_refused:
        options = {Choice.GUEST: options[Choice.GUEST], **options}
    return Question(Topic.CLONE, case.card, case, options, is_open=case.resolution is None)
