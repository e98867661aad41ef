"""A register's response to evidence that it has lost entries: peers returned some, or own.db is behind its mark.

Receipts that never reached another device may be lost too, so the register skips far ahead of the highest number that
it knows. The distance is random, because a backup that is restored twice must not continue at the same number.
A copy of the register that runs elsewhere also returns entries, without end. It is reported instead.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

import trio

from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.messages import _, sentences
from mesh.payments.entries.card_refund import decode_card_refund
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.sale import RECEIPT_SKIP_BLOCK, RECEIPT_SKIP_MIN, decode_sale
from mesh.payments.entries.tap_body import decode_abort, decode_tap
from mesh.payments.running.device import Device
from mesh.payments.views.sales.journal import fields_of
from mesh.shell.system.alerts import Alert
from mesh.shell.system.log_levels import Level
from mesh.shell.system.output import Json
from mesh.values import replace
from reader.display.panel_parts import Light, Panel
from reader.register.drawer import Drawer
from reader.register.own_sales import scan_own_entries
from reader.register.reply import RegisterReply
from reader.tap.recovery import ReturnedEntries

_SKIP_BLOCKS_MAX: Final = 900
"""The random part of a skip."""
_SKIPPABLE_MAX: Final = 4_000_000_000
"""A higher number is ignored, so that a copied key cannot use up the receipt numbers."""
_SETTLE_S: Final = 0.5
"""Entries return in many batches. Staff are told once they pause for this long."""
_WARNING_S: Final = 15.0
_INCOMPLETE: Final = _("Until it has synced, it cannot refund earlier receipts, and its totals may be too low.")
_RECONNECT: Final = _("Connect it to the other devices.")
_COPIED: Final = _("Two machines run as this register: its SD card was probably copied. Totals include both.")
_STOP_COPY: Final = _("Stop selling on one and let it sync. Then switch it off, and restart the other.")


class RegisterRecovery:
    """Create it with :func:`open_recovery`."""

    def __init__(self, device: Device, last_receipt: int) -> None:
        self._device, self._history = device, device.history
        self._highest = last_receipt
        self._sales, self._taps, self._aborted_taps = set[bytes](), set[bytes](), set[bytes]()
        self._finished_refunds = set[bytes]()
        self._has_skipped = self._is_unapplied = False
        self._changed = trio.Event()

    def receipt_floor(self) -> int:
        """Return a number that the next receipt must exceed. Safe in any thread."""
        return self._history.mark.skipped_to

    def is_current(self, history_version: int) -> bool:
        return history_version == self._history.version

    def take_returned(self) -> ReturnedEntries | None:
        """Return the returned entries if the history has changed since the last call."""
        if not self._is_unapplied:
            return None
        self._is_unapplied = False
        return ReturnedEntries(self._sales, self._taps, self._aborted_taps, self._finished_refunds)

    def alerts(self) -> list[Alert]:
        if self._device.runs_twice():
            return [Alert("duplicate", _COPIED, _STOP_COPY, blocking=True)]
        if not (self._has_skipped or self._history.is_incomplete):
            return []
        return [Alert("history", self._warning(), _RECONNECT if self._history.is_incomplete else None)]

    async def open(self) -> None:
        history = self._history
        history.on_returned = self._on_returned
        if history.mark.must_skip or history.is_incomplete:
            await scan_own_entries(self._device, lambda entries: self._read(map(fields_of, entries)))
            self._note_change(affects_money=True)

    async def run(self, drawer: Drawer, show: Callable[[RegisterReply], None]) -> None:
        """Keep the drawer's state up to date, and tell staff what the register cannot vouch for."""
        shown = ""
        while True:
            await self._changed.wait()
            await trio.sleep(_SETTLE_S)
            self._changed = trio.Event()
            await self._device.precedence.yield_to_tap()
            await drawer.follow_history()
            if shown != (shown := self._reply().text):
                show(self._reply())

    def _on_returned(self, batch: EntryBatch | None, genesis: Genesis) -> None:
        is_money = genesis.lane is Lane.MONEY
        if batch is not None and is_money:
            self._read(batch.fields)
        if self._history.recovered.entries:
            self._note_change(affects_money=is_money)

    def _read(self, entries: Iterable[Fields]) -> None:
        for entry in entries:
            kind, body = entry[KIND], entry[BODY]
            with suppress(PeerError):
                if kind == Kind.SALE:
                    sale = decode_sale(body)
                    self._sales.add(sale.nonce)
                    self._highest = max(self._highest, sale.number if sale.number <= _SKIPPABLE_MAX else 0)
                elif kind == Kind.TAP:
                    self._taps.add(decode_tap(body).tap_id)
                elif kind == Kind.CARD_REFUND and not (refund := decode_card_refund(body)).is_due:
                    self._finished_refunds.add(refund.void)
                elif kind == Kind.ABORT:
                    self._aborted_taps.add(decode_abort(body).tap_id)

    def _note_change(self, *, affects_money: bool) -> None:
        mark = self._history.mark
        # One skip covers whatever else returns to this process, unless that has skipped further.
        is_overtaken = self._highest > mark.skipped_to and self._device.follows_history()
        must_skip = mark.must_skip and (not self._has_skipped or is_overtaken)
        skipped_to = self._skip(max(self._highest, mark.receipt, mark.skipped_to)) if must_skip else mark.skipped_to
        self._history.high_water.update(lambda mark: replace(mark, skipped_to=skipped_to, must_skip=False))
        self._has_skipped |= must_skip
        self._is_unapplied |= affects_money or must_skip
        self._changed.set()

    def _skip(self, highest: int) -> int:
        if highest > _SKIPPABLE_MAX:
            return highest
        blocks = int.from_bytes(self._device.surroundings.random_bytes(4), "big") % _SKIP_BLOCKS_MAX
        return ((highest + RECEIPT_SKIP_MIN) // RECEIPT_SKIP_BLOCK + 1 + blocks) * RECEIPT_SKIP_BLOCK

    def _warning(self) -> str:
        lost = _(
            "This register has lost records, probably in a restore. Its receipts continue from {receipt}. Sales and "
            "refunds that had not synced may be missing."
        ).format(receipt=self._device.certificate.receipt_id(self.receipt_floor() + 1))
        return sentences(lost, _INCOMPLETE if self._history.is_incomplete else "")

    def _reply(self) -> RegisterReply:
        is_incomplete, is_copied = self._history.is_incomplete, self._device.runs_twice()
        restored = sentences(self._warning(), _RECONNECT if is_incomplete else "")
        text = sentences(_COPIED, _STOP_COPY) if is_copied else restored
        fields: dict[str, Json] = {"text": text, "incomplete": is_incomplete, "level": Level.WARNING}
        panel = Panel(Light.AMBER, _("COPIED") if is_copied else _("RESTORED"), staff=text)
        return RegisterReply("history", f"WARNING: {text}", panel, _WARNING_S, fields)


async def open_recovery(device: Device, last_receipt: int) -> RegisterRecovery:
    """Respond to the evidence found at startup, and follow the history from now on."""
    recovery = RegisterRecovery(device, last_receipt)
    await recovery.open()
    device.alerts.add_source(recovery.alerts)
    return recovery
