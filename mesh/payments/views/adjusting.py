"""Draft the adjustments that post missing and untrusted taps (docs/spec/adjustments.md).

What the records prove is drafted as it stands. Anything else has a :class:`Doubt`, and needs a :class:`Verdict`.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from enum import StrEnum

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Operation, Role
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.entries.transaction import CORRECTED, HASH_PREFIX_BYTES, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.membership.returns import may_have_mac_key
from mesh.payments.views.missing_taps import ReadEntry, wristband_source
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.sign_off import lost_serials
from mesh.payments.views.unfinished_top_ups import UnfinishedTopUp, listed_top_ups, unfinished_top_ups
from mesh.payments.views.workplaces import with_bar
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import superseding
from mesh.payments.views.wristbands.balance import direct_amounts
from mesh.payments.views.wristbands.gap_search import HistoryGap, search_history
from mesh.payments.views.wristbands.gap_split import CountAs, GapSplit, split_gap, split_returns
from mesh.payments.views.wristbands.losses import suspense_transactions
from mesh.payments.views.wristbands.overview import scan_wristbands
from mesh.payments.views.wristbands.replacements import replacements
from mesh.payments.views.wristbands.witnesses import WitnessedRecord, WriterProof


class Doubt(StrEnum):
    IN_SERVICE = "in_service"
    STOLEN_KEY = "stolen_key"
    UNTRUSTED = "untrusted"
    UNKNOWN_WRITER = "unknown_writer"
    UNKNOWN_AMOUNT = "unknown_amount"
    UNKNOWN_OPERATION = "unknown_operation"
    UNKNOWN_CREDIT = "unknown_credit"
    """A till's credit may be a ticket's or a replacement, for which it took no money."""
    UNKNOWN_NIGHT = "unknown_night"
    """The bar changed hands in the nights in question. This needs a night, not a verdict."""
    UNFINISHED = "unfinished"


class Verdict(StrEnum):
    ACCEPT = "accept"
    SALES_ONLY = "sales-only"
    """Accepts purchases, their voids, and as much of a reissue as was spent. Rejects top-ups, refunds and payouts."""
    REJECT = "reject"


@dataclass(frozen=True, slots=True)
class UnpostedTaps:
    """A gap, a tap in suspense, or an unfinished top-up. `draft` believes the records."""

    draft: ManagerAdjustment
    device: DeviceCertificate | None
    doubt: Doubt | None
    purchases_minor: int
    """The net change of the balance that counts under `Verdict.SALES_ONLY`."""
    last_night: int = 0
    """For a gap, the latest night in which it can have been made."""
    is_estimate: bool = False
    """True if even the change of the balance is uncertain, whichever doubt is named."""
    is_split_guessed: bool = False
    first_night: int = 0
    """For a gap, the earliest night, if it was made after its device had closed."""

    @property
    def nights(self) -> range:
        """The nights that are possible. The draft has the first that the device has not closed."""
        return range(
            min(self.first_night or self.draft.night, self.draft.night), max(self.draft.night, self.last_night) + 1
        )

    def decide(self, verdict: Verdict | None) -> ManagerAdjustment | None:
        """Return the adjustment to sign, if any. The verdict applies only in doubt."""
        if self.doubt is None:
            return self.draft
        return None if verdict is None or self.doubt in {Doubt.IN_SERVICE, Doubt.UNKNOWN_NIGHT} else self.under(verdict)

    def under(self, verdict: Verdict) -> ManagerAdjustment:
        if verdict is Verdict.ACCEPT:
            return self.draft
        change_minor = self.purchases_minor if verdict is Verdict.SALES_ONLY else 0
        return replace(
            self.draft,
            wristband_minor=change_minor if self.draft.wristband_minor else 0,
            sales_minor=0 if self.draft.gap is None else -change_minor,
            top_ups_minor=0,
        )


class TapSearch:
    """Finds unposted taps in a snapshot of the views.

    Args:
        given_up: Devices to treat as written off, besides those that are.
        bar: The device to which the manager attributes the gaps whose writer is in doubt.
        count_as: The manager's choice for amounts whose operation is in doubt.
    """

    def __init__(
        self,
        views: DeviceViews,
        read_entry: ReadEntry,
        given_up: Collection[DeviceCertificate] = (),
        bar: DeviceCertificate | None = None,
        count_as: CountAs | None = None,
    ) -> None:
        self._count_as = count_as
        self._views, self._source, self._bar = views, wristband_source(views, read_entry), bar
        self._nights, self._log_ids = find_nights(views), views.cards.log_ids()
        self._index = NightIndex(self._nights)
        self._devices = {device.serial: device for device in views.devices.all()}
        sign_offs = [one.body for one in views.closes.sign_offs() if one.body.type is not SignOffType.CLOSED]
        revoked = views.trust.revocations.serials()
        listed = listed_top_ups(views).values()
        self._unfinished = {one.tap.card: one for one in listed if not one.is_refund}
        self._torn_refunds = {(one.tap.card, one.serial) for one in listed if one.is_refund}
        prices = views.catalogue.current() if rules_of(views.money_rules()).returns_deposits else None
        self._deposits_minor = {one.price_minor for one in (prices.deposits if prices else ()) if one.price_minor}
        self._named = {device.serial for device in given_up}
        gone = self._named | lost_serials(views, self._nights)
        self._given_up = gone | {one.serial for one in sign_offs}
        self._lost_keys = {one.log_key for one in self._devices.values() if one.serial in gone and one.roles & SELLING}
        unclosed = {part.device.serial for night in self._nights for part in night.devices if not part.close}
        self._may_lack_top_ups = any(
            Role.TILL in one.roles and (one.serial in gone or one.serial in unclosed) for one in self._devices.values()
        )
        self._is_mac_key_stolen = any(
            may_have_mac_key(self._devices.get(serial), views.venue.document())
            for serial in filter(views.returns.is_missing, revoked)
        )

    def find(self, cards: Iterable[bytes] | None = None, *, with_posted: bool = False) -> list[UnpostedTaps]:
        """Search some wristbands, or all. `with_posted` includes earlier adjustments, so that they can be revised."""
        unfinished = list(unfinished_top_ups(self._views, with_posted=with_posted))
        if cards is None:
            overview = scan_wristbands(self._views.tables, self._views.trust, {}, self._views.money_rules())
            cards = {*overview.plain_with_gaps, *overview.others, *self._views.cards.sightings.all_cards()}
            cards |= {one.tap.card for one in unfinished}
        wanted = set(cards)
        found = [one for card in sorted(wanted) for one in self._search(card, with_posted=with_posted)]
        return found + [self._of_unfinished(one) for one in unfinished if one.tap.card in wanted]

    def _search(self, card: bytes, *, with_posted: bool) -> Iterator[UnpostedTaps]:
        cards = self._views.cards
        account = cards.account(card)
        posted = {signed.body.subject for signed in account.adjustments}
        credit_minor = sum(credit.amount_minor for credit in account.borne if credit.is_top_up)
        synced_minor = sum(txn.amount_minor for txn in account.counted if txn.operation == CORRECTED)
        shortfall_minor = sum(direct_amounts(account)) - synced_minor
        cancelled = Counter[int]()
        for gap in search_history(cards, card, self._witnesses(card)):
            is_wanted = not gap.is_filled or (with_posted and gap.record.hash in posted)
            shortfall_minor -= gap.change_minor if gap.is_cancelled else 0
            on_copies_minor = cancelled[gap.extent.last_seq]  # A write with the same counter is on another chip.
            cancelled[gap.extent.last_seq] -= gap.change_minor if gap.is_cancelled else 0
            is_sync = _may_sync_balance(gap, shortfall_minor - on_copies_minor)
            if is_wanted and not (gap.is_cancelled or gap.is_untrusted):
                for found in self._of_gap(_without_credit(gap) if is_sync else gap, credit_minor):
                    credit_minor -= max(0, found.draft.top_ups_minor)
                    yield replace(found, draft=superseding(account, found.draft))
            shortfall_minor = 0 if is_sync else shortfall_minor
        for txn in suspense_transactions(account, set(filter(cards.is_aborted, account.uncounted))):
            if with_posted or txn.written not in posted:
                yield self._of_untrusted(card, account, txn)

    def _witnesses(self, card: bytes) -> list[WitnessedRecord]:
        """Add what revoked devices saw after their cutoff, if a trusted device signed it: no thief can forge that."""
        cards = self._views.cards
        applies = rules_of(cards.rules()).counts_all_sightings and card in cards.cards()
        seen = map(self._source.verify, cards.sightings.uncounted_records(card) if applies else ())
        return [*self._source.witnesses(card), *(one for one in seen if one.log_key is not None)]

    def _of_gap(self, gap: HistoryGap, credit_minor: int) -> Iterator[UnpostedTaps]:
        doubt = self._doubt(gap)
        # A device that has aborted the last write still has its log, so another one made the earlier writes.
        writers = gap.witness.writers if not gap.is_aborted else self._lost_devices()
        device = max(writers, key=lambda one: (one.serial in self._named, one.serial in self._given_up), default=None)
        if doubt is not None and self._bar is not None and not self._extra_roles(gap):
            device = self._bar
        split = self._split(gap, device, credit_minor)
        may_be_cashless = split.top_ups_minor > max(0, credit_minor) and self._may_be_cashless(gap)
        is_unknown = may_be_cashless and self._count_as not in {CountAs.CASH, CountAs.TICKET}
        torn = self._unfinished.get(gap.card)  # Only an adjustment with the same till, or none, replaces that top-up.
        count_as = self._count_as or (CountAs.TICKET if torn and torn.is_ticket else None)
        is_ticket = may_be_cashless and count_as is CountAs.TICKET and (torn is None or torn.is_ticket)
        doubt, is_estimate = doubt or (Doubt.UNKNOWN_CREDIT if is_unknown else None), is_unknown or _is_estimate(gap)
        for found in self._drafts(gap, device, doubt, split, is_ticket=is_ticket):
            yield replace(
                found,
                draft=replace(found.draft, serial=None) if is_ticket and found.draft.top_ups_minor else found.draft,
                first_night=self._night_of_gap(
                    gap, device, may_reopen=rules_of(self._views.money_rules()).confirms_reopenings
                ),
                last_night=self._last_night(gap),
                is_estimate=is_estimate,
                is_split_guessed=split.is_guess,
            )

    def _may_be_cashless(self, gap: HistoryGap) -> bool:
        """Return True if a credit in this gap may be a replacement or a ticket's. Records do not tell."""
        is_possible = gap.extent.first_seq == 1 or self._views.tickets.is_used
        return is_possible and rules_of(self._views.money_rules()).recognises_cashless_credits

    def _split(self, gap: HistoryGap, device: DeviceCertificate | None, credit_minor: int) -> GapSplit:
        sales = (txn for txn in self._views.cards.account(gap.card).counted if txn.operation == Operation.SALE)
        own = (txn for txn in sales if device and self._views.trust.author(self._log_ids[txn.log]) == device.serial)
        voidable_minor = [txn.amount_minor for txn in own]
        split = split_gap(
            gap,
            SELLING if device is None else device.roles,
            self._other_roles(gap),
            voidable_minor=voidable_minor,
            credited_minor=credit_minor,
            count_as=None if self._count_as is CountAs.TICKET else self._count_as,
        )
        if device is None or not self._deposits_minor:
            return split
        if Role.TILL in device.roles and self._count_as is not CountAs.DEPOSITS:
            may_be_return = Role.READER in device.roles and gap.extent.first_seq > 1 and split.top_ups_minor > 0
            return split._replace(is_guess=split.is_guess or (may_be_return and self._count_as is None))
        if (gap.card, device.serial) in self._torn_refunds:  # Only a credit that names its bar replaces that refund.
            return split
        has_lost_till = any(Role.TILL in one.roles for one in self._lost_devices())
        return split_returns(
            gap,
            split,
            self._deposits_minor,
            voidable_minor=voidable_minor,
            has_lost_till=has_lost_till,
            count_as=self._count_as,
        )

    def _drafts(
        self,
        gap: HistoryGap,
        device: DeviceCertificate | None,
        doubt: Doubt | None,
        split: GapSplit,
        *,
        is_ticket: bool,
    ) -> Iterator[UnpostedTaps]:
        roles, aborting = SELLING if device is None else device.roles, self._views.cards.aborting_keys(gap.record.hash)
        sales_minor, top_ups_minor, is_guess, returns_minor = split
        if self._is_all_cancelled(gap):
            yield UnpostedTaps(self._draft(gap, None, 0, 0), None, None, 0)
        elif gap.writes == 1 and any(writer.log_key in aborting for writer in gap.witness.writers):
            yield UnpostedTaps(self._draft(gap, None, 0, 0), device, Doubt.UNTRUSTED, 0)  # Its abort is untrusted.
        elif (top_ups_minor and Role.TILL not in roles) or (sales_minor and Role.READER not in roles):
            for role, amounts in ((Role.READER, (sales_minor, 0)), (Role.TILL, (0, top_ups_minor))):
                draft = self._draft(gap, device, *amounts) if role in roles else self._draft_other(gap, role, *amounts)
                yield UnpostedTaps(draft, device, doubt or Doubt.UNKNOWN_WRITER, -draft.sales_minor)
        else:
            doubt = doubt or (Doubt.UNKNOWN_OPERATION if is_guess else None)
            ticket_minor = top_ups_minor if is_ticket and sales_minor else 0  # The bar keeps only its sales.
            draft = self._draft(gap, device, sales_minor, top_ups_minor - ticket_minor)
            second = self._draft(gap, device, -returns_minor, ticket_minor)
            second = replace(second, serial=None) if returns_minor else second
            if returns_minor and not sales_minor:
                draft, second = second, draft
            second, apart_minor = replace(second, subject=_second_subject(gap)), second.wristband_minor
            yield UnpostedTaps(draft, device, doubt, min(0, max(gap.change_minor - apart_minor, -sales_minor)))
            adjustments = self._views.cards.account(gap.card).adjustments
            if apart_minor or any(one.body.subject == second.subject for one in adjustments):
                yield UnpostedTaps(second, device, doubt, 0)

    def _draft(
        self, gap: HistoryGap, device: DeviceCertificate | None, sales_minor: int, top_ups_minor: int
    ) -> ManagerAdjustment:
        change_minor = top_ups_minor - sales_minor
        return ManagerAdjustment(
            reason=Reason.MISSING_TAPS,
            subject=gap.record.hash,
            card=gap.card,
            wristband_minor=max(0, change_minor) if gap.is_disputed else change_minor,
            serial=None if device is None else device.serial,
            sales_minor=sales_minor,
            top_ups_minor=top_ups_minor,
            night=self._night_of_gap(gap, device),
            gap=gap.extent,
        )

    def _draft_other(self, gap: HistoryGap, role: Role, sales_minor: int, top_ups_minor: int) -> ManagerAdjustment:
        """Draft the part of a gap that its last writer cannot have made. It covers only the earlier writes."""
        lost = {device.log_key: device for device in self._lost_devices() if role in device.roles}
        only = next(iter(lost.values())) if len(lost) == 1 else None
        draft = self._draft(gap, self._bar or only, sales_minor, top_ups_minor)
        return replace(draft, subject=_second_subject(gap))

    def _other_roles(self, gap: HistoryGap) -> set[Role]:
        """Return the roles of the devices that may have made a gap's earlier writes."""
        if gap.writes == 1 or self._bar is not None:
            return self._extra_roles(gap)
        has_lost_reader = any(Role.READER in device.roles for device in self._lost_devices())
        applies = {
            Role.TILL: gap.change_minor > 0 or self._may_lack_top_ups,
            Role.READER: has_lost_reader and gap.record.balance > 0,
        }
        return {role for role, is_true in applies.items() if is_true}

    def _extra_roles(self, gap: HistoryGap) -> set[Role]:
        """Return the roles that the manager's bar adds to the last writer's. It then gets only their part."""
        if self._bar is None or gap.writes == 1 or gap.is_aborted or not gap.witness.writers:
            return set()
        return set(self._bar.roles & SELLING).difference(*(writer.roles for writer in gap.witness.writers))

    def _is_all_cancelled(self, gap: HistoryGap) -> bool:
        """Return True if the gap is a run of aborted writes. Its record identifies only the last two of them."""
        if not (gap.is_aborted and self._views.cards.is_parent_aborted(gap.record.parent)):
            return False
        return gap.writes == 2 or all(part.close for night in self._nights for part in night.devices)

    def _lost_devices(self) -> list[DeviceCertificate]:
        return [device for device in self._devices.values() if device.log_key in self._lost_keys]

    def _doubt(self, gap: HistoryGap) -> Doubt | None:
        witness = gap.witness
        writers = self._lost_devices() if gap.is_aborted else witness.writers
        keys, is_signed = {one.log_key for one in writers}, witness.proof is WriterProof.SIGNATURE
        is_stolen = any(self._views.returns.is_missing(one.serial) for one in writers)
        applies = {
            Doubt.IN_SERVICE: bool(witness.writers) and self._given_up.isdisjoint(one.serial for one in writers),
            Doubt.STOLEN_KEY: is_stolen or not gap.is_corroborated or (self._is_mac_key_stolen and not is_signed),
            Doubt.UNKNOWN_AMOUNT: _is_estimate(gap),
            Doubt.UNKNOWN_WRITER: (
                len(keys) != 1 or witness.proof is WriterProof.NONE or (gap.writes > 1 and bool(self._lost_keys - keys))
            ),
        }
        return next((doubt for doubt, is_true in applies.items() if is_true), None)

    def _night_of_gap(self, gap: HistoryGap, device: DeviceCertificate | None, *, may_reopen: bool = False) -> int:
        """Records have no time. Take the device's first unclosed night between the taps before and after the gap."""
        taps = (
            (decode_record(written).seq, self._night_of(txn))
            for txn, written in self._views.cards.taps(gap.card)
            if txn.operation != MOVED_AWAY
        )
        last = self._last_night(gap)
        first = min(last, max((night for seq, night in taps if seq < gap.extent.first_seq), default=1))
        parts = ((one.number, one.part_of(device.serial)) for one in self._nights[first - 1 : last] if device)
        possible = ((night, part) for night, part in parts if part and part.current_night <= night)
        return next((night for night, part in possible if may_reopen or not part.close), last)

    def _last_night(self, gap: HistoryGap) -> int:
        return self._index.newest if gap.witness.tap is None else self._night_of(gap.witness.tap)

    def _night_of(self, txn: Transaction) -> int:
        return self._index.night_of(self._log_ids[txn.log], txn.seq)

    def _of_unfinished(self, top_up: UnfinishedTopUp) -> UnpostedTaps:
        till, tap, money, _ = top_up
        # The organiser bears returned deposits. They are listed as refunds, of which only a till has other kinds.
        is_refund, is_till = tap.operation is Operation.REFUND, Role.TILL in till.roles
        is_ambiguous = is_refund and is_till and bool(self._deposits_minor)
        is_deposit = self._count_as is CountAs.DEPOSITS if is_ambiguous else is_refund and not is_till
        draft = ManagerAdjustment(
            reason=Reason.MISSING_TAPS,
            subject=tap.tap_id,
            card=tap.card,
            wristband_minor=tap.amount_minor,
            serial=None if is_deposit else top_up.serial,
            sales_minor=-tap.amount_minor if top_up.is_refund else 0,
            top_ups_minor=0 if top_up.is_refund else tap.amount_minor,
            night=self._index.night_of(money.log_id, money.seq) if money and money.seq else self._index.newest,
            gap=UNFINISHED_TOP_UP,
        )
        if draft.serial and money and (genesis := self._views.closes.geneses.get(money.log_id)):
            draft = with_bar(self._views, till, draft, self._views.venue.bars().stated(genesis))
        draft = superseding(self._views.cards.account(tap.card), draft)
        voided_minor = tap.amount_minor if tap.operation is Operation.VOID else 0
        is_guess = is_ambiguous and self._count_as is None
        return UnpostedTaps(draft, till, Doubt.UNFINISHED, voided_minor, is_split_guessed=is_guess)

    def _of_untrusted(self, card: bytes, account: WristbandAccount, txn: Transaction) -> UnpostedTaps:
        serial = self._views.trust.author(self._log_ids[txn.log])
        draft = ManagerAdjustment(
            reason=Reason.UNTRUSTED_TAP,
            subject=txn.written,
            card=card,
            wristband_minor=txn.delta_minor,
            serial=serial,
            night=self._night_of(txn),
        )
        purchases_minor = _purchase_minor(txn)
        if txn.operation in {Operation.REISSUE, MOVED_AWAY}:
            (new,) = replacements(self._views.cards, card, [txn])
            purchases_minor = min(txn.amount_minor, self._uncovered_minor(new)) * (1 if new == card else -1)
        device = None if serial is None else self._devices.get(serial)
        return UnpostedTaps(superseding(account, draft), device, Doubt.UNTRUSTED, purchases_minor)

    def _uncovered_minor(self, card: bytes) -> int:
        """Return a wristband's overdraft if only the purchases among its untrusted taps count."""
        account = self._views.cards.own_account(card)
        untrusted = suspense_transactions(account, set(filter(self._views.cards.is_aborted, account.uncounted)))
        decided = (one.body.wristband_minor for one in account.adjustments if one.body.reason is Reason.UNTRUSTED_TAP)
        return max(0, sum(decided) - account.balance_minor - sum(map(_purchase_minor, untrusted)))


def _purchase_minor(txn: Transaction) -> int:
    return txn.delta_minor if txn.operation in {Operation.SALE, Operation.VOID} else 0


def _is_estimate(gap: HistoryGap) -> bool:
    return gap.is_aborted or not gap.is_change_exact


def _second_subject(gap: HistoryGap) -> bytes:
    return hashlib.sha256(gap.record.hash).digest()[:HASH_PREFIX_BYTES]


def _may_sync_balance(gap: HistoryGap, shortfall_minor: int) -> bool:
    """Return True if a till credited exactly what the chip lacked of its account, which moves no money."""
    is_at_till = any(Role.TILL in writer.roles for writer in gap.witness.writers)
    return is_at_till and not gap.is_cancelled and gap.amounts.credited_minor == shortfall_minor > 0


def _without_credit(gap: HistoryGap) -> HistoryGap:
    change_minor = gap.change_minor - (gap.amounts.credited_minor or 0)
    return replace(
        gap, amounts=replace(gap.amounts, credited_minor=0), change_minor=change_minor, is_change_exact=False
    )
