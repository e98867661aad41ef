"""Find the taps that no account includes, and draft the adjustments that would post them. There are three kinds:

* A *gap* is a series of writes that a wristband's records show, but whose entries are missing (:mod:`.gap_drafts`).
* An *untrusted* tap has an entry that does not count. Its amount is in suspense (spec/money.md, "Postings").
* An *unfinished* credit was interrupted, and the guest did not present the wristband again.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final, Self

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Operation, Role
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.transaction import CORRECTED, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.adjusting.gap_drafts import GapDrafter
from mesh.payments.views.adjusting.nights import TapNights
from mesh.payments.views.adjusting.unposted import Doubt, UnpostedTaps
from mesh.payments.views.adjusting.voided_deposits import split_refund, split_void
from mesh.payments.views.adjusting.writers import GapWriters
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.missing_taps import ReadEntry, wristband_source
from mesh.payments.views.night.clock_reports import ClockReports
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.night.lost_devices import lost_serials
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.unfinished_top_ups import UnfinishedTopUp, adjustment_for, unfinished_top_ups
from mesh.payments.views.workplaces import with_bar
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import superseding
from mesh.payments.views.wristbands.allowance import is_interrupted_allowance
from mesh.payments.views.wristbands.balance import direct_amounts
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.payments.views.wristbands.gap_search import HistoryGap, search_history
from mesh.payments.views.wristbands.gap_split import CountAs
from mesh.payments.views.wristbands.losses import suspense_transactions
from mesh.payments.views.wristbands.overview import scan_wristbands
from mesh.payments.views.wristbands.replacements import replacements
from mesh.payments.views.wristbands.witnesses import WitnessedRecord
from mesh.progress import track
from mesh.values import replace

_ANY_TILL: Final = b""


class TapSearch:
    """Finds unposted taps in a snapshot of the views.

    Args:
        given_up: Devices to treat as written off, besides those that are.
        bar: The device to which the manager attributes the gaps whose writer is in doubt.
        count_as: The manager's choice for amounts whose operation is in doubt.
        clocks: They show that a written-off device was found, even if its clock stood still.
    """

    def __init__(
        self,
        views: DeviceViews,
        read_entry: ReadEntry,
        given_up: Collection[DeviceCertificate] = (),
        bar: DeviceCertificate | None = None,
        count_as: CountAs | None = None,
        *,
        clocks: ClockReports | None = None,
    ) -> None:
        self._views = views
        self._read_entry = read_entry
        self._count_as = count_as
        self._source = wristband_source(views, read_entry)
        self._devices = {device.serial: device for device in views.devices.all()}
        self._deposits_minor = _deposit_prices_minor(views)
        self._credits_syncs = rules_of(views.money_rules()).attributes_lost_taps
        nights = find_nights(views)
        self._nights = TapNights(views, nights)
        writers = GapWriters(views, nights, lost_serials(views, nights, clocks), given_up, bar)
        self._drafter = GapDrafter(views, writers, self._nights, deposits_minor=self._deposits_minor, count_as=count_as)

    @classmethod
    def of(
        cls,
        holdings: Holdings,
        given_up: Collection[DeviceCertificate] = (),
        bar: DeviceCertificate | None = None,
        count_as: CountAs | None = None,
    ) -> Self:
        return cls(holdings.views, entry_reader(holdings), given_up, bar, count_as, clocks=ClockReports(holdings))

    def find(self, cards: Iterable[bytes] | None = None, *, with_posted: bool = False) -> list[UnpostedTaps]:
        """Search some wristbands, or all. `with_posted` includes earlier adjustments, so that they can be revised."""
        wanted = None if cards is None else set(cards)
        listed = list(unfinished_top_ups(self._views, with_posted=True, only=wanted))
        unfinished = [top_up for top_up in listed if with_posted or not adjustment_for(self._views.cards, top_up)]
        torn = {top_up.tap.card: top_up for top_up in listed if not top_up.is_refund}
        refunds = {top_up.tap.card: top_up for top_up in listed if top_up.is_refund and not top_up.is_owed_rest}
        if wanted is None:
            overview = scan_wristbands(self._views.tables, self._views.trust, {}, self._views.money_rules())
            wanted = {*overview.plain_with_gaps, *overview.others, *self._views.cards.sightings.all_cards()}
            wanted |= {top_up.tap.card for top_up in unfinished}
        found = [
            taps
            for card in track(sorted(wanted), "Searching for missing taps")
            for taps in self._search(card, torn.get(card), refunds.get(card), with_posted=with_posted)
        ]
        for top_up in unfinished:
            found += self._draft_unfinished(top_up)
        return found

    def _search(
        self, card: bytes, torn: UnfinishedTopUp | None, torn_refund: UnfinishedTopUp | None, *, with_posted: bool
    ) -> Iterator[UnpostedTaps]:
        cards = self._views.cards
        account = cards.account(card)
        posted = {signed.body.subject for signed in account.adjustments}
        # A manager's credits for lost top-ups explain the gaps' top-ups, oldest first, until they are used up.
        credited_minor = _credited_top_ups_minor(account)
        gaps = list(map(_with_renewed_spending, search_history(cards, card, self._witnesses(card))))
        if rules_of(account.rules).attributes_lost_taps:
            gaps = [replace(gap, change_minor=gap.change_minor + gap.overstated_minor) for gap in gaps]
        repeats = filter(None, map(self._drafter.draft_repeat, gaps))
        wanted = (repeat for repeat in repeats if with_posted or repeat.draft.subject not in posted)
        for repeat in (*wanted, *self._drafter.withdraw_repeats(card)):
            yield replace(repeat, draft=superseding(account, repeat.draft))
        if torn_refund:
            gaps, _ = self._without_torn_write(gaps, torn_refund)
        repeatable_minor = 0
        if torn:
            gaps, repeatable_minor = self._without_torn_write(gaps, torn)
        remaining = _drop_aborts_and_balance_syncs(
            gaps, _chip_shortfall_minor(account), is_credited=self._credits_syncs
        )
        for gap, sync_minor in remaining:
            if gap.is_untrusted:
                continue  # It has an entry, from which it is drafted below.
            is_revised = with_posted and gap.record.hash in posted
            if gap.is_filled and not is_revised:
                for found in self._drafter.follow_own_history(gap):
                    yield replace(found, draft=superseding(account, found.draft))
                continue
            first, *others = self._drafter.draft_gap(gap.from_own_history(), credited_minor)
            may_be_payout = first.draft.sales_minor > 0 and _may_empty_account(gap, _chip_excess_minor(account, gaps))
            first = replace(first, balance_sync_minor=0 if self._credits_syncs else sync_minor)
            first = replace(first, may_be_payout=may_be_payout, hidden_minor=gap.from_own_history().hidden_minor)
            for found in (first, *others):
                credited_minor -= max(0, found.draft.top_ups_minor)
                unpaid_minor = _maybe_unpaid_minor(found.draft, sync_minor, repeatable_minor)
                yield replace(found, draft=superseding(account, found.draft), maybe_unpaid_minor=unpaid_minor)
        for txn in self._in_suspense(account):
            if with_posted or txn.written not in posted:
                yield self._draft_untrusted(card, account, txn)

    def _without_torn_write(self, gaps: list[HistoryGap], torn: UnfinishedTopUp) -> tuple[list[HistoryGap], int]:
        """A torn credit has an adjustment of its own, so the gap that has its write must not post it again.

        Also return how much of it the gaps may still repeat.
        """
        for within in gaps:
            if left_out_minor := self._drafter.torn_within_minor(within, torn):
                gaps = [_without_credit(gap, left_out_minor) if gap is within else gap for gap in gaps]
                return gaps, torn.tap.amount_minor - left_out_minor or torn.tap.amount_minor
        return gaps, torn.tap.amount_minor

    def _witnesses(self, card: bytes) -> list[WitnessedRecord]:
        """Add what revoked devices saw after their cutoff, if a trusted device signed it: no thief can forge that."""
        cards = self._views.cards
        witnesses = self._source.witnesses(card)
        if not rules_of(cards.rules()).counts_all_sightings or card not in cards.cards():
            return witnesses
        seen = map(self._source.verify, cards.sightings.uncounted_records(card))
        return witnesses + [witness for witness in seen if witness.log_key is not None]

    def _in_suspense(self, account: WristbandAccount) -> tuple[Transaction, ...]:
        aborted = set(filter(self._views.cards.is_aborted, account.uncounted))
        return suspense_transactions(account, aborted)

    def _draft_unfinished(self, top_up: UnfinishedTopUp) -> Iterator[UnpostedTaps]:
        tap = top_up.tap
        draft = ManagerAdjustment(
            reason=Reason.MISSING_TAPS,
            subject=tap.tap_id,
            card=tap.card,
            wristband_minor=tap.amount_minor,
            serial=top_up.serial,
            night=self._nights.of_unfinished(top_up),
            gap=UNFINISHED_TOP_UP,
        )
        if top_up.is_refund:
            draft = replace(draft, sales_minor=-tap.amount_minor)
        else:
            draft = replace(draft, top_ups_minor=tap.amount_minor)

        # The organiser bears returned deposits. Earlier releases listed only a refund, which may be one at a till.
        is_till = Role.TILL in top_up.till.roles
        is_unexplained = tap.operation is Operation.REFUND and top_up.deposits_minor is None
        is_deposit = is_unexplained and not is_till
        may_be_deposit = is_unexplained and is_till and bool(self._deposits_minor)
        may_be_deposit &= not is_interrupted_allowance(draft)
        if is_deposit or (may_be_deposit and self._count_as is CountAs.DEPOSITS):
            draft = replace(draft, serial=None)

        if draft.serial and top_up.money:
            genesis = self._views.closes.geneses.get(top_up.money.log_id)
            if genesis is not None:
                draft = with_bar(self._views, top_up.till, draft, self._views.venue.bars().stated(genesis))
        cards = self._views.cards
        is_void = tap.operation is Operation.VOID
        may_have_deposits = top_up.deposits_minor is None and self._deposits_minor  # An owed rest states none.
        is_split = is_void and may_have_deposits and rules_of(cards.rules()).splits_unfinished_voids
        parts = split_void(cards, self._read_entry, draft) if is_split else [draft]
        if tap.operation is Operation.REFUND and top_up.deposits_minor:
            parts = split_refund(draft, top_up.deposits_minor)
        for part in parts:
            yield UnpostedTaps(
                draft=superseding(cards.account(tap.card), part),
                device=top_up.till,
                doubt=Doubt.UNFINISHED,
                purchases_minor=part.wristband_minor if is_void else 0,
                is_split_guessed=may_be_deposit and self._count_as is None,
            )

    def _draft_untrusted(self, card: bytes, account: WristbandAccount, txn: Transaction) -> UnpostedTaps:
        serial = self._views.trust.author(self._views.cards.log_id(txn))
        draft = ManagerAdjustment(
            reason=Reason.UNTRUSTED_TAP,
            subject=txn.written,
            card=card,
            wristband_minor=txn.delta_minor,
            serial=serial,
            night=self._nights.of_tap(txn),
        )
        purchases_minor = _purchase_minor(txn)
        if txn.operation in {Operation.REISSUE, MOVED_AWAY}:
            # Accepting only purchases moves just enough from the old wristband to pay for what the new one has spent.
            (replacement,) = replacements(self._views.cards, card, [txn])
            spent_minor = min(txn.amount_minor, self._uncovered_minor(replacement))
            purchases_minor = spent_minor if card == replacement else -spent_minor
        device = None if serial is None else self._devices.get(serial)
        suspects = frozenset(() if serial is None else [serial])
        return UnpostedTaps(superseding(account, draft), device, Doubt.UNTRUSTED, purchases_minor, suspects=suspects)

    def _uncovered_minor(self, card: bytes) -> int:
        """Return a wristband's overdraft if only the purchases among its untrusted taps count."""
        account = self._views.cards.own_account(card)
        adjustments = (signed.body for signed in account.adjustments)
        decided_minor = sum(body.wristband_minor for body in adjustments if body.reason is Reason.UNTRUSTED_TAP)
        purchases_minor = sum(map(_purchase_minor, self._in_suspense(account)))
        balance_minor = account.balance_minor - decided_minor + purchases_minor
        return max(0, -balance_minor)


