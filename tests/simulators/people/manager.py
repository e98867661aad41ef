"""The office's remedies in the manual, through the production code of each command.

The manager learns from the guest, and so from the ground truth, which taps were the guest's own.
"""

from __future__ import annotations

import json
from collections import Counter
from enum import Enum, auto
from functools import cache
from typing import TYPE_CHECKING, cast

from click.testing import CliRunner

from gateway.office.commands.exposure import exposure
from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind
from mesh.errors import LocalError
from mesh.office.approvals import find_open_approvals
from mesh.office.cutoff.plan import CutoffPosition, CutoffPreset, CutoffRequest, plan_cutoff
from mesh.office.device_history import read_history
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, key_id, record_hash
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.wristbands.account import index_by_record_read, walk_branch
from mesh.payments.views.wristbands.cases import Branch, branch_name, cases_of, find_cases
from mesh.payments.views.wristbands.missing_top_ups import draft_top_up_credit
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.other_hands import list_taps, select_dispute
from mesh.payments.views.wristbands.resolution import draft_decision
from tests.simulators.people.counter import Counters
from tests.simulators.people.station import Station, complete
from tests.simulators.people.truth import Guest, Wristband, euros
from tests.simulators.people.venue import PER_TAP_CAP, Layout

if TYPE_CHECKING:
    from mesh.payments.views.night.holdings import Holdings


class Remedy(Enum):
    """Who deals with a double spend, and how."""

    TILL = auto()
    CREDIT = auto()
    UNBLOCK = auto()
    WRITE_OFF = auto()


@cache
def printed_exposure(layout: Layout, wristbands: int) -> int:
    """Return what `tapmesh exposure` prints for so many copied wristbands, without reimbursements."""
    options = f"--zone main={layout.tills + layout.bars} --tills {layout.tills} --wristbands {wristbands} --json"
    limits = f"--per-tap-cap {PER_TAP_CAP // 100} --ceiling {layout.ceiling // 100}"
    result = CliRunner().invoke(exposure, f"{options} {limits}", catch_exceptions=False)
    return int(json.loads(result.stdout)["exposure_minor"])


