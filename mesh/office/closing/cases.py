"""The closing's rows for blocked, replaced and cloned wristbands (spec/cases.md, "Standard outcomes").

Each row is a question of the case page with its preselected answer, so both ways sign the same entries. The logs cannot
say who held a wristband, so the answers follow what the venue was told, and when:

* Until a block or a replacement, spending is the guest's.
* After it, or if a clock leaves that in doubt, the venue bears it up to the cap on copies.
* Of a clone's histories, none is known to be the guest's. All but the cheapest are reimbursed, up to that cap.

Suppose that a guest with 100.00 buys for 20.00 at a bar that is offline, and loses the wristband. A till moves 100.00
to a new one, and a finder then buys for 30.00 and takes 50.00 in cash. The row charges the new wristband 20.00, and
costs the venue 80.00. Under a cap of 60.00, it charges 40.00.
"""

import hashlib
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final

from mesh.core.kinds import Kind, Operation
from mesh.core.text import format_list
from mesh.messages import Message, _, join, message_of, sentences, with_full_stop
from mesh.office.cases import case_entries
from mesh.office.closing.outcome import OPEN, Answers, Outcome, Scope, as_entries
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.adjustments import adjustment_id, spent_expired_minor, superseding
from mesh.payments.views.wristbands.answers import draft_answer, gain_minor, refused_clones, unreimbursed_clones
from mesh.payments.views.wristbands.cases import Branch
from mesh.payments.views.wristbands.charges import ChargeDraft
from mesh.payments.views.wristbands.hidden_clones import find_hidden_forks
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.questions import Choice, Question, Topic, questions_of, standard_excess_minor
from mesh.payments.views.wristbands.reimbursements import gross_debit
from mesh.payments.views.wristbands.reissues import outgoing_reissues
from mesh.payments.views.wristbands.replacements import guests_cap_minor, paid_again, replacements, with_successors
from mesh.payments.views.wristbands.resolution import CannotResolve
from mesh.payments.views.wristbands.use_after_block import UseAfterBlock, unreimbursed_minor
from mesh.progress import track
from mesh.values import replace

_DISPUTED: Final = _("Wristbands with disputed purchases")
_REGISTERS_SHOWN: Final = 3
_CASE_HOLDS: Final = (
    Hold.BLOCKED,
    Hold.DOUBLE_REISSUE,
    ClaimHold.UNDECIDED_CHARGE,
    ClaimHold.OVERCHARGED,
    ClaimHold.NETTED_PURCHASES,
)


def case_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    """Yield a row for each open question. The caller folds a row's entries before it takes the next."""
    cards = holdings.views.cards
    drafter = _CaseDrafter(holdings, answers)

    def order(card: bytes) -> tuple[bool, int, bytes]:
        """A charge needs what the newest wristband is reimbursed. It passes along the others, from the oldest."""
        return bool(outgoing_reissues(cards.account(card))), len(cards.predecessors(card)), card

    in_doubt = _wristbands_in_doubt(holdings) if only is None else only
    for card in track(sorted(in_doubt, key=order), "Checking cases"):
        yield from drafter.undo_early_expiry(card)
        yield from drafter.undo_repeated_reissue(card)
        yield from drafter.answer_questions(card)


def unreimbursed_spending(holdings: Holdings) -> Counter[bytes]:
    """Return what each wristband's owner bears of the spending that may have been somebody else's."""
    cards, source = holdings.views.cards, HeldCases(holdings)
    amounts_minor = {
        card: unreimbursed_minor(cards, card, source.blocked_ms(card), source.doubts(card))
        for card in _wristbands_in_doubt(holdings)
    }
    return Counter(amounts_minor) | Counter(refused_clones(source))


def _wristbands_in_doubt(holdings: Holdings) -> set[bytes]:
    cards = holdings.views.cards
    copied = (card for card in cards.sightings.cards() if find_hidden_forks(cards, card))
    return {*cards.case_candidates(), *holdings.views.blocks.all_blocked(cards), *copied}