def find_decided(
    holdings: Holdings,
    is_wanted: Callable[[ManagerAdjustment], bool] = lambda posted: True,
    *,
    only: Iterable[bytes] | None = None,
) -> Iterator[tuple[UnpostedTaps, ManagerAdjustment]]:
    """Draft the taps of adjustments again, because those store neither their doubt nor what they reject."""
    views = holdings.views
    bodies = (signed.body for signed in views.cards.adjustments(Reason.MISSING_TAPS, Reason.UNTRUSTED_TAP, only=only))
    decided = {(body.card, body.subject): body for body in bodies}
    cards = {body.card for body in decided.values() if is_wanted(body)}
    credits_minor = {card: _credits_by_till(views, card) for card in cards}
    for taps in TapSearch.of(holdings).find(cards, with_posted=True):
        draft = taps.draft
        posted = decided.get((draft.card, draft.subject))
        if posted is None:
            continue
        # A top-up that a manager has credited by itself counts already, so the rejection withholds only the rest.
        rejected_minor = draft.top_ups_minor - posted.top_ups_minor if draft.gap else taps.rejected_minor(posted)
        till = key_id(taps.device.log_key) if taps.device is not None else _ANY_TILL
        counted_minor = _take_credits(
            credits_minor[draft.card],
            rejected_minor,
            till,
            has_other_writers=bool(draft.gap and draft.gap.first_seq < draft.gap.last_seq),
        )
        draft = replace(draft, wristband_minor=draft.wristband_minor - counted_minor)
        if draft.gap:
            draft = replace(draft, top_ups_minor=draft.top_ups_minor - counted_minor)
        if is_wanted(posted):
            yield replace(taps, draft=draft), posted


