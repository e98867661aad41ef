"""The manager's decisions about cases. The guest tells the manager truthfully which taps were their own."""

from copy import replace

from mesh.core.kinds import Kind
from mesh.office.approvals import find_open_approvals
from mesh.office.cases import case_entries
from mesh.office.payouts.planning import event_config
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.wristbands.account import index_by_record_read, walk_branch
from mesh.payments.views.wristbands.answers import draft_answer
from mesh.payments.views.wristbands.cases import Branch, branch_name, cases_of
from mesh.payments.views.wristbands.charges import ChargeDraft, awaits_unblock, draft_charge, follow_decision
from mesh.payments.views.wristbands.other_hands import list_taps, select_dispute
from mesh.payments.views.wristbands.questions import Choice, ask_about_block
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.payments.views.wristbands.resolution import draft_decision
from tests.simulators.people.money import blocks
from tests.simulators.people.money.festival import Festival, action
from tests.simulators.people.money.steps import Step, pick
from tests.simulators.people.truth import Flow, Guest, Wristband, euros, total


@action
def ask_at_office(festival: Festival, step: Step) -> None:
    """Dispute the purchases of others. The manager credits them, or unblocks the wristband too."""
    guest = festival.person(step).guest
    for band in guest.wristbands:
        Case(festival, guest, band).decide(pick((CaseAction.CREDIT, CaseAction.UNBLOCK), step.choice))


@action
def write_off_cases(festival: Festival, step: Step) -> None:
    """Close the cases of replaced wristbands for which the office suggests no charge, without asking the guest."""
    for guest, band in festival.wristbands():
        case = Case(festival, guest, band)
        if (replaced := assess_replaced(festival.office.views.cards, case.card)) and not replaced.suggested_minor:
            for name in case.open_ids():
                case.resolve(name, CaseAction.WRITE_OFF)
                if not case.open_ids():
                    band.waived = _own_overdraft(festival, guest, band)


def _own_overdraft(festival: Festival, guest: Guest, band: Wristband) -> int:
    """Return what the office knows the guest to have had twice: from this wristband, and on its replacement."""
    move = next((deal for deal in guest.of(Flow.MOVE) if deal.wristband is band.replaced_by), None)
    if move is None:
        return 0
    own = (deal for deal in guest.deals if deal.wristband is band and deal.by_owner and not deal.is_cancelled)
    known = [deal for deal in own if festival.truth.is_trusted(deal, festival.venue.office.name)]
    spent_unseen = -total(deal for deal in known if deal.moment not in move.knew)
    # The ledger may have deducted spending that the till lacked.
    moved_in_excess = move.amount - sum(deal.amount for deal in known)
    return max(0, min(spent_unseen, moved_in_excess))


def decide_open_cases(festival: Festival) -> None:
    """Decide the cases that the office lists, and release what missing readers have reserved."""
    blocks.note_use_after_reports(festival)
    warned = blocks.warned_wristbands(festival)
    for guest, band in festival.wristbands():
        case, cards = Case(festival, guest, band), festival.office.views.cards
        if case.card not in cards.cards():
            continue
        found = find_open_approvals(festival.office.views, festival.number(band))
        if gone := [
            one for one in found if any(one.device_name == device.certificate.name for device in festival.missing)
        ]:
            festival.story.append(f"Office runs 'venue release {band.name}'")
            festival.venue.publish(Kind.APPROVAL_RELEASE, *(one.approval.encode_release() for one in gone))
        replaced = assess_replaced(cards, case.card)
        needs_charge = replaced and (replaced.needs_decision or awaits_unblock(HeldCases(festival.office), replaced))
        if case.open_ids() or needs_charge or festival.number(band) in warned or case.is_in_doubt():
            case.decide(CaseAction.CREDIT)
            case.confirm_own_use_after_block()
            case.charge()
            for name in case.open_ids():
                case.resolve(name, CaseAction.WRITE_OFF)