class Manager:
    def __init__(self, counters: Counters) -> None:
        self._counters, self._venue, self._story = counters, counters.venue, counters.story

    def _cases(self) -> HeldCases:
        return HeldCases(cast("Holdings", self._venue.office))

    def has_case(self, band: Wristband) -> bool:
        """Return True if `cases list` shows the wristband, both at the office and on the ledger."""
        card = self._counters.cards[band]
        sources = self._cases(), self._venue.ledger.reports.cases()
        return all(any(case.card == card for case in find_cases(source)) for source in sources)

    def release_approvals(self, guest: Guest, band: Wristband) -> None:
        """Run `venue release`, unless the staff of a reader that was approved report a tap that the office lacks."""
        office, card = self._venue.office, self._counters.cards[band]
        if card not in office.cards.cards():
            return
        found = find_open_approvals(office.views, wristband_number(card))
        unreported = {tap.device for tap in guest.taps if not self._venue.knowledge.knows(office.name, tap.moment)}
        if found and not any(one.device_name in unreported for one in found):
            self._story.append(f"Office runs 'venue release {band.name}'")
            self._venue.publish(Kind.APPROVAL_RELEASE, *(one.approval.encode_release() for one in found))
            self._venue.sync()

    def decide(self, guest: Guest, band: Wristband, remedy: Remedy) -> None:
        """Run `cases resolve` for a double reissue, and for each run of taps that the guest disowns."""
        card = self._counters.cards[band]
        for case in list(cases_of(self._cases(), card)):
            reissues = [branch for branch in case.branches if branch.is_reissue]
            if len(reissues) > 1:
                self._resolve(guest, band, case.id, CaseAction.UNBLOCK, keep=reissues[-1].name)
            elif remedy is Remedy.WRITE_OFF:
                self._resolve(guest, band, case.id, CaseAction.WRITE_OFF)
        if remedy is not Remedy.WRITE_OFF:
            for first in self._first_disowned_taps(card):
                self._dispute(guest, band, first, CaseAction[remedy.name])

    def _first_disowned_taps(self, card: bytes) -> list[Transaction]:
        source = self._cases()
        known = {tap.written for tap in source.account(card).history}
        stored = (tap.transaction for tap in list_taps(source, card))
        taps = [tap for tap in stored if tap.written in known or tap.tap_id in self._counters.taps]
        disowned = {tap.written: tap for tap in taps if not self._counters.is_by_owner(tap.tap_id)}
        return [tap for tap in disowned.values() if tap.consumed not in disowned]

    def _dispute(self, guest: Guest, band: Wristband, first: Transaction, action: CaseAction) -> None:
        """Keep the guest's branch if the tap starts another one. Otherwise name the tap with `--from`."""
        card = self._counters.cards[band]
        last = self._last_disowned_tap(card, first)
        for case in cases_of(self._cases(), card):
            own = [branch for branch in case.branches if self._is_guests(branch)]
            if case.conflict.consumed == first.consumed and own and last is None:
                kept = min(own, key=lambda branch: branch.is_reissue)
                self._resolve(guest, band, case.id, action, keep=kept.name)
                return
        self._resolve(
            guest, band, wristband_number(card), CaseAction.CREDIT, first=branch_name(first.written), last=last
        )

    def _last_disowned_tap(self, card: bytes, first: Transaction) -> str | None:
        """Name the tap for `--to`. The guest's taps can follow a thief's that wrote the same record as a torn one."""
        branch = walk_branch(first, index_by_record_read(self._cases().account(card).history))
        return next((branch_name(tap.consumed) for tap in branch if self._counters.is_by_owner(tap.tap_id)), None)

    def dispute_unrecorded_taps(self, guest: Guest, band: Wristband) -> None:
        """Dispute the writes without an entry that the guest got nothing for, and any after the guest's last tap."""
        card = self._counters.cards[band]
        number, stored = wristband_number(card), [tap.transaction for tap in list_taps(self._cases(), card)]
        states = (tap.states[-1] for tap in guest.taps if tap.by_owner and tap.states)
        written = {record_hash(state.data[:RECORD_BYTES])[:HASH_PREFIX_BYTES] for state in states}
        for name in (branch_name(tap.written) for tap in stored if tap.is_stand_in and tap.written not in written):
            self._resolve(guest, band, number, CaseAction.CREDIT, first=name, last=name)
        if own := [tap for tap in stored if tap.is_posted and tap.written in written and tap.operation != MOVED_AWAY]:
            self._resolve(guest, band, number, CaseAction.CREDIT, keep=branch_name(own[-1].written))

    def _is_guests(self, branch: Branch) -> bool:
        return any(self._counters.is_by_owner(tap.transaction.tap_id) for tap in branch.taps if tap.entry is not None)

    def _resolve(
        self,
        guest: Guest,
        band: Wristband,
        name: str,
        action: CaseAction,
        keep: str | None = None,
        first: str | None = None,
        last: str | None = None,
    ) -> None:
        source, config = self._cases(), self._venue.office.views.venue.document()
        assert config is not None
        told = f"cases resolve {band.name} {action.name.lower()}"
        told += "".join(
            f" --{option} {value}" for option, value in (("keep", keep), ("from", first), ("to", last)) if value
        )
        try:
            selection = select_dispute(source, name, keep, first, last)
            draft = draft_decision(source, selection.case, action, selection.kept, config, selection.disputed)
        except LocalError as error:
            self._story.append(f"  Office refuses '{told}': {error}")
            return
        if draft.is_new:
            band.is_disputed |= action is not CaseAction.WRITE_OFF
            self._story.append(f"Office runs '{told}': the account has {euros(draft.account.balance_minor)}")
            self._sign(draft.decision.kind, draft.decision.encode(), guest)

    def knows(self, band: Wristband) -> bool:
        return self._counters.cards[band] in self._cases().wristbands()

    def credit_top_ups(self, guest: Guest, band: Wristband, onto: Wristband) -> None:
        """Run `cases credit-top-up` for the wristband's top-ups that are known to be lost or untrusted."""
        card = self._counters.cards[onto]
        missing = Counter((tap.device, tap.amount) for tap in guest.lost_top_ups if tap.wristband is band)
        for (till, amount), count in missing.items():
            key = key_id(self._venue.enrolled[till].certificate.log_key)
            if credit := draft_top_up_credit(card, self._cases().account(card), key, amount, count):
                told = f'cases credit-top-up {onto.name} {amount / 100:.2f} --till "{till}" --count {count}'
                self._story.append(f"Office runs '{told}'")
                self._sign(Kind.TOP_UP_CREDIT, credit.encode(), guest)

    def revoke(self, station: Station, last_good: KnownHead | None, guests: list[Guest]) -> None:
        """Run `venue revoke`, with the cutoff `last_good` if the office has that entry, and otherwise `held`."""
        office, serial = self._venue.office, station.certificate.serial
        request: CutoffRequest = CutoffPreset.HELD
        if last_good is not None and complete(office.read_entry(last_good.log_id, last_good.seq)):
            request = [CutoffPosition(last_good.log_id.hex(), last_good.seq)]
        current = next((dict(statement.cut) for statement in office.trust.revocations.holding(serial)), None)
        cutoff = plan_cutoff(complete(read_history(office, serial)), request, current).cutoff
        if cutoff != current:
            number = office.trust.revocations.number(serial) + 1
            cut = "held" if request is CutoffPreset.HELD else "LOG:SEQ"
            self._story.append(f"Office runs 'venue revoke \"{station.name}\" --cut {cut}'")
            self._sign(Kind.REVOCATION, station.enrolled.venue.revoke(station.enrolled, cutoff, number=number), *guests)

    def _sign(self, kind: Kind, body: bytes, *guests: Guest) -> None:
        self._venue.publish(kind, body)
        self._venue.knowledge.add(self._venue.office.name, *guests)
        self._venue.sync()
