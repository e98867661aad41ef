"""Cashier sign-in on each screen of a register, checked against the venue's current staff list."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from mesh.entries.staff import NO_CASHIER, Cashier
from mesh.messages import _
from mesh.shell.devices.device import Device
from reader.messages import SIGN_IN
from reader.register.drawer import Drawer, RegisterError
from reader.register.state import SignIns


class Cashiers:
    def __init__(self, device: Device, drawer: Drawer) -> None:
        self._device, self._drawer = device, drawer

    def name_at(self, screen: str) -> str:
        """Return the name of this screen's cashier, or an empty string."""
        staff = self._device.views.staff.current()
        return "" if staff is None else staff.name_of(self._sign_ins().cashier_at(screen))

    def needs_sign_in(self, screen: str) -> bool:
        """Return True if the venue has a staff list, and this screen has no cashier from it."""
        return self._device.views.staff.current() is not None and not self.name_at(screen)

    def signer(self, screen: str) -> int:
        """Return the cashier to record for a command from this screen.

        While nobody is signed in at the register, that is `NO_CASHIER`. Raise `RegisterError` if only other screens
        have a cashier, because an anonymous command would change the drawer for which they are accountable.
        """
        sign_ins = self._sign_ins()
        if sign_ins.cashiers and self.needs_sign_in(screen):
            text = _("nobody is signed in here: {sign_in} and enter your PIN, then try again. Nothing was changed")
            raise RegisterError(text.format(sign_in=SIGN_IN))
        return sign_ins.cashier_at(screen)

    async def sign_in(self, screen: str, pin: str) -> Cashier:
        staff = self._device.views.staff.current()
        if staff is None:
            raise RegisterError(
                _("the venue has no staff list: see 'tapmesh staff --help'. You can sell without signing in")
            )
        cashier = await self._device.surroundings.in_thread(partial(staff.with_pin, pin))
        if cashier is None:
            raise RegisterError(_("wrong PIN: try again, or ask a manager"))
        await self._drawer.record_sign_in(cashier.number, lambda before: before.with_cashier(screen, cashier.number))
        return cashier

    async def sign_out(self, screen: str) -> None:
        await self._drawer.record_sign_in(NO_CASHIER, lambda before: before.with_cashier(screen, NO_CASHIER))

    async def forget_screens(self, is_gone: Callable[[str], bool]) -> None:
        if any(map(is_gone, self._drawer.state.sign_ins.screens)):
            await self._drawer.record_sign_in(NO_CASHIER, lambda before: before.without_screens(is_gone))

    async def sign_out_removed(self) -> None:
        """Record the sign-out of cashiers who have left the staff list, so that a later list does not restore it."""
        if removed := self._removed():
            await self._drawer.record_sign_in(NO_CASHIER, lambda before: before.without_cashiers(removed))

    def _sign_ins(self) -> SignIns:
        return self._drawer.state.sign_ins.without_cashiers(self._removed())

    def _removed(self) -> set[int]:
        staff, signed_in = self._device.views.staff.current(), self._drawer.state.sign_ins.cashiers
        return set() if staff is None else {number for number in signed_in if not staff.name_of(number)}