def _credits_by_till(views: DeviceViews, card: bytes) -> Counter[bytes]:
    """Return what managers have credited for a wristband's lost top-ups, by the key id of their till."""
    account = views.cards.account(card)
    tills = {signed.entry_id: signed.body.till for signed in account.top_up_credits}
    is_by_till = rules_of(account.rules).attributes_lost_taps
    credits_minor = Counter[bytes]()
    for credit in account.borne:
        if credit.is_top_up:
            credits_minor[tills[credit.entry_id] if is_by_till else _ANY_TILL] += credit.amount_minor
    return credits_minor


def _take_credits(credits_minor: Counter[bytes], wanted_minor: int, till: bytes, *, has_other_writers: bool) -> int:
    """Use up that till's credits. Any other till may have made the earlier writes of a gap."""
    taken_minor = 0
    for source in (till, *(credits_minor if has_other_writers else [_ANY_TILL])):
        part_minor = max(0, min(wanted_minor - taken_minor, credits_minor[source]))
        credits_minor[source] -= part_minor
        taken_minor += part_minor
    return taken_minor


def _credited_top_ups_minor(account: WristbandAccount) -> int:
    return sum(credit.amount_minor for credit in account.borne if credit.is_top_up)


def _deposit_prices_minor(views: DeviceViews) -> set[int]:
    if not rules_of(views.money_rules()).returns_deposits:
        return set()
    prices = views.catalogue.current()
    if not prices:
        return set()
    return {deposit.price_minor for deposit in prices.deposits if deposit.price_minor}


