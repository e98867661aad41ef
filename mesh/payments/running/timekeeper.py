"""Share the best known time (:mod:`mesh.payments.device.time_source`) with peers, and keep a board's clock at it."""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final, NoReturn

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.payments.device.clock_check import TOLERANCE_MS
from mesh.payments.device.time_source import (
    STEP_MS_MIN,
    KnownTime,
    TimeSource,
    enter_time,
    is_plausible,
    merge_own_clock,
    merge_time,
    overrule_earlier_time,
)
from mesh.payments.running import clock
from mesh.replication.messages import Clock
from mesh.shell.devices.tap_priority import TapPriority
from mesh.shell.system.alerts import Alert
from mesh.shell.system.clock import reload_time_zone
from mesh.shell.system.runtime import Runtime

POLL_S: Final = 1.0
RETRY_S: Final = 60.0
SET_BY_HAND: Final = "set the clock (sudo date -s 'YYYY-MM-DD HH:MM')"
CHECK_TIME_SERVER: Final = "check its time server, or correct the time at a register without network time"
_ORIGINS: Final = {
    TimeSource.BATTERY: "a battery clock",
    TimeSource.MANUAL: "the time that staff entered",
    TimeSource.OFFICE: "the office's clock",
    TimeSource.CORRECTION: "the time that staff entered",
    TimeSource.NETWORK: "network time",
}


class Timekeeper:
    def __init__(self, runtime: Runtime, certificate: DeviceCertificate, precedence: TapPriority) -> None:
        self._runtime, self._certificate, self._precedence = runtime, certificate, precedence
        self._is_office = bool(certificate.roles & {Role.MANAGER, Role.SETTLEMENT})
        self.known = KnownTime()
        self._boot_ms = clock.read_boot_ms(runtime)
        """The last reading of the machine's clock, which reveals a step by another program."""
        self._stepping = trio.Lock()
        self._retry_at_s = 0.0
        self._may_overrule = True
        """Once per start or step, or two machines whose clocks differ would overrule each other for ever."""
        self._alerts: list[Alert] = []

    def on_peer_clock(self, message: Clock, sender: str) -> None:
        if message.source in _ORIGINS and is_plausible(message.unix_ms):
            boot_ms = message.unix_ms - self._runtime.since_start()[1]
            offered = KnownTime(TimeSource(message.source), boot_ms, message.revision, sender)
            self.known = merge_time(self.known, offered)

    def offset_ms(self) -> int | None:
        """Return how far the known time is ahead of the machine's clock, or None if it is no better than any clock."""
        is_reliable = self.known.source > TimeSource.BATTERY
        return self.known.boot_ms - clock.read_boot_ms(self._runtime) if is_reliable else None

    def alerts(self) -> list[Alert]:
        if abs(self.offset_ms() or 0) <= TOLERANCE_MS:
            return []
        remedy = CHECK_TIME_SERVER if clock.has_network_time(self._runtime) else SET_BY_HAND
        return [Alert("clock", f"the clock of {self._certificate.name} differs from {self._describe()}", remedy)]

    async def set(self, unix_ms: int) -> None:
        """Set the clock to a time that staff have entered, for the peers too. Raises `ClockNotSet`."""
        boot_ms = unix_ms - self._runtime.since_start()[1]
        async with self._stepping:
            await self._step(boot_ms)
            self.known = enter_time(self.known, boot_ms)

    async def run(self, share: Callable[[object, Clock], None], note: Callable[[str], None]) -> NoReturn:
        """Run until cancelled. `share` is :meth:`Network.share_clock`, and `note` logs steps and disagreements."""
        while True:
            await self._precedence.yield_to_tap()
            reload_time_zone()
            async with self._stepping:
                self._read_own_clock()
                if (known := self.known).source is not TimeSource.NONE:
                    share(known, Clock(int(known.source), known.revision, self._unix_ms()))
                    await self._follow(note)
            await trio.sleep(POLL_S)

    def _read_own_clock(self) -> None:
        previous_ms, self._boot_ms = self._boot_ms, clock.read_boot_ms(self._runtime)
        if is_plausible(self._runtime.unix_ms()):
            own = KnownTime(clock.read_time_source(self._runtime, is_office=self._is_office), self._boot_ms)
            was_set = abs(self._boot_ms - previous_ms) >= STEP_MS_MIN
            self.known = merge_own_clock(self.known, own, was_set=was_set)
            self._may_overrule |= was_set
            is_authority = own.source is TimeSource.NETWORK or Role.MANAGER in self._certificate.roles
            if is_authority and self._may_overrule and (newer := overrule_earlier_time(self.known, own)) != self.known:
                self.known, self._may_overrule = newer, False

    async def _follow(self, note: Callable[[str], None]) -> None:
        if not clock.has_clock_service(self._runtime) or clock.has_network_time(self._runtime):
            earlier, self._alerts = self._alerts, self.alerts()
            if self._alerts and not earlier:
                note(f"{self._alerts[0].text}; {self._alerts[0].todo}")
            return
        if self.known.agrees_with(self._boot_ms) or trio.current_time() < self._retry_at_s:
            return
        try:
            await self._step(self.known.boot_ms)
        except clock.ClockNotSet as error:
            self._retry_at_s = trio.current_time() + RETRY_S
            note(f"cannot set this machine's clock: {error}")
        else:
            note(f"set this machine's clock to {self._describe()}")

    async def _step(self, boot_ms: int) -> None:
        await clock.request_step(self._runtime, boot_ms)
        self._boot_ms = boot_ms

    def _unix_ms(self) -> int:
        return self.known.boot_ms + self._runtime.since_start()[1]

    def _describe(self) -> str:
        shown = datetime.fromtimestamp(self._unix_ms() / 1000, UTC).astimezone()
        sender = f" (received from {self.known.received_from})" if self.known.received_from else ""
        return f"{_ORIGINS[self.known.source]}, {shown:%Y-%m-%d %H:%M:%S %Z}{sender}"
