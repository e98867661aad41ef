"""Draft the adjustments that post one gap (spec/adjustments.md, "What the office drafts").

An adjustment names one device, or none for the organiser. A gap whose amounts belong to two parties therefore takes
two adjustments: sales at a reader and top-ups at a till, or sales at a bar and the organiser's deposits or tickets.
"""

from collections.abc import Collection, Iterator

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Operation, Role
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.entries.wristband_record import decode_record, record_hash
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.adjusting.nights import TapNights
from mesh.payments.views.adjusting.unposted import Doubt, UnpostedTaps
from mesh.payments.views.adjusting.writers import GapWriters
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.unfinished_top_ups import UnfinishedTopUp, listed_top_ups
from mesh.payments.views.wristbands.adjustments import second_subject
from mesh.payments.views.wristbands.gap_search import HistoryGap
from mesh.payments.views.wristbands.gap_split import CountAs, GapSplit, split_gap, split_returns
from mesh.payments.views.wristbands.replacements import guests_cap_minor
from mesh.values import replace


class GapDrafter:
    """Turns gaps into drafts.

    Args:
        deposits_minor: The prices of the deposits that bars can return.
        count_as: The manager's choice for amounts whose operation is in doubt.
    """

    def __init__(
        self,
        views: DeviceViews,
        writers: GapWriters,
        nights: TapNights,
        *,
        deposits_minor: Collection[int],
        count_as: CountAs | None,
    ) -> None:
        self._views = views
        self._rules = rules_of(views.money_rules())
        self._writers = writers
        self._nights = nights
        self._deposits_minor = deposits_minor
        self._count_as = count_as
        listed = listed_top_ups(views).values()
        self._torn_tills = {torn.tap.tap_id: torn.till for torn in listed}
        self._torn_top_ups = {torn.tap.card: torn for torn in listed if not torn.is_refund}
        self._torn_refunds = {(torn.tap.card, torn.serial) for torn in listed if torn.is_refund}

    def draft_gap(self, gap: HistoryGap, credited_minor: int) -> Iterator[UnpostedTaps]:
        """Yield one or two drafts. `credited_minor` is what a manager has already credited for lost top-ups."""
        if self._is_forgotten_top_up(gap):  # Its own adjustment has the amount.
            yield UnpostedTaps(self._draft(gap, None), device=None, doubt=None, purchases_minor=0)
            return
        doubt = self._writers.find_doubt(gap)
        device = self._writers.choose_device(gap, doubt)
        first_night = self._nights.of_gap(gap, device, may_reopen=self._rules.confirms_reopenings)
        last_night = self._nights.after_gap(gap)
        split = self._split(gap, device, credited_minor)

        has_uncredited_top_ups = split.top_ups_minor > max(0, credited_minor)
        may_be_cashless = has_uncredited_top_ups and self._may_be_cashless(gap)
        is_ticket = may_be_cashless and self._counts_as_ticket(gap)
        is_credit_unknown = may_be_cashless and self._count_as not in {CountAs.CASH, CountAs.TICKET}
        if doubt is None and is_credit_unknown:
            doubt = Doubt.UNKNOWN_CREDIT

        cancelled_minor = self._possibly_cancelled_minor(gap)
        for part in self._draft_parts(gap, device, doubt, split, credited_minor, is_ticket=is_ticket):
            debits_minor = max(0, part.draft.sales_minor) + max(0, -part.draft.top_ups_minor)
            forgiven_minor = min(cancelled_minor, debits_minor)
            cancelled_minor -= forgiven_minor
            draft = replace(part.draft, wristband_minor=part.draft.wristband_minor + forgiven_minor)
            if is_ticket and draft.top_ups_minor:
                draft = replace(draft, serial=None)  # The ticket shop took that money, and no till did.
            yield replace(
                part,
                draft=draft,
                first_night=first_night,
                last_night=last_night,
                is_estimate=is_credit_unknown or gap.is_estimate,
                is_split_guessed=split.is_guess,
                suspects=self._writers.find_suspects(gap),
                cancelled_minor=forgiven_minor,
            )

    def follow_own_history(self, gap: HistoryGap) -> Iterator[UnpostedTaps]:
        """Revise a gap that was accepted as following a record which has since been decided to be a clone's.

        Only the difference is added, so that the manager's verdict, bar and night stay.
        """
        change_minor, _debits_minor = gap.own_history_minor
        if not change_minor:
            return
        subjects = gap.record.hash, second_subject(gap.record.hash)
        bodies = (signed.body for signed in self._views.cards.account(gap.card).adjustments)
        posted = [body for body in bodies if body.subject in subjects and any(body.amounts)]
        if not posted or sum(body.top_ups_minor - body.sales_minor for body in posted) != gap.change_minor:
            return
        device = self._writers.choose_device(gap, None)
        before, after = (self._split(history, device, credited_minor=0) for history in (gap, gap.from_own_history()))
        top_ups_minor = after.top_ups_minor - before.top_ups_minor
        at_till = max(posted, key=lambda body: abs(body.top_ups_minor))
        at_bar = max(posted, key=lambda body: body.sales_minor)
        for body in posted:
            paid_in_minor = top_ups_minor if body is at_till else 0
            sold_minor = top_ups_minor - change_minor if body is at_bar else 0
            revised = replace(
                body,
                wristband_minor=body.wristband_minor + paid_in_minor - sold_minor,
                sales_minor=body.sales_minor + sold_minor,
                top_ups_minor=body.top_ups_minor + paid_in_minor,
            )
            yield UnpostedTaps(revised, self._device_of(body), doubt=None, purchases_minor=0)

    def _device_of(self, body: ManagerAdjustment) -> DeviceCertificate | None:
        return next((device for device in self._views.devices.all() if device.serial == body.serial), None)

    def _is_forgotten_top_up(self, gap: HistoryGap) -> bool:
        """Return True if this gap is the write of a torn top-up, which its till forgot once it was credited."""
        for credit, *_position in self._views.cards.account(gap.card).adjustments if gap.writes == 1 else ():
            till = self._torn_tills.get(credit.subject)
            is_same = till in gap.witness.writers and credit.wristband_minor == gap.change_minor != 0
            if till is not None and is_same and self._writers.is_finished(till.serial):
                return True
        return False

    def torn_within_minor(self, gap: HistoryGap, torn: UnfinishedTopUp) -> int:
        """Return how much of a gap's credits to take for the write of a torn one, and not for another payment."""
        amount_minor = torn.tap.amount_minor
        if torn.is_refund:
            return amount_minor if self._is_torn_refund(gap, torn) else 0
        if gap.writes > 1:
            return amount_minor if self._includes_top_up(gap, amount_minor) else 0
        is_same = torn.till in gap.witness.writers and gap.change_minor == amount_minor and not torn.is_ticket
        if not is_same or self._writers.is_finished(torn.till.serial) or not self._is_left_open(torn):
            return 0
        if torn.till not in self._writers.lost_devices():
            return amount_minor
        # The till may have restarted unseen, and taken that amount again. The venue bears this doubt up to the cap.
        config = self._views.venue.document()
        cap_minor = 0 if config is None else guests_cap_minor(self._views.cards, gap.card, config.caps.copy_minor)
        return max(0, amount_minor - cap_minor)

    def _is_torn_refund(self, gap: HistoryGap, torn: UnfinishedTopUp) -> bool:
        """Only the torn tap says what this credit is for, and so whether the seller or the organiser bears it."""
        is_only_source = torn.till in gap.witness.writers or (gap.writes > 1 and not self._writers.has_lost(Role.TILL))
        return self._rules.keeps_torn_top_ups and is_only_source and gap.credit_minor == torn.tap.amount_minor

    def _includes_top_up(self, gap: HistoryGap, amount_minor: int) -> bool:
        """Return True if a torn top-up is among a gap's credits, since no till can have taken another payment."""
        if self._writers.has_lost(Role.TILL):
            return False
        if gap.amounts.credited_minor == amount_minor:
            return True
        split = self._split(gap, self._writers.choose_device(gap, None), credited_minor=0)
        return split.top_ups_minor >= (1 if gap.amounts.credited_minor is None else amount_minor)

    def _is_left_open(self, torn: UnfinishedTopUp) -> bool:
        """Return True if its till has stopped with this tap open, and is not known to have started since."""
        return any(torn.tap in reader.unfinished for reader in self._views.ends.ended(self._views.trust.counts))

    def draft_repeat(self, gap: HistoryGap) -> UnpostedTaps | None:
        """Pay for a cancelled sale or top-up that a lost device may have made again, which writes the very same record.

        The record may as well be that of the cancelled tap, so the guest gets such a top-up, and pays for no such sale.
        """
        if not (gap.is_cancelled and gap.is_change_exact and self._rules.pays_repeated_sales):
            return None
        if gap.is_untrusted:  # The repeat has an entry, from which it is drafted.
            return None
        subject = second_subject(gap.record.hash)
        aborting_keys = self._views.cards.given_up_by(gap.record.hash)
        device = next((lost for lost in self._writers.lost_devices() if lost.log_key in aborting_keys), None)
        if device is None or self._has_logged_since(device, gap) or self._has_aborted_since(device, gap):
            return None
        split = self._split(gap, device, credited_minor=0)
        if (top_up_minor := split.top_ups_minor) > 0:
            draft = replace(self._draft(gap, device, top_ups_minor=top_up_minor), subject=subject)
            doubt, suspects = self._writers.find_doubt(gap), self._writers.find_suspects(gap)
            return UnpostedTaps(draft, device, doubt, 0, suspects=suspects, maybe_unpaid_minor=top_up_minor)
        if (sales_minor := split.sales_minor) <= 0:
            return None
        draft = replace(self._draft(gap, device, sales_minor=sales_minor), subject=subject, wristband_minor=0)
        return UnpostedTaps(draft, device, doubt=None, purchases_minor=-sales_minor, cancelled_minor=sales_minor)

    def withdraw_repeats(self, card: bytes) -> Iterator[UnpostedTaps]:
        """Cancel what was posted for repeats at devices that have since come back without them."""
        cards = self._views.cards
        repeats = {
            second_subject(record_hash(write.record)[:HASH_PREFIX_BYTES]) for write in cards.aborted_writes(card)
        }
        for body, *_ in cards.account(card).adjustments:
            is_posted = (
                body.subject in repeats and any(body.amounts) and body.gap and body.gap.first_seq == body.gap.last_seq
            )
            if is_posted and self._writers.is_finished(body.serial):
                yield UnpostedTaps(body.cancelled(), self._device_of(body), doubt=None, purchases_minor=0)

    def _has_logged_since(self, device: DeviceCertificate, gap: HistoryGap) -> bool:
        """Return True if a device's known payments reach the time at which the wristband moved on from a gap."""
        cards = self._views.cards
        later = (txn for txn, written in cards.taps(gap.card) if decode_record(written).seq > gap.record.seq)
        last_ms = self._views.open_bars.last_payment_ms(device.serial)
        return any(cards.time_ms(gap.card, txn) <= last_ms for txn in later if txn.operation != MOVED_AWAY)

    def _has_aborted_since(self, device: DeviceCertificate, gap: HistoryGap) -> bool:
        """Return True if a device has aborted a later write to the wristband. A repeat would precede that entry."""
        cards = self._views.cards
        records = (write.record for write in cards.aborted_writes(gap.card))
        later = (record for record in records if decode_record(record).seq > gap.record.seq)
        return any(device.log_key in cards.given_up_by(record_hash(record)[:HASH_PREFIX_BYTES]) for record in later)

    def _possibly_cancelled_minor(self, gap: HistoryGap) -> int:
        if gap.is_disputed:  # The guest pays nothing anyway.
            return 0
        # An earlier release's abort states no amount, so it may explain the whole fall of the balance.
        if gap.writes > 1 and not gap.cancelled_minor and self._views.cards.is_parent_aborted(gap.record.parent):
            return max(0, -gap.change_minor)
        return gap.cancelled_minor

    def _may_be_cashless(self, gap: HistoryGap) -> bool:
        """Return True if a credit in this gap may be a replacement or a ticket's. Records do not tell."""
        is_possible = gap.begins_blank or self._views.tickets.is_used
        return is_possible and self._rules.recognises_cashless_credits

    def _counts_as_ticket(self, gap: HistoryGap) -> bool:
        torn = self._torn_top_ups.get(gap.card)
        if torn is None:
            return self._count_as is CountAs.TICKET
        # A torn load yields only to a gap that names no till (spec/money.md, "Adjustments").
        return torn.is_ticket and self._count_as in {None, CountAs.TICKET}

    def _split(self, gap: HistoryGap, device: DeviceCertificate | None, credited_minor: int) -> GapSplit:
        """Divide a gap between sales, top-ups and returned deposits."""
        voidable_minor = self._known_sales_minor(gap.card, device)
        split = split_gap(
            gap,
            roles=_roles_of(device),
            other_roles=self._writers.other_roles(gap),
            voidable_minor=voidable_minor,
            credited_minor=credited_minor,
            is_payout_likely=self._writers.is_payout_likely(gap),
            count_as=None if self._count_as is CountAs.TICKET else self._count_as,
        )
        if device is None or not self._deposits_minor:
            return split
        if Role.TILL in device.roles and self._count_as is not CountAs.DEPOSITS:
            # A till's credits are returned deposits only if the manager says so.
            may_be_return = Role.READER in device.roles and not gap.begins_blank and split.top_ups_minor > 0
            if may_be_return and self._count_as is None:
                return split._replace(is_guess=True)
            return split
        if (gap.card, device.serial) in self._torn_refunds:  # Only a credit that names its bar replaces that refund.
            return split
        return split_returns(
            gap,
            split,
            self._deposits_minor,
            voidable_minor=voidable_minor,
            has_lost_till=self._writers.has_lost(Role.TILL),
            count_as=self._count_as,
        )

    def _known_sales_minor(self, card: bytes, device: DeviceCertificate | None) -> list[int]:
        if device is None:
            return []
        cards = self._views.cards
        sales = (txn for txn in cards.account(card).counted if txn.operation == Operation.SALE)
        return [sale.amount_minor for sale in sales if self._views.trust.author(cards.log_id(sale)) == device.serial]

    def _draft_parts(
        self,
        gap: HistoryGap,
        device: DeviceCertificate | None,
        doubt: Doubt | None,
        split: GapSplit,
        credited_minor: int,
        *,
        is_ticket: bool,
    ) -> list[UnpostedTaps]:
        # Aborted writes moved no money, so their gap is closed without any amount.
        if self._is_all_cancelled(gap):
            return [UnpostedTaps(self._draft(gap, None), device=None, doubt=None, purchases_minor=0)]
        if self._has_untrusted_abort(gap):
            return [UnpostedTaps(self._draft(gap, None), device, Doubt.UNTRUSTED, purchases_minor=0)]

        needs_till = split.top_ups_minor != 0 and Role.TILL not in _roles_of(device)
        needs_reader = split.sales_minor != 0 and Role.READER not in _roles_of(device)
        if needs_till or needs_reader:
            doubt = doubt or Doubt.UNKNOWN_WRITER
            sales = self._draft_for_role(gap, device, Role.READER, sales_minor=split.sales_minor)
            top_ups = self._draft_for_role(gap, device, Role.TILL, top_ups_minor=split.top_ups_minor)
            return [
                UnpostedTaps(sales, device, doubt, purchases_minor=-split.sales_minor),
                UnpostedTaps(top_ups, device, doubt, purchases_minor=0),
            ]

        if doubt is None and split.is_guess:
            doubt = Doubt.UNKNOWN_OPERATION
        first, second = self._draft_for_one_device(gap, device, split, is_ticket=is_ticket)
        second = replace(second, subject=second_subject(gap.record.hash))
        # If only purchases are accepted, they count as far as they lowered the balance. Of sales of 30.00 beside a
        # top-up of 20.00, that is 10.00. A top-up that a manager has credited is no part of that doubt.
        proven_minor = max(0, min(credited_minor, split.top_ups_minor))
        balance_fall_minor = second.wristband_minor - gap.change_minor + proven_minor
        spent_minor = max(0, min(split.sales_minor, balance_fall_minor))
        parts = [UnpostedTaps(first, device, doubt, purchases_minor=-spent_minor)]
        # An empty second adjustment is needed only to cancel that of an earlier decision.
        posted = {signed.body.subject for signed in self._views.cards.account(gap.card).adjustments}
        if second.wristband_minor or second.subject in posted:
            parts.append(UnpostedTaps(second, device, doubt, purchases_minor=0))
        return parts

    def _is_all_cancelled(self, gap: HistoryGap) -> bool:
        """Return True if the gap has only aborted writes. Its record identifies only the last two of them."""
        if not (gap.is_aborted and self._views.cards.is_parent_aborted(gap.record.parent)):
            return False
        return gap.writes == 2 or self._writers.have_all_closed()

    def _has_untrusted_abort(self, gap: HistoryGap) -> bool:
        """Return True if the gap is one write that its writer aborted. With a trusted abort, it is never drafted."""
        aborting_keys = self._views.cards.aborting_keys(gap.record.hash)
        return gap.writes == 1 and any(writer.log_key in aborting_keys for writer in gap.witness.writers)

    def _draft_for_one_device(
        self, gap: HistoryGap, device: DeviceCertificate | None, split: GapSplit, *, is_ticket: bool
    ) -> tuple[ManagerAdjustment, ManagerAdjustment]:
        """Return the first and second adjustment. The second is empty, unless the organiser has a part beside sales."""
        if split.returns_minor:
            returns = self._draft(gap, device, sales_minor=-split.returns_minor)
            returns = replace(returns, serial=None)  # Deposits are the organiser's, so their return costs no trader.
            if split.sales_minor:
                return self._draft(gap, device, sales_minor=split.sales_minor), returns
            return returns, self._draft(gap, device)
        if is_ticket and split.sales_minor:
            sales = self._draft(gap, device, sales_minor=split.sales_minor)
            ticket_credit = self._draft(gap, device, top_ups_minor=split.top_ups_minor)
            return sales, ticket_credit
        whole = self._draft(gap, device, sales_minor=split.sales_minor, top_ups_minor=split.top_ups_minor)
        return whole, self._draft(gap, device)

    def _draft_for_role(
        self,
        gap: HistoryGap,
        device: DeviceCertificate | None,
        role: Role,
        *,
        sales_minor: int = 0,
        top_ups_minor: int = 0,
    ) -> ManagerAdjustment:
        """Draft the part of a gap that needs a role. If `device` lacks it, another one made those earlier writes."""
        if role in _roles_of(device):
            return self._draft(gap, device, sales_minor=sales_minor, top_ups_minor=top_ups_minor)
        other_device = self._writers.choose_other_device(role)
        draft = self._draft(gap, other_device, sales_minor=sales_minor, top_ups_minor=top_ups_minor)
        return replace(draft, subject=second_subject(gap.record.hash))

    def _draft(
        self, gap: HistoryGap, device: DeviceCertificate | None, *, sales_minor: int = 0, top_ups_minor: int = 0
    ) -> ManagerAdjustment:
        wristband_minor = top_ups_minor - sales_minor
        if gap.is_disputed:
            # The venue pays the bar for purchases that were not the guest's (spec/money.md, "Adjustments").
            wristband_minor = max(0, wristband_minor)
        return ManagerAdjustment(
            reason=Reason.MISSING_TAPS,
            subject=gap.record.hash,
            card=gap.card,
            wristband_minor=wristband_minor,
            serial=None if device is None else device.serial,
            sales_minor=sales_minor,
            top_ups_minor=top_ups_minor,
            night=self._nights.of_gap(gap, device),
            gap=gap.extent,
        )


def _roles_of(device: DeviceCertificate | None) -> Collection[Role]:
    """Return a device's roles. An unknown device may be both a reader and a till."""
    return SELLING if device is None else device.roles
