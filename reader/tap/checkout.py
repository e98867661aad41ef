"""Sans-I/O driver of the tap machine, which turns its effects into storage transactions and device actions.

The reader (:mod:`reader.program.tap_loop`), the simulator and the tests all run this loop::

    checkout.handle(checkout.read(slots, uid, serial, began_us))
    while checkout.pending:
        match checkout.next_action():
            case JournalTransaction(): ...      # complete once it is durable
            case WriteSlot() | ReadBack(): ...  # complete with the chip's response
            case Show(): ...                    # complete once it is displayed
            case RequestCardPayment(): ...      # complete once started; the result goes to on_terminal_result()
        checkout.complete_action(response)

Actions run one at a time, in order. The effects of a response join the end of the queue.
"""

from collections import deque
from collections.abc import Callable, Container, Sequence
from typing import Final

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.device.own_logs import EntryDraft
from mesh.payments.entries.aborted_credit import encode_aborted_credit
from mesh.payments.entries.card_refund import CardRefund, RefundState
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.override import Override
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sighting import encode_sighting
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.tap_body import AbortBody
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.entries.wristband_record import decode_record, key_id, reader_field, record_hash
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.online_check import CheckRequest
from mesh.payments.views.wristbands.standing import WristbandStanding
from mesh.values import replace
from reader.card import UnreadableWristband, ValidWristband, record_of, seal
from reader.orders.giveaways import giveaway_drafts, giveaway_of
from reader.orders.intent import NO_SALES, Intent, IntentDraft, OpenIntent, SalesState
from reader.orders.operations import TOP_UP_VOID
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SAVED_ORDER_KEY, SavedOrder
from reader.payments.handler import Pay
from reader.payments.split import partial_after_abort, partial_after_commit
from reader.payments.top_up_voids import card_refund_after
from reader.tap import events
from reader.tap.approvals import OutstandingApprovals
from reader.tap.completion import find_completions
from reader.tap.events import TapNotice
from reader.tap.machine import TapContext, TapState, handle, has_timed_out, is_confirmed_by_tap, start
from reader.tap.phases import Armed, AwaitingTerminal, ConfirmingCharge, Idle, Unfinished
from reader.tap.ports import JournalTransaction, ReaderIdentity, TapVenue
from reader.tap.recovery import ReturnedEntries, apply_returned_entries, ask_about_card_refund, is_at_rest
from reader.tap.state import order_notice
from reader.tap.torn_credits import drop_credited_top_up, find_credit_of_replaced, post_read_credit
from reader.tap.unverified_reads import UnverifiedReads
from reader.tap.venue_views import inspect_wristband
from reader.wristbands.authorisation import AuthorisingDevice, PresentedWristband
from reader.wristbands.offline_limits import OnlineCheckState

SIGHTINGS_LOGGED_MAX: Final = 20_000
"""Records that one process logs, which is about 4% of its control quota."""


def intent_transaction(opened: OpenIntent, override: Override | None = None) -> JournalTransaction:
    """Store an intent. One that involves a ticket is also logged, so that other tills know of it if it is torn."""
    load = opened.intent.ticket_load()
    entries: tuple[EntryDraft, ...] = () if load is None else (EntryDraft(Lane.MONEY, Kind.TICKET_LOAD, load.encode()),)
    if override is not None:
        entries += (EntryDraft(Lane.MONEY, Kind.OVERRIDE, override.encode()),)
    return JournalTransaction(entries, ((opened.intent.tap_id, opened.encode()),), events.IntentDurable(opened))


def kept_transaction(opened: OpenIntent) -> JournalTransaction:
    """Store and log the answer "kept". For a ticket's credit, it is about the wristband, and so is only stored."""
    intent = opened.intent
    rows = ((intent.tap_id, opened.encode()),)
    if intent.credit is not None:
        return JournalTransaction((), rows, None)
    payment = intent.supplement or Supplement(cashier=0)
    kept = KeptTopUp(intent.as_unfinished(), payment.method, payment.rounding_minor, payment.cashier)
    return JournalTransaction((EntryDraft(Lane.MONEY, Kind.KEPT_TOP_UP, kept.encode()),), rows, None)


