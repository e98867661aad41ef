"""Point-of-sale equipment: the cash register and its drawer, the bank card terminal and the receipt printer."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Literal

import trio

from mesh.core.kinds import Role
from mesh.payments.formats.cash_rounding import NO_ROUNDING
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import Device
from mesh.payments.views.config.own_settings import OwnSettings, Terminal
from mesh.shell.net.network import Endpoint
from reader.bank_cards.worker import CardTerminalWorker
from reader.payments.abilities import Abilities
from reader.register.commands import Register
from reader.register.drawer import load_drawer
from reader.register.print_queue import PrintQueue
from reader.register.printer import Printer
from reader.tap.commands import Command
from reader.tap.ports import TapVenue


@dataclass(frozen=True, slots=True)
class EquipmentOptions:
    card_terminal: Endpoint | Literal["by hand", "none"] | None = None
    """The terminal's address, or "by hand" if staff key amounts into a standalone terminal. None follows the office."""
    printer: str | None = None
    """HOST:PORT or a device file."""
    takes_wristbands: bool = True
    waits_for_antenna: bool = False
    """True to start even if the NFC reader is missing."""
    keeps_field: bool = True
    remembers_antenna: bool = False
    """True to record that an NFC reader was opened. Until then, the lack of a detected one is no alarm."""

    @property
    def terminal(self) -> Terminal:
        return Terminal.CONNECTED if isinstance(self.card_terminal, Endpoint) else Terminal(self.card_terminal or "")


@dataclass(frozen=True, slots=True)
class Equipment:
    register: Register
    card_terminal: CardTerminalWorker
    printing: PrintQueue | None = None
    takes_wristbands: bool = True
    own_settings: OwnSettings = field(default_factory=OwnSettings)

    @property
    def tasks(self) -> list[Callable[[], Awaitable[None]]]:
        """Background tasks that the caller must run."""
        return [device.run for device in (self.printing, self.card_terminal) if device is not None]

    def abilities(self, roles: frozenset[Role], venue: TapVenue, *, is_antenna_lost: bool = False) -> Abilities:
        """Describe what the register can do now. Cash requires an opening drawer count."""
        terms = venue.terms()
        return Abilities(
            roles,
            has_antenna=self.takes_wristbands and not is_antenna_lost,
            is_antenna_lost=is_antenna_lost,
            has_open_drawer=self.register.drawer.state.is_open,
            has_card_terminal=self.own_settings.terminal_at(self.register.bar()) is not Terminal.NONE,
            may_refund_by_hand=self.own_settings.terminal is Terminal.UNSET,
            has_voucher_key=terms is not None and terms.card_mac_key is not None,
            cash_increment=NO_ROUNDING if terms is None else terms.cash_rounding_minor,
            terms=terms,
            till_totals=venue.till_totals,
            methods=self.register.payment_methods(),
        )


async def open_equipment(
    device: Device,
    currency: Callable[[], Currency],
    commands: trio.MemorySendChannel[Command],
    options: EquipmentOptions,
) -> Equipment:
    """Restore the register from disk and attach its peripherals. Raises `LocalError` for a bad printer address."""
    printing = None if options.printer is None else PrintQueue(Printer(options.printer))
    register = Register(device, await load_drawer(device), currency, printing)
    await register.clock.open()
    device.alerts.add_source(register.clock.alerts)
    address = options.card_terminal if isinstance(options.card_terminal, Endpoint) else None
    terminal = CardTerminalWorker(address, currency, commands)
    return Equipment(register, terminal, printing, options.takes_wristbands, OwnSettings(options.terminal))
