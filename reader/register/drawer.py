"""The cash drawer and business day of a register, derived from the device's history.

Taps continue while the day is being closed, so closing is optimistic: it retries if the log grew after it was read.
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import Final

import trio

from mesh.core.chain import KnownHead
from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.errors import LocalError
from mesh.limits import AMOUNT_MINOR_MAX, TOTAL_MINOR_MAX
from mesh.messages import _
from mesh.payments.entries.giveaway import Amounts, Giveaway, GiveawayReason
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.till import NOT_COUNTED, TillAction, TillBody, decode_till
from mesh.payments.running.device import Device
from mesh.payments.views.register.day import BusinessDay, add_till, business_days, days_of_shifts
from mesh.payments.views.register.replay import replay_days
from mesh.payments.views.sales.journal import Journal, fields_of, post_shifts
from mesh.payments.views.sales.log_order import RegisterLog
from mesh.payments.views.workplaces import stated_journal
from mesh.shell.storage.own_logs import LogWriter
from mesh.shell.storage.store import BatchStore
from mesh.values import replace
from reader.display.notices import CONFIRM_SERVED
from reader.orders.giveaways import giveaway_drafts
from reader.orders.saved_order import REGISTER_KEY, split_intent_rows
from reader.register.own_sales import scan_own_entries, take_supplement
from reader.register.state import RegisterState, SignIns, read_register_state

COUNT_FIRST: Final = _("count the drawer first, then close the night. Nothing was changed")


class RegisterError(LocalError):
    """A register command was refused, and nothing was written."""


class WrongPin(RegisterError):
    """A PIN was wrong, which delays further attempts. A page asks for it again under `title`, if there is one."""

    def __init__(self, message: str, title: str = "") -> None:
        super().__init__(message)
        self.title = title


class FloatNeeded(RegisterError):
    """Cash cannot move until the shift has a float. A page asks for it, and repeats the command."""

    def __init__(self) -> None:
        text = _("open the drawer first: enter the float, like 'float 100'. Nothing was changed").vary(
            on_page="The drawer is not open yet."
        )
        super().__init__(text)


class Drawer:
    def __init__(self, device: Device, state: RegisterState) -> None:
        self._device, self.state = device, state
        self._lock = trio.Lock()
        """Serialises changes of the state: the console and the pages give commands concurrently."""
        self._followed_version: int | None = None

    async def follow_history(self) -> None:
        """Open or close the drawer according to the last float or count, if peers have returned lost entries."""
        async with self._lock:
            history = self._device.history
            if history.recovered.money_entries and self._followed_version != (version := history.version):
                self.state = replace(self.state, is_open=await scan_own_entries(self._device, _is_open))
                self._followed_version = version

    async def record_sign_in(self, cashier: int, change: Callable[[SignIns], SignIns]) -> None:
        """Record the sign-in of a cashier, or a sign-out with `NO_CASHIER`, and apply it to the screens."""
        async with self._lock:
            state = replace(self.state, sign_ins=change(self.state.sign_ins))
            await self._append(TillBody(TillAction.SIGN_IN, cashier), state)

    async def update(self, change: Callable[[RegisterState], RegisterState]) -> None:
        """Store a change that needs no entry."""
        async with self._lock:
            if (state := change(self.state)) != self.state:
                await self._device.with_pen(lambda writer: writer.write(partial(_store_state, state)))
                self.state = state

    async def open(
        self, amount_minor: int, cashier: int, before: Callable[[], Awaitable[object]] | None = None
    ) -> None:
        """Record the opening float and start accepting cash. `before` runs only if the float is accepted."""
        self._require_closed()
        if before is not None:
            await before()  # Outside the lock, because it may end the previous night's shift.
        async with self._lock:
            self._require_closed()
            body = TillBody(TillAction.FLOAT, cashier, amount_minor)
            await self._append(body, replace(self.state, is_open=True))

    def _require_closed(self) -> None:
        if self.state.is_open:
            text = _("the drawer is already open: add cash with 'put in 20'. Nothing was changed").vary(
                on_page="the drawer is already open: to add cash, touch Cash in. Nothing was changed"
            )
            raise RegisterError(text)

    async def move(
        self, action: TillAction, amount_minor: int, note: str, authorise: Callable[[Amounts], Giveaway]
    ) -> None:
        """Record cash that is put in or taken out other than by a sale."""
        async with self._lock:
            if not self.state.is_open:
                raise FloatNeeded
            giveaway = authorise({GiveawayReason.CASH_OUT: amount_minor} if action is TillAction.TAKE_OUT else {})
            body = TillBody(action, giveaway.cashier, amount_minor, note)
            await self._append(body, self.state, giveaway_drafts(giveaway))

    async def _append(self, body: TillBody, state: RegisterState, after: Sequence[EntryDraft] = ()) -> None:
        await self._device.with_pen(partial(_write_till, body, state, after=after))
        self.state = state

    async def day(self) -> BusinessDay:
        """Return the totals since the last close (the X report)."""
        history = self._device.history
        total = _replay_open_day if history.recovered.money_entries else _current_day
        day = await scan_own_entries(self._device, partial(total, self._journal()), after_gaps=False)
        day.z = max(day.z, history.mark.z + 1)
        return day

    async def closed_day(self, z: int | None) -> BusinessDay | None:
        """Return the totals of Z report number `z`, or of the latest for None; None if there is no such report."""
        find = partial(_find_closed_day, z, self._device.history.money_logs(), self._journal())
        return await scan_own_entries(self._device, find)

    def _journal(self) -> Journal:
        return stated_journal(self._device.history.money_logs(), self._device.venue.bars())

    async def close(self, counted_minor: int | None, cashier: int) -> BusinessDay:
        """Close the day and return its totals (the Z report). Only a day without any cash needs no count."""
        async with self._lock:
            while True:
                head = await self._device.with_pen(lambda writer: writer.head(Lane.MONEY))
                version, day = self._device.history.version, await self.day()
                if counted_minor is None and (self.state.is_open or day.has_moved_cash):
                    raise RegisterError(COUNT_FIRST)
                body = day.closing_entry(counted_minor, cashier)
                if await self._device.with_pen(partial(self._close_if_unchanged, head, version, day, body)):
                    break
            self.state = replace(self.state, is_open=False)
        add_till(day, body, self._device.surroundings.unix_ms())
        return day

    def _close_if_unchanged(
        self, head: KnownHead | None, version: int, day: BusinessDay, body: TillBody, writer: LogWriter
    ) -> bool:
        """Check and close under one lock, so that no payment can come between."""
        if writer.head(Lane.MONEY) != head or self._device.history.version != version:
            return False
        writer.write(_refuse_during_order)
        if body.note == NOT_COUNTED:  # The float is only the previous count.
            day = replace(day, drawer=replace(day.drawer, float_minor=0))
        if day.is_empty and not self.state.is_open:
            raise RegisterError(_("there have been no transactions since the last count. Nothing was changed"))
        if abs(day.expected_minor) > TOTAL_MINOR_MAX:
            text = _(
                "the expected cash is too large to record: correct the wrong amount with 'put in' or 'take out'. "
                "Nothing was changed"
            ).vary(
                on_page="the expected cash is too large to record: correct the wrong amount with Cash in or Cash out. "
                "Nothing was changed"
            )
            raise RegisterError(text)
        _write_till(body, replace(self.state, is_open=False), writer)
        return True


def _refuse_during_order(store: BatchStore) -> None:
    """Raise if money may have changed hands for an order that has no receipt yet, or whose receipt nobody has seen."""
    _intents, saved = split_intent_rows(store.intents())
    if saved is None or saved.is_aborted:
        return
    if saved.order.is_settled:
        text = _("an order was completed before the restart: {confirm}, then count. Nothing was changed")
        raise RegisterError(text.format(confirm=CONFIRM_SERVED))
    if saved.at_terminal:
        raise RegisterError(_("a card payment has no result yet: finish it, then count. Nothing was changed"))
    raise RegisterError(_("an order is partly paid: complete or cancel it, then count. Nothing was changed"))


def _write_till(body: TillBody, state: RegisterState, writer: LogWriter, after: Sequence[EntryDraft] = ()) -> None:
    """Append a TILL entry and store the state after it. A SUPPLEMENT carries any amount that the entry cannot hold."""
    excess_minor = max(0, body.amount_minor - AMOUNT_MINOR_MAX)
    drafts = [EntryDraft(Lane.MONEY, Kind.TILL, replace(body, amount_minor=body.amount_minor - excess_minor).encode())]
    if excess_minor:
        supplement = Supplement(body.cashier, excess_minor=excess_minor)
        drafts.insert(0, EntryDraft(Lane.MONEY, Kind.SUPPLEMENT, supplement.encode()))
    writer.append_all([*after, *drafts], also=partial(_store_state, state))


def _store_state(state: RegisterState, store: BatchStore) -> None:
    store.put_intent(REGISTER_KEY, state.encode())


def _current_day(journal: Journal, entries: Iterator[Entry]) -> BusinessDay:
    """Total the money entries, given newest first, back to the last close and its supplement."""
    since = []
    for entry in entries:
        since.append(entry)
        if entry.kind == Kind.TILL and decode_till(entry.body).closing is not None:
            since += filter(None, [take_supplement(entry, entries)])
            break
    *_closed, (day, _closing) = business_days(reversed(since), journal)
    return day


def _is_open(entries: Iterator[Entry]) -> bool:
    actions = (decode_till(entry.body).what for entry in entries if entry.kind == Kind.TILL)
    return next((what for what in actions if what in {TillAction.FLOAT, TillAction.CLOSE}), None) is TillAction.FLOAT


def _replay_open_day(journal: Journal, entries: Iterator[Entry]) -> BusinessDay:
    """Replay the whole journal: the last count may have been signed without entries that were lost at the time."""
    shifts = post_shifts(map(fields_of, reversed(list(entries))), journal)
    *_closed, (day, _signed, _records) = days_of_shifts(shifts)
    return day


def _find_closed_day(
    z: int | None, logs: Sequence[RegisterLog], journal: Journal, entries: Iterator[Entry]
) -> BusinessDay | None:
    """Replay the whole journal, as `tapmesh report` does: a day may reverse a tap of an earlier one."""
    days = replay_days(logs, map(fields_of, reversed(list(entries))), journal)
    closed = {day.z: day for day, signed, _records in days if signed is not None}
    return closed.get(max(closed, default=0) if z is None else z)


async def load_drawer(device: Device) -> Drawer:
    drawer = Drawer(device, read_register_state(await device.read_own(lambda store: store.intents())))
    await drawer.follow_history()
    return drawer