def commit_transaction(
    opened: OpenIntent,
    receipt: int,
    roles: frozenset[Role],
    saved: SavedOrder | None = None,
    put_back: CardRefund | None = None,
) -> JournalTransaction:
    """Append the TAP entry and, if it settles the order, the SALE entry with this receipt number.

    `put_back` is the outcome of the refund to a bank card that this top-up replaces. `roles` are the certificate's.
    """
    intent, committed = opened.intent, replace(opened, committed=True)
    entries, after = _drafts(Kind.TAP, intent.tap_body(roles), intent.supplement), partial_after_commit(saved, intent)
    if intent.adjustment is not None:
        entries.insert(0, EntryDraft(Lane.MONEY, Kind.ADJUSTMENT, intent.adjustment.encode()))
    if (refund := put_back or card_refund_after(intent)) is not None:
        entries.insert(0, _card_refund_draft(refund))
    order = intent.order_after
    if order is not None and order.is_settled:
        entries += _sale_drafts(order, receipt)
    if not intent.is_partial_payment:
        entries[:0] = giveaway_drafts(giveaway_of(intent))
    rows = [(intent.tap_id, committed.encode() if _has_green_light(intent) else None)]
    return JournalTransaction(tuple(entries), (*rows, *_order_row(saved, after)), events.CommitDurable())


def _has_green_light(intent: Intent) -> bool:
    return not intent.is_partial_payment and card_refund_after(intent) is None


def abort_transaction(intent: Intent, saved: SavedOrder | None = None) -> JournalTransaction:
    entries = _torn_abort_drafts(intent)
    if intent.operation in CREDITS and intent.amount_minor:
        entries.append(EntryDraft(Lane.MONEY, Kind.ABORTED_CREDIT, encode_aborted_credit(intent.card)))
    rows = ((intent.tap_id, None), *_order_row(saved, partial_after_abort(saved, intent)))
    return JournalTransaction(tuple(entries), rows, events.AbortDurable())


def sale_transaction(order: CheckoutOrder, receipt: int) -> JournalTransaction:
    """Append the SALE entry. The order stays saved until displayed, or staff might charge again after a power cut."""
    sale = (*giveaway_drafts(giveaway_of(order)), *_sale_drafts(order, receipt))
    return JournalTransaction(sale, ((SAVED_ORDER_KEY, SavedOrder(order).encode()),), None)


def abort_order_transaction(order: CheckoutOrder, torn_voids: Sequence[Intent] = ()) -> JournalTransaction:
    entries = _abort_drafts([payment for payment in order.payments if payment.card], torn_voids)
    row = (SAVED_ORDER_KEY, SavedOrder(order, is_aborted=True).encode())
    return JournalTransaction(tuple(entries), (row, *((void.tap_id, None) for void in torn_voids)), None)


def ledger_refund_transaction(refund: events.RefundInLedger, receipt: int) -> JournalTransaction:
    order, torn_voids = refund.order, refund.torn_voids
    entries = _abort_drafts([refund.due], torn_voids)
    if order.is_settled:
        entries = [*giveaway_drafts(giveaway_of(order)), *entries, *_sale_drafts(order, receipt)]
    row = (SAVED_ORDER_KEY, SavedOrder(order).encode())
    return JournalTransaction(tuple(entries), (row, *((void.tap_id, None) for void in torn_voids)), None)


def _card_refund_draft(refund: CardRefund) -> EntryDraft:
    return EntryDraft(Lane.MONEY, Kind.CARD_REFUND, refund.encode())


def _sale_drafts(order: CheckoutOrder, receipt: int) -> list[EntryDraft]:
    return _drafts(Kind.SALE, order.sale_body(receipt), order.supplement)


def _drafts(kind: Kind, body: bytes, supplement: Supplement | None) -> list[EntryDraft]:
    """Return a money entry, directly preceded by its supplement if it has one."""
    entry = EntryDraft(Lane.MONEY, kind, body)
    return [entry] if supplement is None else [EntryDraft(Lane.MONEY, supplement.kind, supplement.encode()), entry]