def _purchase_minor(txn: Transaction) -> int:
    return txn.delta_minor if txn.operation in {Operation.SALE, Operation.VOID} else 0


def _with_renewed_spending(gap: HistoryGap) -> HistoryGap:
    """If a gap's first write renewed the offline limits, its last record counts exactly the gap's debits."""
    is_renewed_first = gap.writes > 1 and gap.record.allowance_seq == gap.extent.first_seq - 1
    credited_minor = gap.change_minor + gap.record.spent
    if gap.amounts.credited_minor is None and gap.is_change_exact and is_renewed_first and credited_minor >= 0:
        return replace(gap, amounts=replace(gap.amounts, spent_minor=gap.record.spent, credited_minor=credited_minor))
    return gap


def _chip_shortfall_minor(account: WristbandAccount) -> int:
    """Return what the account has gained without a tap, and no known balance sync has written to the chip."""
    synced_minor = sum(txn.amount_minor for txn in account.counted if txn.operation == CORRECTED)
    return sum(direct_amounts(account)) - synced_minor


def _drop_aborts_and_balance_syncs(
    gaps: Iterable[HistoryGap], shortfall_minor: int, *, is_credited: bool
) -> Iterator[tuple[HistoryGap, int]]:
    """Yield the gaps without cancelled taps, each with its credit if that may be a balance sync.

    A balance sync raises the chip to its account, and moves no money. A top-up of that amount leaves the same record,
    so the guest is credited, and the venue risks that amount (spec/adjustments.md, "What the office drafts"). Earlier
    rules leave it out. Either way, a manager must decide. `shortfall_minor` is what the chip lacked before these gaps.

    For example, a manager has added 5.00 to the account, and a sale of 3.00 was cancelled after it had reached the
    chip. A till's credit of 8.00 in a later gap may then be a balance sync. A credit of 5.00 or 10.00 is none.
    """
    cancelled_debits_by_seq = Counter[int]()
    for gap in gaps:
        if gap.is_cancelled:
            debit_minor = -gap.change_minor
            shortfall_minor += debit_minor
            cancelled_debits_by_seq[gap.extent.last_seq] += debit_minor
            continue
        # A cancelled write with the same counter is on another chip, so this one does not lack its amount.
        on_copies_minor = cancelled_debits_by_seq[gap.extent.last_seq]
        if _may_sync_balance(gap, shortfall_minor - on_copies_minor):
            sync_minor, shortfall_minor = shortfall_minor - on_copies_minor, 0
            yield _without_credit(gap, 0 if is_credited else sync_minor), sync_minor
        else:
            yield gap, 0


