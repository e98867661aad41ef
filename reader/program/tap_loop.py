"""I/O driver for the tap state machine: feeds it NFC and staff events and executes its effects.

A single task owns the machine, so events never overlap. All blocking steps of a tap (poll, read, authorise, write,
commit) run in one worker-thread call. A tap therefore never waits for the event loop before it is approved, and avoids
thread handoffs that each cost as much as a signature. A crash leaves a durable intent, resolved at the next start.
"""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager, nullcontext
from functools import partial
from typing import Final

import trio

from mesh.messages import message_of
from mesh.payments.entries.latency_body import Measure
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import NONCE_BYTES
from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.shell.devices.tap_priority import TapPriority
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
from mesh.shell.system.tap_delays import TAP_DELAYS, timed_commit, timed_lock
from mesh.values import replace
from reader.card import BLANK_SLOT
from reader.chips.ntag21x import Ntag21xChip
from reader.chips.ntag424 import Ntag424Chip
from reader.chips.profile import Antenna, ChipLost, ChipObstacle, ChipProfile, ChipRefused, NoReaderDevice
from reader.chips.refusals import RefusalCounter
from reader.orders.intent import Basket, OpenIntent, next_basket
from reader.orders.order_id import nonce_with_id
from reader.payments.handler import Pay
from reader.program.antenna_monitor import AntennaMonitor
from reader.program.paid_wristbands import PaidWristbands
from reader.program.wristband_access import open_wristband
from reader.register.recovery import RegisterRecovery
from reader.tap import events
from reader.tap.checkout import Checkout, CheckoutAction, ChipResponse
from reader.tap.commands import BankCardResult, Barrier, Command, Display, NewOrder, RefundOrder, VoidLastSale
from reader.tap.latency_recorder import LatencyRecorder
from reader.tap.machine import TapState
from reader.tap.phases import Armed, ConfirmingCharge, IntentPending, Unfinished
from reader.tap.ports import JournalTransaction, ReaderIdentity, TapJournal, TapVenue
from reader.tap.recovery import REFUND_CANCELLED
from reader.tap.state import order_notice
from reader.wristbands.authorisation import PresentedWristband
from reader.wristbands.terms import VenueTerms

IDLE_POLL_S: Final = 0.05
"""Poll interval while an already handled wristband stays on the reader."""
MISSES_TO_BE_GONE: Final = 2
"""Consecutive empty polls before a wristband is considered removed. A single poll can be lost."""
UNFINISHED_NOTICES: Final = frozenset(
    {
        events.TapNotice.HOLD_AGAIN,
        events.TapNotice.ANOTHER_WRISTBAND,
        events.TapNotice.NOT_THE_ONE_THAT_PAID,
        events.TapNotice.NOT_THE_OLD_ONE,
        events.TapNotice.CANNOT_FOLLOW,
        events.TapNotice.ASK_SERVED,
        events.TapNotice.CHECK_NEEDED,
    }
)
"""Notices that end a tap with the order neither paid nor declined. Their latency is recorded separately."""


def no_card_terminal(request: events.RequestCardPayment) -> None:
    """Stand in for the terminal where no order is ever paid by bank card."""
    raise AssertionError("a bank card payment was requested, but there is no terminal")


