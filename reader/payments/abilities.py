"""The description of what a register can do, from which its prompts, buttons and `help` are built."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from mesh.core.cash_rounding import NO_ROUNDING
from mesh.core.kinds import Operation, Role
from mesh.entries.tap_validation import REQUIRED_ROLE
from mesh.messages import _


@dataclass(frozen=True, slots=True)
class Abilities:
    """A register's roles and equipment at one moment. The defaults allow everything."""

    roles: frozenset[Role] = frozenset({Role.READER, Role.TILL})
    """Empty once the device is revoked."""
    has_antenna: bool = True
    has_open_drawer: bool = True
    has_card_terminal: bool = True
    has_voucher_key: bool = True
    """Issuing vouchers leaves no log entry, so a register knows only whether it could verify one."""
    cash_increment: int = NO_ROUNDING
    """The venue's cash rounding, in minor units."""
    is_antenna_lost: bool = False
    """True while the register's NFC reader is disconnected. `has_antenna` is then false."""

    def can_tap(self, operation: Operation) -> bool:
        """Return False if this register would decline the operation on every wristband."""
        return self.has_antenna and REQUIRED_ROLE[operation] in self.roles

    def tap_obstacle(self, operation: Operation) -> str:
        """Return the reason why :meth:`can_tap` is false, or an empty string."""
        if self.can_tap(operation):
            return ""
        if not self.has_antenna:
            return _("the NFC reader is disconnected") if self.is_antenna_lost else NO_ANTENNA
        if not self.roles:
            return _("this device is revoked")
        if REQUIRED_ROLE[operation] is Role.TILL:
            return _("send the guest to a till: this device is not enrolled as one")
        return _("this device is not enrolled as a reader")


ALL_ABILITIES: Final = Abilities()
NO_ANTENNA: Final = _("no NFC reader is set up here: start with --device")