def _abort_drafts(payments: Sequence[OrderPayment], torn_voids: Sequence[Intent]) -> list[EntryDraft]:
    bodies = [AbortBody(payment.reference, payment.written_hash).encode() for payment in payments]
    of_voids = (draft for void in torn_voids for draft in _torn_abort_drafts(void))
    return [*(EntryDraft(Lane.MONEY, Kind.ABORT, body) for body in bodies), *of_voids]


def _torn_abort_drafts(intent: Intent) -> list[EntryDraft]:
    """No TAP entry has a torn tap's record, so it precedes the abort: whoever has that then has both."""
    write = EntryDraft(Lane.MONEY, Kind.ABORTED_WRITE, intent.aborted_write().encode())
    return [write, EntryDraft(Lane.MONEY, Kind.ABORT, intent.abort_body())]


def _order_row(before: SavedOrder | None, after: SavedOrder | None) -> tuple[tuple[bytes, bytes | None], ...]:
    """Return the update of the saved order's row, if it changed."""
    return () if before == after else ((SAVED_ORDER_KEY, None if after is None else after.encode()),)


def drop_intent_transaction(tap_id: bytes) -> JournalTransaction:
    return JournalTransaction((), ((tap_id, None),), None)


def _release_draft(approval: Approval) -> EntryDraft:
    return EntryDraft(Lane.CONTROL, Kind.APPROVAL_RELEASE, approval.encode_release())


def _sealed_records(view: ValidWristband, slots: tuple[bytes, bytes]) -> list[bytes]:
    return [view.sealed, slots[view.idle]] if view.previous else [view.sealed]


type CheckoutAction = JournalTransaction | events.WriteSlot | events.ReadBack | events.Show | events.RequestCardPayment
type _CommitInputs = tuple[OpenIntent, int, frozenset[Role], SavedOrder | None, CardRefund | None]
type ChipResponse = events.SlotWritten | events.SlotRead | events.WristbandLost