class TapLoop:
    """Drives one checkout with one NFC reader.

    `ask_card_terminal` starts a bank card payment, whose result must arrive as a :class:`BankCardResult` command.
    """

    def __init__(  # noqa: PLR0913 - one for each piece of hardware and state
        self,
        radio: Antenna,
        journal: TapJournal,
        venue: TapVenue,
        identity: ReaderIdentity,
        display: Display,
        runtime: Runtime = SYSTEM_RUNTIME,
        *,
        ask_card_terminal: Callable[[events.RequestCardPayment], None] = no_card_terminal,
        recorder: LatencyRecorder | None = None,
        precedence: TapPriority | None = None,
    ) -> None:
        self._radio = radio
        self._journal = journal
        self._venue = venue
        self._display = display
        self._runtime = runtime
        self.ask_card_terminal = ask_card_terminal
        self._now_us = runtime.monotonic_us
        self._checkout = Checkout(
            venue, identity, self._now_us, journal.open_intents, journal.sales_state, journal.storage_obstacle
        )
        self.recorder = LatencyRecorder(self._now_us) if recorder is None else recorder
        self._priority = precedence or TapPriority()
        self.until_painted: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
        """Waits until the latest screen is visible. Background work stays paused until then."""
        self.on_read: Callable[[PresentedWristband], None] = lambda presented: None
        """Observer of each wristband that was read. It runs in the worker thread, before the result is displayed."""
        self.on_expected: Callable[[events.Green], None] = lambda result: None
        """Gets the result that a tap will have if its write and commit succeed. It runs in another thread."""
        self.around_late_credit: Callable[[], AbstractAsyncContextManager[None]] = nullcontext
        """Encloses the commit of a torn credit that neither staff nor a wristband has prompted."""
        self.keeps_field = True
        """False to switch the field off after every empty poll, even while an order is armed."""
        self.always_reads_back = False
        """True to read a record back even if the chip has confirmed its write."""
        self.antenna_monitor = AntennaMonitor(radio, runtime)
        """Must be run alongside :meth:`run` for taps to resume after a loss of the NFC reader."""
        self._recovery: RegisterRecovery | None = None
        self._antenna = trio.CapacityLimiter(1)
        self._handled_uid: bytes | None = None
        """The wristband to ignore while it stays on the reader. Cleared when there is new work for it."""
        self._misses = 0
        self._chip_lost = False
        self._early_loss: events.WristbandLost | None = None
        """Set if the wristband left while its intent was being stored. It is the response to the write."""
        self._refusals = RefusalCounter()
        self._refused_uid: bytes | None = None
        """The wristband that keeps refusing a write. It is read once more, to find out whether it was charged."""
        self._is_after_refusal = False
        self._last_screen: events.Screen | None = None
        self._paid = PaidWristbands()
        self._prompt_due = False

    @property
    def machine(self) -> TapState:
        return self._checkout.machine

    def follow(self, recovery: RegisterRecovery) -> None:
        """Number receipts and drop overtaken orders according to the entries that the register has lost."""
        self._recovery, self._checkout.receipt_floor = recovery, recovery.receipt_floor

    def restore_unverified(self, reads: Iterable[tuple[bytes, bytes]]) -> None:
        """Take over the slots that an earlier process could not verify, and log their records once that is possible."""
        self._checkout.unverified.restore(reads)

    def _follow_history(self) -> None:
        if self._recovery is not None and (returned := self._recovery.take_returned()) is not None:
            self._checkout.on_history_changed(returned)

    async def run(self, commands: trio.MemoryReceiveChannel[Command], *, has_antenna: bool = True) -> None:
        """Process commands and taps until cancelled. Taps are still served after `commands` is closed.

        Without an antenna nothing is polled, so a command never has to wait for the end of a poll.
        Raises `StorageError` if the disk fails.
        """
        try:
            await self._run_effects(None)
            while True:
                await self._drain_commands(commands)
                self._follow_history()
                self._checkout.tick()
                if pending := self._checkout.pending:
                    is_late_credit = any(isinstance(effect, events.PostCredit) for effect in pending)
                    async with self.around_late_credit() if is_late_credit else nullcontext():
                        await self._run_effects(None)
                can_poll = has_antenna and self.antenna_monitor.problem is None
                await (self._poll if can_poll else self._idle)(commands)
        finally:
            with trio.CancelScope(shield=True):
                await self._runtime.in_thread(self._radio.close)

    # -- Staff -----------------------------------------------------------------------------------------------------

    async def _drain_commands(self, commands: trio.MemoryReceiveChannel[Command]) -> None:
        while True:
            try:
                command = commands.receive_nowait()
            except trio.WouldBlock, trio.EndOfChannel:
                return
            await self._handle_command(command)

    async def _handle_command(self, command: Command) -> None:
        self._follow_history()
        if self._checkout.pending:
            await self._run_effects(None)
        match command:
            case NewOrder():
                nonce = nonce_with_id(self._runtime.random_bytes(NONCE_BYTES), command.order_id)
                await self._arm(command.to_basket(nonce, self._runtime.unix_ms()), command.amends)
            case Barrier(reached=reached):
                reached.set()
            case BankCardResult(result=result, request=request):
                self._checkout.on_terminal_result(result, request)
                await self._run_effects(None)
            case Pay(PaymentMethod.WRISTBAND):
                if self.machine.partial is not None:  # Staff ask for the rest, which the same guest may pay.
                    self._paid.release_payer()
                self._handled_uid = None
                await self._dispatch(command)
            case RefundOrder(history_version=version) if self._recovery and not self._recovery.is_current(version):
                await self._dispatch(events.InvalidCommand(REFUND_CANCELLED))
            case RefundOrder(order=order):
                await self._arm(next_basket(order))
            case VoidLastSale(cashier, supervisor, authorised):
                self._handled_uid = None
                tap_id = self._runtime.random_bytes(TAP_ID_BYTES)
                await self._dispatch(events.VoidLast(tap_id, cashier, self._runtime.unix_ms(), supervisor, authorised))
            case _:
                await self._dispatch(command)

    async def _arm(self, basket: Basket, amends: bytes = b"") -> None:
        self._handled_uid = None
        self._paid.begin_order()
        self._prompt_due = bool(self._paid) and not basket.card and basket.refund_method is None
        await self._dispatch(events.Arm(basket, amends))

    async def _idle(self, commands: trio.MemoryReceiveChannel[Command]) -> None:
        command: Command | None = None
        with trio.move_on_after(IDLE_POLL_S):
            try:
                command = await commands.receive()
            except trio.EndOfChannel:
                await trio.sleep(IDLE_POLL_S)
        if command is not None:
            await self._handle_command(command)

    def _prompt_removal(self) -> None:
        """Prompt once to remove the wristband that paid the previous order, if a new order is waiting."""
        phase = self.machine.phase
        if self._prompt_due and isinstance(phase, Armed):
            self._display.show(order_notice(events.TapNotice.TAKE_AWAY, phase.basket), {})
        self._prompt_due = False

    # -- Wristbands ------------------------------------------------------------------------------------------------

    async def _poll(self, commands: trio.MemoryReceiveChannel[Command]) -> None:
        try:
            await self._serve_wristband(commands)
        except NoReaderDevice as error:
            self._handled_uid = None
            self.antenna_monitor.report_loss(error)
        finally:
            self._priority.end()

    async def _serve_wristband(self, commands: trio.MemoryReceiveChannel[Command]) -> None:
        terms = self._venue.terms()  # Apply configuration changes now, outside the tap.
        try:
            polled = await self._in_thread(partial(self._poll_and_process, terms))
        except ChipLost:
            return
        except ChipRefused as error:
            if not self._refusals.confirm(self._handled_uid, error):
                self._handled_uid = None
                return
            self._priority.end()
            self._display.show_foreign_tag(message_of(error))
            await self._idle(commands)
            return
        if polled is None:
            self._misses += 1
            if self._misses >= MISSES_TO_BE_GONE:
                self._handled_uid = self._refused_uid = None
                self._refusals.clear()
                self._paid.clear()
            return
        self._misses = 0
        if isinstance(polled, bytes):
            self._prompt_removal()
            await self._idle(commands)
            return
        try:
            await self._run_effects(polled)
        finally:
            self.recorder.end()
        if self._chip_lost:
            self._handled_uid = None
        else:
            self._refusals.clear()
        await self.until_painted()

    def _poll_and_process(self, terms: VenueTerms | None) -> ChipProfile | bytes | None:
        """Poll once and process a new wristband up to the first screen update. Runs in the worker thread.

        Returns the activated chip, the uid of an already handled wristband, or None if the field is empty.
        """
        # Only a poll in a fresh field shows that a wristband has left.
        is_awaited = isinstance(self.machine.phase, Armed) and self._handled_uid is None and not self._paid
        found = self._radio.poll(keep_field=self.keeps_field and is_awaited)
        if found is None:
            return None
        if has_paid := found.uid in self._paid:
            self._paid.hold_back(found.uid)
        if found.uid == self._handled_uid or (has_paid and not self._is_order_bound()):
            return found.uid
        self._priority.begin()
        sensed_us = self._now_us()
        # Mark the chip as handled first, so that an unsupported chip is reported only once.
        self._handled_uid, self._chip_lost = found.uid, False
        try:
            chip = self._radio.activate(found)
            contents = open_wristband(chip, terms, self._checkout, self._venue)
        except ChipLost:
            self._handled_uid = None
            raise
        self._is_after_refusal, self._refused_uid = found.uid == self._refused_uid, None
        if self._is_after_refusal:
            contents = replace(contents, obstacle=ChipObstacle.LOCKED)
        TAP_DELAYS.set(self.recorder.begin(found.began_us))
        self.recorder.mark(Measure.SENSE, sensed_us)
        self.recorder.mark(Measure.READ)
        self.recorder.add_radio_time(self._now_us() - found.began_us)
        with timed_lock(self._venue.locked(), "views_us"):
            read = contents.to_event(self._checkout, found.began_us)
            self.recorder.mark(Measure.VERIFY)
            if found.was_there_at_start and self._checkout.was_last_writer(read.presented):
                self._paid.hold_back(found.uid)  # It may have paid just before a restart.
                if isinstance(self.machine.phase, Armed | ConfirmingCharge) and not self._is_order_bound():
                    self._prompt_due = True
                    self.recorder.end()
                    return found.uid
            self._checkout.handle(read)
        self.recorder.mark(Measure.RISK)
        self._run_blocking_effects(chip)
        self.on_read(read.presented)
        return chip

    def _is_order_bound(self) -> bool:
        """Return True if only one wristband can complete the order, as with a void."""
        phase = self.machine.phase
        return isinstance(phase, Unfinished) or (isinstance(phase, Armed) and bool(phase.basket.card))

    async def _in_thread[Result](self, work: Callable[[], Result]) -> Result:
        """Run `work` in the worker thread. Cancellation waits for it, which is safe because all chip I/O times out."""

        def timed() -> tuple[Result, int]:
            TAP_DELAYS.set(self.recorder.stalls)
            return work(), self._now_us()

        result, done_us = await self._runtime.in_thread(timed, limiter=self._antenna)
        if self.recorder.stalls is not None:
            self.recorder.stalls.loop_us += self._now_us() - done_us
        return result

    # -- The machine -----------------------------------------------------------------------------------------------

    async def _dispatch(self, event: events.Event) -> None:
        self._checkout.handle(event)
        await self._run_effects(None)

    async def _run_effects(self, chip: ChipProfile | None) -> None:
        """Execute effects until none are pending. The guest sees the result before new entries are sent to peers."""
        try:
            while self._checkout.pending:
                if self._next_needs_event_loop():
                    action = self._checkout.next_action()
                    if isinstance(action, events.Show):
                        self._show(action.screen)
                    else:
                        assert isinstance(action, events.RequestCardPayment)
                        self.ask_card_terminal(action)
                    self._checkout.complete_action()
                else:
                    self._journal.publish()
                    await self._in_thread(partial(self._run_blocking_effects, chip))
        finally:
            self._journal.publish()

    def _run_blocking_effects(self, chip: ChipProfile | None) -> None:
        """Execute disk and chip effects in the worker thread, until an effect needs the event loop."""
        while self._checkout.pending and not self._next_needs_event_loop():
            response = self._perform(self._checkout.next_action(), chip)
            with timed_lock(self._venue.locked(), "views_us"):
                self._checkout.complete_action(response)

    def _next_needs_event_loop(self) -> bool:
        return isinstance(self._checkout.pending[0], events.Show | events.RequestCardPayment)

    def _perform(self, action: CheckoutAction, chip: ChipProfile | None) -> ChipResponse | None:
        match action:
            case JournalTransaction(on_durable=events.IntentDurable(opened=opened)):
                self.recorder.mark(Measure.SEAL)
                wait_until_prepared = self._runtime.start_beside(partial(self._prepare_result, opened))
                try:
                    self._store_intent(action, opened.intent.written, chip)
                finally:
                    wait_until_prepared()
                self.recorder.mark(Measure.INTENT)
            case JournalTransaction(on_durable=events.CommitDurable()):
                self._journal.commit(action)
                self.recorder.mark(Measure.COMMIT)
                self._note_payment()
            case JournalTransaction():
                self._journal.commit(action)
            case events.WriteSlot():
                assert chip is not None, "a write must follow a read of the wristband"
                lost, self._early_loss = self._early_loss, None
                return lost or self._on_air(partial(self._write, action, chip), Measure.WRITE)
            case events.ReadBack(slot=slot):
                assert chip is not None
                return self._on_air(lambda: events.SlotRead(chip.read_slot(slot)), Measure.READ_BACK)
            case events.Show() | events.RequestCardPayment():
                raise AssertionError("this action must run in the event loop")
        return None

    def _prepare_result(self, opened: OpenIntent) -> None:
        """Do what need not wait for the write. A browser needs all of the tap's remaining time to lay out a result."""
        with self._venue.locked():
            expected = self._checkout.expected_result(opened.intent)
        if expected is not None:
            self.on_expected(expected)
        self._checkout.prepare_commit(opened)

    def _store_intent(self, transaction: JournalTransaction, record: bytes, chip: ChipProfile | None) -> None:
        """Store an intent. An NTAG21x meanwhile gets the pages that are not yet a valid record."""
        phase = self.machine.phase
        assert isinstance(phase, IntentPending)
        if not (isinstance(chip, Ntag21xChip) and chip.can_begin_write(phase.draft.slot, record)):
            self._journal.commit(transaction)
            return
        wait_until_durable = self._runtime.start_beside(partial(self._journal.commit, transaction))
        try:
            self._early_loss = self._on_air(partial(chip.begin_write, phase.draft.slot, record), Measure.WRITE)
        finally:
            with timed_commit():
                wait_until_durable()

    def _write(self, effect: events.WriteSlot, chip: ChipProfile) -> events.SlotWritten:
        if effect.erases:
            # Erasing costs milliseconds, but is needed only after a torn write.
            chip.write_slot(effect.slot, BLANK_SLOT)
        chip.write_slot(effect.slot, effect.data)
        return events.SlotWritten(isinstance(chip, Ntag424Chip) and chip.confirms_writes and not self.always_reads_back)

    def _on_air[Result](self, exchange: Callable[[], Result], stage: Measure) -> Result | events.WristbandLost:
        began_us = self._now_us()
        try:
            result = exchange()
        except ChipRefused as error:
            if self._refusals.confirm(self._handled_uid, error):
                self._refused_uid = self._handled_uid
            self._chip_lost = not self._is_after_refusal
            return events.WristbandLost()
        except ChipLost, NoReaderDevice:  # The next poll reports a lost antenna.
            self._chip_lost = True
            return events.WristbandLost()
        else:
            self.recorder.mark(stage)
            return result
        finally:
            self.recorder.add_radio_time(self._now_us() - began_us)

    # -- Screens ---------------------------------------------------------------------------------------------------

    def _show(self, screen: events.Screen) -> None:
        """Display a screen, and record the tap's outcome for the latency statistics."""
        if self._refusals.has_repeated and self._chip_lost and screen == self._last_screen:
            return  # Staff need not hear of every retry.
        self._last_screen = screen
        stages_ms = self.recorder.stages_ms()
        match screen:
            case events.Green(intent=intent, already_paid=False):
                self.recorder.mark_decided(intent.tap_id, Measure.TOTAL)
            case events.Red(basket=Basket(tap_id=tap_id)):
                self.recorder.mark_decided(tap_id, Measure.REFUSED)
            case events.Amber(notice=notice, tap_id=tap_id) if notice in UNFINISHED_NOTICES:
                self.recorder.mark_decided(tap_id, Measure.UNFINISHED)
            case events.Amber(notice=events.TapNotice.BALANCE_SYNCED):
                self._paid.release_payer()  # Its payout follows.
                self._handled_uid = None
            case events.Amber(notice=events.TapNotice.TOP_UP_COMPLETED):
                self._handled_uid = None  # It is read again once the views have the completion.
            case events.Amber(notice=events.TapNotice.CHECK_ANSWERED | events.TapNotice.CHECK_UNANSWERED):
                # A wristband that was left on the reader need not be taken away first.
                self._handled_uid = None
            case _:
                pass
        self._display.show(screen, stages_ms)
        self.recorder.mark_shown()
        if isinstance(screen, events.Green):
            self._note_payment()

    def _note_payment(self) -> None:
        if self._handled_uid is not None:
            self._paid.add_payer(self._handled_uid)
