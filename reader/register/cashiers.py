"""Cashier sign-in on each screen of a register, checked against the venue's current staff list."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from math import ceil

import trio

from mesh.messages import _
from mesh.payments.entries.staff import NO_CASHIER, Cashier
from mesh.payments.running.device import Device
from mesh.values import replace
from reader.register.drawer import Drawer, RegisterError, WrongPin
from reader.register.state import CONSOLE, RegisterState, SignIns


class Cashiers:
    def __init__(self, device: Device, drawer: Drawer) -> None:
        self._device, self._drawer = device, drawer
        self._checking_pin = trio.Lock()
        self._return_approvals: dict[int, int] = {}
        """Supervisors by cashier. Not stored: after a restart, a supervisor approves again."""
        self.on_signed_out: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint

    def name_at(self, screen: str) -> str:
        """Return the name of this screen's cashier, or an empty string."""
        staff = self._device.views.staff.current()
        return "" if staff is None else staff.name_of(self._sign_ins().cashier_at(screen))

    def needs_sign_in(self, screen: str) -> bool:
        """Return True if the venue has a staff list, and this screen has no cashier from it."""
        return self._device.views.staff.requires_sign_in() and not self.name_at(screen)

    def at(self, screen: str) -> int:
        """Return the cashier to record for a command from this screen, or `NO_CASHIER`."""
        return self._sign_ins().cashier_at(screen)

    @property
    def signed_in(self) -> set[int]:
        """The cashiers of all screens."""
        return self._sign_ins().cashiers

    def is_supervisor_at(self, screen: str) -> bool:
        """Return True if a supervisor entered their PIN on this very screen.

        An inherited sign-in approves nothing, nor does one whose PIN may have been changed unnoticed.
        """
        staff, sign_ins = self._device.views.staff.current(), self._sign_ins()
        cashier = sign_ins.console if screen == CONSOLE else sign_ins.screens.get(screen, NO_CASHIER)
        return staff is not None and staff.is_supervisor(cashier) and cashier in self._drawer.state.pin_hashes

    def returns_supervisor(self, cashier: int) -> int:
        """Return the supervisor who has approved a cashier's deposit returns for this shift, or `NO_CASHIER`."""
        staff = self._device.views.staff.current()
        supervisor = self._return_approvals.get(cashier, NO_CASHIER)
        return supervisor if staff is not None and staff.is_supervisor(supervisor) else NO_CASHIER

    def approve_returns(self, cashier: int, supervisor: int) -> None:
        self._return_approvals[cashier] = supervisor

    def has_released_rules(self, screen: str) -> bool:
        """Return True for typed commands until the staff list has the column `supervisor`: scripts must still work."""
        staff = self._device.views.staff.current()
        return screen == CONSOLE and (staff is None or staff.supervisors is None)

    @asynccontextmanager
    async def pin_attempt(self, screen: str) -> AsyncIterator[None]:
        """Enclose the check of a PIN, which may raise `WrongPin`. Raise `RegisterError` if it is too soon after one."""
        async with self._checking_pin:
            now_ms = self._device.surroundings.unix_ms()
            await self._drawer.update(lambda state: replace(state, wrong_pins=state.wrong_pins.at(now_ms)))
            wait_ms = self._drawer.state.wrong_pins.wait_ms(now_ms)
            if wait_ms and not self.has_released_rules(screen):
                text = _("too many wrong PINs: wait {seconds} s, then try again")
                raise RegisterError(text.format(seconds=ceil(wait_ms / 1000)))
            try:
                yield
            except WrongPin:
                if not wait_ms:
                    wrong_pins = self._drawer.state.wrong_pins.with_another(now_ms)
                    await self._drawer.update(lambda state: replace(state, wrong_pins=wrong_pins))
                raise

    async def find_supervisor(self, screen: str, pin: str) -> int:
        """Return the number of the supervisor with this PIN, or raise `RegisterError`."""
        staff, runtime = self._device.views.staff.current(), self._device.surroundings
        async with self.pin_attempt(screen):
            found = None if staff is None else await runtime.in_thread(partial(staff.with_pin, pin))
            if staff is None or found is None or not staff.is_supervisor(found.number):
                raise WrongPin(_("that is not a supervisor's PIN: try again. Nothing was changed"))
        return found.number

    async def sign_in(self, screen: str, pin: str) -> Cashier:
        staff = self._device.views.staff.current()
        if staff is None or not staff.cashiers:
            raise RegisterError(
                _("the venue has no staff list: see 'tapmesh staff --help'. You can sell without signing in")
            )
        async with self.pin_attempt(screen):
            cashier = await self._device.surroundings.in_thread(partial(staff.with_pin, pin))
            if cashier is None:
                raise WrongPin(_("wrong PIN: try again, or ask a manager"))
        await self._drawer.update(partial(self._with_pin_hash, screen, cashier))
        await self._drawer.record_sign_in(cashier.number, lambda before: before.with_cashier(screen, cashier.number))
        return cashier

    def _with_pin_hash(self, screen: str, cashier: Cashier, state: RegisterState) -> RegisterState:
        """Remember the PIN, so that a new one signs this cashier out. A released script stays signed in."""
        hashes = {number: hashed for number, hashed in state.pin_hashes.items() if number in state.sign_ins.cashiers}
        if not self.has_released_rules(screen):
            hashes[cashier.number] = cashier.hash
        return replace(state, pin_hashes=hashes)

    async def sign_out(self, screen: str) -> None:
        await self._drawer.record_sign_in(NO_CASHIER, lambda before: before.with_cashier(screen, NO_CASHIER))
        if not self.has_released_rules(screen):
            await self.on_signed_out()

    async def sign_out_all(self, screen: str = CONSOLE) -> None:
        """Sign everyone out, after this screen has ended the shift or the night. A released script stays signed in."""
        before = self._sign_ins()
        after = SignIns()
        if self.has_released_rules(screen) and before.console:
            after = SignIns(before.console, dict.fromkeys(before.screens, NO_CASHIER))
        await self._drawer.update(lambda state: replace(state, sign_ins=after))
        self._return_approvals.clear()
        await self.on_signed_out()

    async def forget_screens(self, is_gone: Callable[[str], bool]) -> None:
        if any(map(is_gone, self._drawer.state.sign_ins.screens)):
            await self._drawer.record_sign_in(NO_CASHIER, lambda before: before.without_screens(is_gone))
            await self.on_signed_out()

    async def sign_out_removed(self) -> None:
        """Record the sign-out of cashiers who were removed or got a new PIN, so that no later list undoes it."""
        if removed := self.find_removed():
            await self._drawer.record_sign_in(NO_CASHIER, lambda before: before.without_cashiers(removed))
            await self.on_signed_out()

    def _sign_ins(self) -> SignIns:
        return self._drawer.state.sign_ins.without_cashiers(self.find_removed())

    def find_removed(self) -> set[int]:
        """Return the cashiers whose sign-in the staff list has ended, but who have not been signed out yet."""
        staff, state = self._device.views.staff.current(), self._drawer.state
        if staff is None:
            return set()
        listed = {one.number for one in staff.cashiers if state.pin_hashes.get(one.number, one.hash) == one.hash}
        return state.sign_ins.cashiers - listed