class Case:
    """The command `cases resolve`, for one wristband."""

    def __init__(self, festival: Festival, guest: Guest, band: Wristband) -> None:
        self._festival, self._counters, self._guest, self._band = festival, festival.counters, guest, band
        self.card = festival.counters.cards[band]

    @property
    def _source(self) -> HeldCases:
        return HeldCases(self._festival.office)

    def open_ids(self) -> list[str]:
        return [case.id for case in cases_of(self._source, self.card) if case.resolution is None]

    def is_in_doubt(self) -> bool:
        return ask_about_block(self._source, self.card) is not None

    def decide(self, action: CaseAction) -> None:
        """Keep one of two replacements, and dispute each run of taps that the guest disowns."""
        if self.card not in self._source.wristbands():
            return
        for case in list(cases_of(self._source, self.card)):
            if len(reissues := [branch for branch in case.branches if branch.is_reissue]) > 1:
                self.resolve(case.id, CaseAction.UNBLOCK, keep=reissues[-1].name)
        for first in self._first_disowned_taps():
            self._dispute(first, action)
            if action is CaseAction.UNBLOCK and self.open_ids():  # It is refused above the cap.
                self._dispute(first, CaseAction.CREDIT)
        for deal in self._guest.thefts(self._band):
            deal.is_disputed |= self._festival.venue.knowledge.knows(self._festival.venue.office.name, deal.moment)

    def confirm_own_use_after_block(self) -> None:
        """The guest has disowned no further tap, so the rest is theirs."""
        views = self._festival.office.views
        if question := ask_about_block(self._source, self.card):
            with self._festival.refusable(f"All of {self._band.name} is the guest's"):
                answer = draft_answer(self._source, question, Choice.GUEST, event_config(views))
                for kind, body in case_entries(
                    answer.decision, answer.charge, current_night(find_nights(views)).number
                ):
                    self._festival.venue.publish(kind, body)

    def charge(self) -> None:
        """Charge a replacement for the guest's own purchases, and for an accomplice's."""
        views = self._festival.office.views
        if (replaced := assess_replaced(views.cards, self.card)) is not None:
            later = (one for one in replaced.purchases if one.tap is not None and not one.is_own)
            own = sum(one.amount_minor for one in later if self._counters.is_by_owner(one.tap.tap_id))
            cents = min(replaced.maximum_minor, replaced.suggested_minor + own)
            cents += replaced.netted_minor  # A finder's purchases were credited first.
            with self._festival.refusable(f"cases resolve {self._band.name} charge"):
                self._sign(draft_charge(self._source, self.card, event_config(views), cents))

    def _sign(self, charge: ChargeDraft | None) -> None:
        if charge is not None and charge.adjustments:
            night = current_night(find_nights(self._festival.office.views)).number
            self._festival.story.append(f"Office charges {euros(charge.amount_minor)} for {self._band.name}")
            bodies = (replace(one, night=night).encode() for one in charge.adjustments)
            self._festival.venue.publish(Kind.MANAGER_ADJUSTMENT, *bodies)

    def _first_disowned_taps(self) -> list[Transaction]:
        stored = (tap.transaction for tap in list_taps(self._source, self.card))
        taps = [tap for tap in stored if tap.tap_id in self._counters.deals]
        disowned = {tap.written: tap for tap in taps if self._is_disowned(tap)}
        # A link for the guest's missing taps can start at a clone's record, which ends the run with a case.
        cases = cases_of(self._source, self.card)
        forks = {case.conflict.consumed for case in cases if any(map(self._is_guests, case.branches))}
        return [tap for tap in disowned.values() if tap.consumed not in disowned or tap.consumed in forks]

    def _is_disowned(self, tap: Transaction) -> bool:
        """A missing tap is listed under the id of the tap that read it, but may be the guest's own."""
        deal = self._counters.deals[tap.tap_id]
        return not (deal.by_owner or (tap.is_stand_in and deal.previous is not None and deal.previous.by_owner))

    def _dispute(self, first: Transaction, action: CaseAction) -> None:
        """Keep the guest's branch if the tap starts another one. Otherwise name the taps with `--from` and `--to`."""
        branch = walk_branch(first, index_by_record_read(self._source.account(self.card).history))
        last = next((branch_name(tap.consumed) for tap in branch if self._counters.is_by_owner(tap.tap_id)), None)
        for case in cases_of(self._source, self.card):
            own = [branch for branch in case.branches if self._is_guests(branch)]
            if case.conflict.consumed == first.consumed and own and last is None:
                self.resolve(case.id, action, keep=min(own, key=lambda branch: branch.is_reissue).name)
                return
        self.resolve(self._festival.number(self._band), CaseAction.CREDIT, first=branch_name(first.written), last=last)

    def _is_guests(self, branch: Branch) -> bool:
        return any(self._counters.is_by_owner(tap.transaction.tap_id) for tap in branch.taps if tap.entry is not None)

    def resolve(
        self, name: str, action: CaseAction, keep: str | None = None, first: str | None = None, last: str | None = None
    ) -> None:
        source, config = self._source, event_config(self._festival.office.views)
        options = (f" --{option} {value}" for option, value in (("keep", keep), ("from", first), ("to", last)) if value)
        told = f"cases resolve {self._band.name} {action.name.lower()}{''.join(options)}"
        with self._festival.refusable(told):
            selection = select_dispute(source, name, keep, first, last)
            draft = draft_decision(source, selection.case, action, selection.kept, config, selection.disputed)
            charge = follow_decision(source, selection.case, draft, config)
            if draft.is_new:
                self._band.is_disputed |= action is not CaseAction.WRITE_OFF
                self._band.is_written_off |= action is CaseAction.WRITE_OFF
                self._festival.story.append(
                    f"Office runs '{told}': the account has {euros(draft.account.balance_minor)}"
                )
                self._festival.venue.publish(draft.decision.kind, draft.decision.encode())
            self._sign(charge)
