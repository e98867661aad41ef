"""What stands on a counter besides the reader: the register with its drawer, a card terminal, a printer."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Literal

import trio

from mesh.core.currency import Currency
from mesh.shell.devices.device import Device
from mesh.shell.net.network import Endpoint
from reader.bank_cards.worker import CardTerminalWorker
from reader.display.panel_parts import Choice
from reader.register.commands import Register
from reader.register.drawer import load_drawer
from reader.register.print_queue import PrintQueue
from reader.register.printer import Printer
from reader.tap.commands import Command
from reader.tap.events import RequestCardPayment


@dataclass(slots=True)
class Equipment:
    """All of it, wired."""

    register: Register
    printing: PrintQueue | None = None
    takes_cards: bool = False
    ask_card_terminal: Callable[[RequestCardPayment], None] = lambda asked: None
    tasks: list[Callable[[], Awaitable[None]]] = field(default_factory=list)
    """What is to run while the reader sells."""

    def payment_choices(self) -> tuple[Choice, ...]:
        """What may pay besides wristbands: cash once the drawer was counted."""
        cash = (Choice.CASH,) if self.register.drawer.state.is_open else ()
        return (*cash, Choice.CARD) if self.takes_cards else cash


async def open_equipment(
    device: Device,
    currency: Callable[[], Currency],
    orders: trio.MemorySendChannel[Command],
    card_terminal: Endpoint | Literal["by hand"] | None,
    printer_at: str | None,
) -> Equipment:
    """As earlier runs of this device left the register; raises `LocalError` where the printer cannot be meant."""
    printing = None if printer_at is None else PrintQueue(Printer(printer_at))
    counter = Equipment(Register(device, await load_drawer(device), currency, printing), printing)
    if printing is not None:
        counter.tasks.append(printing.run)
    if card_terminal is not None:
        desk = CardTerminalWorker(card_terminal if isinstance(card_terminal, Endpoint) else None, currency, orders)
        counter.takes_cards, counter.ask_card_terminal = True, desk.submit
        counter.tasks.append(desk.run)
    return counter