class _CaseDrafter:
    def __init__(self, holdings: Holdings, answers: Answers) -> None:
        self._source = HeldCases(holdings)
        self._cards = holdings.views.cards
        self._config = event_config(holdings.views)
        self._night = current_night(find_nights(holdings.views)).number
        self._answers = answers

    def answer_questions(self, card: bytes) -> Iterator[Outcome]:
        asked: set[str] = set()
        while question := self._next_question(card, asked):
            asked.add(question.id)
            row = self._describe(question)
            if row.chosen not in question.options:
                yield row
                return  # It is left open, and the next answer would include its charge.
            try:
                answer = draft_answer(self._source, question, row.chosen, self._config)
            except CannotResolve as refusal:
                reason = _("It stays open: {reason}.").format(reason=message_of(refusal))
                yield replace(row, chosen=OPEN, detail=sentences(row.detail, reason))
                return
            if answer.charge is not None and row.chosen == question.standard:
                row = self._name_excess(row, answer.charge)
            if row.chosen == Choice.REIMBURSE:
                row = replace(row, reimbursed_minor=max(0, gain_minor(self._source, question, answer, self._config)))
            entries = case_entries(answer.decision, answer.charge, self._night)
            yield replace(row, entries=entries, guest_minor=answer.guest_minor)

    def _name_excess(self, row: Outcome, charge: ChargeDraft) -> Outcome:
        """Explain a charge beyond the guest's own spending, and a cost beyond the cap."""
        money, replaced = self._config.currency.format, charge.replaced
        excess_minor = charge.amount_minor - replaced.suggested_minor
        above = _("{amount} is above the cap. By default the guest is charged for it, although it may be a finder's.")
        due_minor = replaced.due_minor(with_purchases=True) + standard_excess_minor(self._source, replaced)
        lacking = _("The replacement lacks {amount} of what is due, so the venue bears that too.")
        lacking_minor = due_minor - replaced.maximum_minor
        notes = (
            above.format(amount=money(excess_minor)) if excess_minor > 0 else "",
            lacking.format(amount=money(lacking_minor)) if lacking_minor > 0 else "",
        )
        return replace(row, detail=sentences(row.detail, *notes))

    def _next_question(self, card: bytes, asked: set[str]) -> Question | None:
        for question in questions_of(self._source, card):
            if question.id not in asked and (question.is_open or self._is_decided_now(question)):
                return question
        return None

    def _is_decided_now(self, question: Question) -> bool:
        """A deferred case that would reimburse nothing needs no further decision."""
        if not question.is_deferred or (choice := self._choose(question)) == Choice.DEFER:
            return False
        return choice != Choice.REIMBURSE or bool(unreimbursed_clones(self._source, [question.card]))

    def _choose(self, question: Question) -> str:
        choice = question.standard
        if question.topic is Topic.CLONE and choice != Choice.GUEST and self._answers.clones != Choice.REIMBURSE:
            choice = self._answers.clones if self._answers.clones in question.options else OPEN
        return self._answers.changes.get(question.id, choice)

    def _describe(self, question: Question) -> Outcome:
        """Return a question's row, without its effect."""
        money = self._config.currency.format
        detail: str = _("Its balance changed after it was replaced.")
        if question.use is not None:
            detail = self._describe_doubt(question, question.use)
        elif question.case is not None:
            branches = (_describe_use(branch, money) for branch in question.case.branches)
            detail = with_full_stop(join("; ", branches))
        is_dispute = question.topic is Topic.CLONE and question.case is not None and not question.case.conflict.is_clone
        return Outcome(
            id=question.id,
            topic=_DISPUTED if is_dispute else question.topic,
            card=question.card,
            detail=detail,
            options=question.options,
            chosen=self._choose(question),
            entries=(),
            explains=_CASE_HOLDS,
        )

    def _describe_doubt(self, question: Question, use: UseAfterBlock) -> str:
        money = self._config.currency.format
        registers = sorted({self._source.genesis(tap.log).certificate.name for tap in use.undecided})
        places = format_list(registers, _REGISTERS_SHOWN)
        cap_minor = guests_cap_minor(self._cards, question.card, self._config.caps.copy_minor)
        return sentences(
            question.doubt,
            _("{amount} was spent at {places}.").format(amount=money(gross_debit(use.undecided)), places=places),
            _("That includes {amount} in cash.").format(amount=money(use.cash_minor)) if use.cash_minor else "",
            _("The cap is {amount}.").format(amount=money(cap_minor)),
        )

    def undo_early_expiry(self, card: bytes) -> Iterator[Outcome]:
        """Restore money that expired although it had been moved, so that no replacement is charged for it."""
        account = self._cards.account(card)
        if not outgoing_reissues(account) or not (spent_minor := spent_expired_minor(account)):
            return
        expiry = next(signed.body for signed in account.adjustments if signed.body.reason is Reason.EXPIRY)
        lowered = replace(expiry, wristband_minor=expiry.wristband_minor + spent_minor)
        detail = _("{amount} expired before it was known to have been moved or spent.")
        yield Outcome(
            id=adjustment_id(expiry),
            topic=_("Money on replaced wristbands"),
            card=card,
            detail=detail.format(amount=self._config.currency.format(spent_minor)),
            options={"cancel": _("Cancel that part")},
            chosen="cancel",
            entries=as_entries([superseding(account, lowered)]),
        )

    def undo_repeated_reissue(self, card: bytes) -> Iterator[Outcome]:
        """Cover the first replacement's overdraft with the money that an older till moved to a second one."""
        cards = self._cards
        repeats = paid_again(cards, card)
        if not repeats:
            return
        row_id = f"{wristband_number(card)}-again"
        chosen = self._answers.changes.get(row_id, "charge")
        firsts = set(replacements(cards, card, outgoing_reissues(cards.account(card)))) - repeats.keys()
        changes = {new: max(0, -cards.account(new).balance_minor) for new in with_successors(cards, firsts, card)}
        due_minor = max(repeats.values()) if chosen == "charge" else 0
        charged_minor = 0
        for new in with_successors(cards, repeats, card):
            share_minor = max(0, min(due_minor - charged_minor, cards.account(new).balance_minor))
            changes[new] = changes.get(new, 0) - share_minor
            charged_minor += share_minor
        yield Outcome(
            id=row_id,
            topic=Topic.DOUBLE_REISSUE,
            card=card,
            detail=_("An older till moved money that the first replacement had already used."),
            options={"charge": _("Charge the second replacement"), "venue": "The venue bears it"},
            chosen=chosen,
            entries=[self._correct(new, amount_minor) for new, amount_minor in sorted(changes.items()) if amount_minor],
            guest_minor=-charged_minor,
            explains=[ClaimHold.REISSUED_AGAIN],
        )

    def _correct(self, card: bytes, amount_minor: int) -> tuple[Kind, bytes]:
        note = "Balance was moved twice"
        # Two offices arrive at the same subject, and a later correction does not supersede this one.
        earlier = sum(signed.body.note == note for signed in self._cards.account(card).adjustments)
        subject = hashlib.sha256(f"{note} {earlier}".encode()).digest()[:HASH_PREFIX_BYTES]
        body = ManagerAdjustment(reason=Reason.CORRECTION, subject=subject, card=card, night=self._night, note=note)
        return Kind.MANAGER_ADJUSTMENT, replace(body, wristband_minor=amount_minor).encode()


def _describe_use(branch: Branch, money: Callable[[int], str]) -> Message:
    amount_minor = branch.spent_minor
    credited_minor = sum(max(0, tap.transaction.delta_minor) for tap in branch.taps)
    if branch.is_reissue:
        text = _("{amount} moved at {device}")
    elif any(tap.transaction.operation == Operation.PAYOUT for tap in branch.taps):
        text = _("{amount} used, with a cash payout, at {device}")
    elif credited_minor and _has_only_credits(branch):
        text, amount_minor = _("{amount} credited at {device}"), credited_minor
    else:
        text = _("{amount} spent at {device}")
    posted = [tap for tap in branch.taps if tap.transaction.is_posted and not branch.is_reissue] or branch.taps[:1]
    registers = list(dict.fromkeys(tap.device for tap in posted))
    return text.format(amount=money(amount_minor), device=format_list(registers, _REGISTERS_SHOWN))


def _has_only_credits(branch: Branch) -> bool:
    """Disregard a reissue, which spends nothing."""
    taps = (tap.transaction for tap in branch.taps)
    return all(tap.delta_minor >= 0 or tap.operation == MOVED_AWAY for tap in taps)