def _may_sync_balance(gap: HistoryGap, shortfall_minor: int) -> bool:
    """Return True if a till credited exactly what the chip lacked of its account."""
    is_at_till = any(Role.TILL in writer.roles for writer in gap.witness.writers)
    return is_at_till and shortfall_minor > 0 and gap.amounts.credited_minor == shortfall_minor


def _maybe_unpaid_minor(draft: ManagerAdjustment, sync_minor: int, torn_minor: int) -> int:
    """Return the part of a gap's top-ups that may be a balance sync, or the write or sync of a torn top-up."""
    return next((minor for minor in (sync_minor, torn_minor) if 0 < minor <= draft.top_ups_minor), 0)


def _chip_excess_minor(account: WristbandAccount, gaps: Iterable[HistoryGap]) -> int:
    """Return the most that the chip can ever have shown beyond its account, even through a debit that was withdrawn."""
    bodies = (signed.body for signed in signed_adjustments(account.claims))
    adjusted = [body.wristband_minor for body in bodies if not body.posts_taps and body.reason is not Reason.EXPIRY]
    carried = [carried.amount_minor for carried in account.carried]
    cancelled = [-gap.change_minor for gap in gaps if gap.is_cancelled]
    return -sum(min(0, amount_minor) for amount_minor in (*adjusted, *carried, *cancelled))


def _may_empty_account(gap: HistoryGap, excess_minor: int) -> bool:
    """Return True if a till left no more than the chip may have shown beyond its account, as a payout does."""
    is_at_till = any(Role.TILL in writer.roles for writer in gap.witness.writers)
    return is_at_till and 0 < gap.record.balance <= excess_minor


def _without_credit(gap: HistoryGap, left_out_minor: int) -> HistoryGap:
    credited_minor = gap.amounts.credited_minor
    return replace(
        gap,
        amounts=replace(gap.amounts, credited_minor=credited_minor and credited_minor - left_out_minor),
        change_minor=gap.change_minor - left_out_minor,
        is_change_exact=False,  # A record does not show which kind of credit it has, so a manager must decide.
    )