class Checkout:
    """The tap machine of one antenna, with its queue of pending effects."""

    def __init__(
        self,
        venue: TapVenue,
        identity: ReaderIdentity,
        now_us: Callable[[], int],
        open_intents: Sequence[OpenIntent] = (),
        sales: SalesState = NO_SALES,
        storage_obstacle: Callable[[], str | None] = lambda: None,
    ) -> None:
        """`now_us` is a monotonic clock. `open_intents` and `sales` are restored from the device's store."""
        self._venue, self._identity, self._now_us, self._storage_obstacle = venue, identity, now_us, storage_obstacle
        self._key_id = key_id(identity.signer.public_key)
        self._receipt, self._restored_sale = sales.receipt, sales.last_sale
        self.receipt_floor: Callable[[], int] = lambda: 0
        """Returns a number that the next receipt must exceed, because those up to it may have been used."""
        self.machine, effects = start(open_intents, sales.last_sale, sales.partial, self.context())
        self.pending = deque(effects)
        self._approvals = OutstandingApprovals(sales.approvals)
        self._release_abandoned_approvals()
        self.on_step: Callable[[TapState, events.Event], None] = lambda before, event: None
        """Observer that is called after each transition, with the previous state and the event."""
        self._current_action: CheckoutAction | None = None
        self._prepared_commit: tuple[_CommitInputs | None, JournalTransaction | None] = None, None
        self._card_refunds = set[int]()
        """The sequence numbers of the card terminal requests that were refunds."""
        self._seen_orders = set[bytes]()
        """The nonces of the card refunds and card top-ups that staff have seen since start-up."""
        self._last_read: tuple[bytes, list[bytes]] | None = None
        """The latest wristband and its records. :meth:`tick` examines them, so that no tap waits for that."""
        self.unverified = UnverifiedReads()
        self._sightings_logged = 0
        self._completed = set[bytes]()
        """The tap ids that this process has completed. An entry without effect must not be repeated forever."""

    def handle(self, event: events.Event) -> None:
        """Apply an event and queue its effects. Raise `UnexpectedTapEvent` if the phase does not allow it."""
        if isinstance(event, events.WristbandRead) and is_confirmed_by_tap(self.machine, self._now_us()):
            self.handle(events.CardCharged())
        if isinstance(event, events.WristbandRead) and self._settle_top_ups(event.presented):
            return
        before = self.machine
        if before.partial is not None and before.partial.order.top_up is not None:
            self._seen_orders.add(before.partial.order.nonce)
        if isinstance(event, Pay) and event.method is PaymentMethod.CARD and self._ask_about_card_refund(()):
            return
        self.machine, effects = handle(before, event, self.context())
        self.pending += effects
        self._release_abandoned_approvals()
        self.on_step(before, event)

    def _settle_top_ups(self, presented: PresentedWristband) -> bool:
        """Deal with a wristband's interrupted top-ups. Return True if it must then be read again."""
        if self.machine.torn_intents:
            self.machine, effects = drop_credited_top_up(self.machine, presented, self.context())
            self.pending += effects
        if Role.TILL not in self._identity.roles:
            return False
        due = find_completions(self.machine, presented, self.context())
        top_ups = tuple(top_up for top_up in due if top_up.tap_id not in self._completed)
        if not top_ups or self._storage_obstacle():
            return False
        self._completed.update(top_up.tap_id for top_up in top_ups)
        amount_minor = sum(top_up.amount_minor for top_up in top_ups)
        notice = events.Amber(TapNotice.TOP_UP_COMPLETED, top_ups[0].tap_id, Operation.TOP_UP, amount_minor)
        self.pending += events.LogCompletions(top_ups), events.Show(notice)
        return True

    def _ask_about_card_refund(self, skipped: Container[bytes]) -> bool:
        """Ask about a refund that is still due, between orders. Return False if there is none."""
        if not is_at_rest(self.machine) or not self._identity.roles:
            return False
        due = self._venue.card_refunds_due(self._identity.certificate.serial)
        self.machine, effects = ask_about_card_refund(self.machine, (one for one in due if one.void not in skipped))
        self.pending += effects
        return bool(effects)

    def _refund_put_back_by(self, intent: Intent) -> CardRefund | None:
        if intent.order is None or not intent.is_paid_by_card:
            return None
        with self._venue.locked():
            due = self._venue.card_refunds_due(self._identity.certificate.serial)
        return next((replace(one, state=RefundState.PUT_BACK) for one in due if one.void == intent.order.nonce), None)

    def _release_abandoned_approvals(self) -> None:
        self.pending += map(events.ReleaseApproval, self._approvals.take_abandoned(self.machine))

    def context(self) -> TapContext:
        venue, device = self._venue, AuthorisingDevice(self._identity.roles, self._key_id)
        lookups = (venue.name_of, venue.account_of, self._storage_obstacle, venue.voucher_uses)
        of_intents = self._standing_after, self._usable_after
        return TapContext(
            self._now_us(),
            venue.terms(),
            device,
            *lookups,
            *of_intents,
            venue.ticket_credit,
            self._remainder_after,
            venue.interrupted_credits,
        )

    def _usable_after(self, intent: Intent) -> int:
        # A balance sync changes only the chip, so the record that it read says nothing about the result.
        read = record_of(intent.witness) if intent.witness and intent.operation is not Operation.REISSUE else None
        return self._venue.usable_after(read, record_of(intent.written))

    def _remainder_after(self, intent: Intent) -> events.Remainder:
        is_payout = intent.operation is Operation.PAYOUT and intent.info is not TOP_UP_VOID
        if not is_payout and intent.witness:
            shortfall_minor = self._venue.shortfall_after(record_of(intent.witness), record_of(intent.written))
            return events.Remainder(shortfall_minor=shortfall_minor)
        if not is_payout or not (left_minor := self._usable_after(intent)):
            return events.Remainder()
        status = self._venue.settlement_status(intent.card, record_of(intent.witness))
        allowance_minor = min(left_minor, status.likely_allowance_minor())
        return events.Remainder(allowance_minor, min(left_minor, status.possible_allowance_minor()) - allowance_minor)

    def _standing_after(self, intent: Intent) -> WristbandStanding:
        return self._venue.standing(
            intent.card, record_hash(intent.written), record_of(intent.written).parent, b"", None
        )

    def read(self, slots: tuple[bytes, bytes], uid: bytes, serial: bytes, began_us: int) -> events.WristbandRead:
        """Build the event for a wristband's slots; see :func:`reader.tap.venue_views.inspect_wristband`."""
        presented, phase = inspect_wristband(self._venue, slots, uid, serial, self.machine.tap_id), self.machine.phase
        if isinstance(phase, Armed) and phase.basket.operation is Operation.REISSUE:
            old = decode_record(phase.basket.about)
            presented = replace(presented, replaced=self._venue.settlement_status(old.card, old))
        if isinstance(view := presented.view, ValidWristband) and view.record.card == presented.card:
            self._last_read = presented.card, _sealed_records(view, slots)
        elif isinstance(view, UnreadableWristband) and view.names_card(presented.card):
            self.unverified.add(view)
        return events.WristbandRead(presented, began_us)

    def would_write(self, read: events.WristbandRead) -> bool:
        """Return True if handling this event now would write to the wristband. Nothing is changed."""
        state, context = self.machine, self.context()
        if is_confirmed_by_tap(state, context.now_us):
            state, _effects = handle(state, events.CardCharged(), context)
        return any(
            isinstance(effect, events.StoreIntent | events.WriteSlot) for effect in handle(state, read, context)[1]
        )

    def was_last_writer(self, presented: PresentedWristband) -> bool:
        view = presented.view
        return isinstance(view, ValidWristband) and view.record.reader == reader_field(
            view.record.version, self._key_id
        )

    def has_history(self, presented: PresentedWristband) -> bool:
        """Return True if a wristband without a record has an unfinished tap here, or taps in the logs."""
        is_unfinished = any(opened.intent.card == presented.card for opened in self.machine.open_intents)
        return is_unfinished or bool(self._venue.account_of(presented).lines)

    def tick(self) -> None:
        """Poll the online check, the timeout, torn credits and card refunds. Call it while nothing is pending."""
        if self._identity.roles and (posted := post_read_credit(self.machine, self._is_unposted_write)):
            self.machine, effects = posted
            self.pending += effects
            return
        phase = self.machine.phase
        if isinstance(phase, Armed | Idle | Unfinished):  # A torn tap may never get an entry that has the record.
            self._log_sightings()
        if not isinstance(phase, Armed | Idle):
            return
        if isinstance(phase, Armed) and (check := self._venue.poll_check(phase.basket.tap_id)) is not None:
            notice = TapNotice.CHECK_ANSWERED if check is OnlineCheckState.ANSWERED else TapNotice.CHECK_UNANSWERED
            self.pending.append(events.Show(order_notice(notice, phase.basket)))
        if has_timed_out(self.machine, self._now_us()):
            self.handle(events.OrderTimedOut())
        elif (intent := find_credit_of_replaced(self.machine, self._standing_after)) is not None:
            self.handle(events.WristbandReplaced(intent))
        else:
            self._ask_about_card_refund(self._seen_orders)

    def _is_unposted_write(self, intent: Intent) -> bool:
        return self._venue.is_unposted_write(intent.card, record_hash(intent.written)) and not self._storage_obstacle()

    def _log_sightings(self) -> None:
        """Log the unexplained records last read, or else those of an earlier read that can now be verified."""
        read, self._last_read = self._last_read, None
        if read is None and (verified := self.unverified.pop_verified(self._venue.keys_by_id)):
            view, slots = verified
            read = view.record.card, _sealed_records(view, slots)
        if read is None or self._sightings_logged >= SIGHTINGS_LOGGED_MAX:
            return
        card, on_chip = read
        terms = self._venue.terms()
        if terms is None or terms.event != record_of(on_chip[0]).event:
            return
        torn_top_ups = {intent.card for intent in self.machine.torn_intents if intent.operation is Operation.TOP_UP}
        records = self._venue.unexplained_records(card, on_chip, is_torn=card in torn_top_ups)
        if records and not self._storage_obstacle():
            self._sightings_logged += len(records)
            self.pending.append(events.LogSightings(tuple(records)))

    def on_terminal_result(self, result: events.TerminalResult, request: int) -> None:
        """Handle the card terminal's result for a request, however late it arrives."""
        phase = self.machine.phase
        if isinstance(phase, AwaitingTerminal | ConfirmingCharge) and phase.request == request:
            if isinstance(phase, AwaitingTerminal) or not isinstance(result, events.CardResultUnknown):
                self.handle(result)
        elif notice := _late_result_notice(result, was_recorded=request == self.machine.last_charged_request):
            operation = Operation.REFUND if request in self._card_refunds else None
            self.pending.append(events.Show(events.Amber(notice, operation=operation)))

    def on_history_changed(self, returned: ReturnedEntries) -> None:
        """Follow the loss or the return of this device's entries. Call this between taps."""
        self.machine, effects = apply_returned_entries(self.machine, returned)
        if self.machine.last_sale is self._restored_sale:  # It may have been refunded, or not be the last one.
            self.machine = replace(self.machine, last_sale=None)
        self.pending += effects
        self._release_abandoned_approvals()

    def next_action(self) -> CheckoutAction:
        """Dequeue the next action. This may sign a record, so do not call it while holding the views' lock."""
        self._current_action = self._action_for(self.pending.popleft())
        return self._current_action

    def complete_action(self, response: ChipResponse | None = None) -> None:
        """Report that the current action is done. Only chip actions have a `response`."""
        event: events.Event | None = response
        match self._current_action:
            case JournalTransaction(on_durable=on_durable):
                event = on_durable
            case events.Show(screen=events.Green()):
                event = events.GreenShown()
            case events.RequestCardPayment(amount_minor=amount_minor, request=request) if amount_minor < 0:
                self._card_refunds.add(request)
            case _:
                pass
        if event is not None:
            self.handle(event)

    def _action_for(self, effect: events.Effect) -> CheckoutAction:
        match effect:
            case events.StoreIntent(draft=draft):
                return intent_transaction(self._sign_intent(draft), draft.override)
            case events.CommitEntry(intent=intent):
                (opened,) = (opened for opened in self.machine.open_intents if opened.intent.tap_id == intent.tap_id)
                return self._commit(replace(opened, intent=intent), self.machine.partial)
            case events.PostCredit() | events.RecordKept() | events.LogSightings() | events.LogCompletions():
                return self._between_taps(effect)
            case events.AbortEntry(intent=intent):
                return abort_transaction(intent, self.machine.partial)
            case (
                events.RecordSale()
                | events.RefundInLedger()
                | events.RecordCardRefund()
                | events.AbortOrder()
                | events.OweRest()
            ):
                return self._end_order(effect)
            case events.SaveOrder(saved=saved):
                return JournalTransaction((), ((SAVED_ORDER_KEY, None if saved is None else saved.encode()),), None)
            case events.Show(screen=events.OrderSettled() as settled):
                return events.Show(replace(settled, receipt=self._receipt))
            case events.DropIntent(tap_id=tap_id):
                return drop_intent_transaction(tap_id)
            case events.RequestOnlineCheck() | events.ReleaseApproval():
                return JournalTransaction(self._check_drafts(effect), (), None)
            case _:
                return effect

    def _commit(self, opened: OpenIntent, saved: SavedOrder | None) -> JournalTransaction:
        self._approvals.on_committed(opened.intent.tap_id)
        inputs, (prepared_from, prepared) = self._commit_inputs(opened, saved), self._prepared_commit
        self._receipt = inputs[1]
        return prepared if prepared is not None and prepared_from == inputs else commit_transaction(*inputs)

    def _commit_inputs(self, opened: OpenIntent, saved: SavedOrder | None) -> _CommitInputs:
        receipt, put_back = self._receipt_after(opened.intent.order_after), self._refund_put_back_by(opened.intent)
        return opened, receipt, self._identity.certificate.roles, saved, put_back

    def prepare_commit(self, opened: OpenIntent) -> None:
        """Encode a tap's commit in advance. Signing has to wait, because it spends sequence numbers of the log."""
        inputs = self._commit_inputs(opened, self.machine.partial)
        self._prepared_commit = inputs, commit_transaction(*inputs)

    def expected_result(self, intent: Intent) -> events.Green | None:
        """Return the green light that a tap will end in if nothing fails, unless it has none."""
        if not _has_green_light(intent):
            return None
        return events.Green(intent, self._usable_after(intent), 0.0, False, self._remainder_after(intent))

    def _between_taps(
        self, effect: events.PostCredit | events.RecordKept | events.LogSightings | events.LogCompletions
    ) -> JournalTransaction:
        if isinstance(effect, events.LogCompletions):
            entries = (EntryDraft(Lane.CONTROL, Kind.COMPLETED_TOP_UP, top_up.encode()) for top_up in effect.top_ups)
            return JournalTransaction(tuple(entries), (), None)
        if isinstance(effect, events.RecordKept):
            return kept_transaction(effect.opened)
        if isinstance(effect, events.LogSightings):
            drafts = (EntryDraft(Lane.CONTROL, Kind.SIGHTING, encode_sighting(sealed)) for sealed in effect.records)
            return JournalTransaction(tuple(drafts), (), None)
        return replace(self._commit(OpenIntent(effect.intent, committed=False), effect.saved), on_durable=None)

    def _end_order(
        self,
        effect: events.RecordSale
        | events.RefundInLedger
        | events.RecordCardRefund
        | events.AbortOrder
        | events.OweRest,
    ) -> JournalTransaction:
        if isinstance(effect, events.RecordCardRefund):
            return JournalTransaction((_card_refund_draft(effect.refund),), ((SAVED_ORDER_KEY, None),), None)
        if isinstance(effect, events.AbortOrder):
            return abort_order_transaction(effect.order, effect.torn_voids)
        self._receipt = self._receipt_after(effect.order)
        if isinstance(effect, events.RefundInLedger):
            return ledger_refund_transaction(effect, self._receipt)
        if isinstance(effect, events.OweRest):
            rows = (effect.opened.intent.tap_id, effect.opened.encode()), (SAVED_ORDER_KEY, None)
            return replace(sale_transaction(effect.order, self._receipt), intents=rows)
        return sale_transaction(effect.order, self._receipt)

    def _receipt_after(self, order: CheckoutOrder | None) -> int:
        return max(self._receipt, self.receipt_floor()) + 1 if order is not None and order.is_settled else self._receipt

    def _check_drafts(self, effect: events.RequestOnlineCheck | events.ReleaseApproval) -> tuple[EntryDraft, ...]:
        approval = effect.approval
        if isinstance(effect, events.ReleaseApproval):
            return (_release_draft(approval),)
        request = CheckRequest(approval.card, approval.subject, effect.limit)
        self._venue.on_check_requested(request, effect.tap_id)
        releases = map(_release_draft, self._approvals.add(approval))
        return EntryDraft(Lane.CONTROL, Kind.CHECK_REQUEST, request.encode()), *releases

    def _sign_intent(self, draft: IntentDraft) -> OpenIntent:
        terms = self._venue.terms()
        intent = draft.to_intent(
            seal(draft.record, self._identity.signer, None if terms is None else terms.card_mac_key)
        )
        return OpenIntent(intent, False, 1 + max((opened.sequence for opened in self.machine.open_intents), default=0))


def _late_result_notice(result: events.TerminalResult, *, was_recorded: bool) -> TapNotice | None:
    """Return a warning if the terminal's result casts doubt on the outcome that staff have already entered."""
    match result:
        case events.CardCharged() if not was_recorded:
            return TapNotice.CHARGED_AFTER_ALL
        case events.CardNotCharged() if was_recorded:
            return TapNotice.CHECK_LAST_CARD
        case events.CardResultUnknown(has_responded=True) if not was_recorded:
            return TapNotice.CHECK_LAST_CARD
        case _:
            return None
