"""Recovery from the loss of the NFC reader. Meanwhile the register takes every other kind of payment."""

from collections.abc import Callable
from typing import Final, NoReturn

import trio

from mesh.payments.entries.health import Fault, FaultCode
from mesh.shell.system.alerts import Alert
from mesh.shell.system.runtime import Runtime
from reader.chips.profile import Antenna, NoReaderDevice

RETRY_S: Final = 1.0


class AntennaMonitor:
    """Takes over a failed antenna from the tap loop, and polls it until it works again.

    Opening a reader can take seconds, so that happens in a task of its own, and no staff command waits for it.
    """

    def __init__(self, antenna: Antenna, runtime: Runtime) -> None:
        self._antenna, self._runtime = antenna, runtime
        self.problem: str | None = None
        """The cause and remedy while the antenna is lost. Nobody else may use the antenna then."""
        self.is_optional: Callable[[], bool] = lambda: False
        """Returns True while a laptop's register has never had an NFC reader. Its absence is then no alarm."""
        self._lost = trio.Event()

    @property
    def is_alarm(self) -> bool:
        return self.problem is not None and not self.is_optional()

    def report_loss(self, error: NoReaderDevice) -> None:
        # A tap may have been interrupted, so whether anything was charged is not known here.
        self.problem = error.problem
        self._lost.set()

    async def run(self, on_change: Callable[[str | None], None]) -> NoReturn:
        """Reconnect after each loss. `on_change` receives each new problem, and None when the antenna is back."""
        while True:
            await self._lost.wait()
            announced: set[str] = set()
            while self.problem is not None:
                if self.problem not in announced:
                    announced.add(self.problem)
                    on_change(self.problem)
                await trio.sleep(RETRY_S)
                try:
                    await self._runtime.in_thread(self._antenna.poll)
                except NoReaderDevice as error:
                    self.report_loss(error)
                else:
                    self.problem, self._lost = None, trio.Event()
            on_change(None)

    def alerts(self) -> list[Alert]:
        if self.problem is None:
            return []
        if not self.is_alarm:
            return [Alert("nfc", "no NFC reader has been attached yet, so only other payments work", self.problem)]
        text = "the NFC reader is disconnected, so wristbands cannot be used here. Other payments still work"
        return [Alert("nfc", text, self.problem, blocking=True)]

    def faults(self) -> list[Fault]:
        return [Fault(FaultCode.NFC_READER_LOST)] if self.is_alarm else []
