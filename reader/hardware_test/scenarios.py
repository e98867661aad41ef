"""The taps of the hardware test. Each step checks the wristband's balance against the orders that were entered."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Final

import trio

from mesh.core.kinds import Operation
from mesh.errors import LocalError
from mesh.values import replace
from reader.chips.iso_dep import INS_READ_BINARY, INS_UPDATE_BINARY, SELECT_NDEF, SELECT_TYPE_4, STATUS_OK
from reader.chips.link import ChipLink
from reader.chips.ntag21x import WRITE
from reader.chips.ntag424_layout import NATIVE_CLASS, Native
from reader.hardware_test.event import KEYS, TERMS
from reader.hardware_test.report import Step
from reader.hardware_test.sample import Sample, StepFailed, Tear, key_generation
from reader.hardware_test.till import Till, open_till
from reader.tap.events import Balance, Green, Red
from reader.wristbands.authorisation import DeclineReason

TIMED_SALES: Final = 5
SALE_MS_MAX: Final = 200
POLLING_MODES: Final = 2
PULL_TAPS_MAX: Final = 2000
_WRITES: Final = (bytes([WRITE]), bytes([0, INS_UPDATE_BINARY]), bytes([NATIVE_CLASS, Native.WRITE_DATA]))
_TEARS: Final[dict[str, Tear]] = {
    "before its write": lambda previous, command: command.startswith(_WRITES),
    "after its first write command": lambda previous, command: previous.startswith(_WRITES),
    "before its read-back": lambda previous, command: previous.startswith(_WRITES) and not command.startswith(_WRITES),
}


def _after(code: Native) -> Tear:
    return lambda previous, command: previous.startswith(bytes([NATIVE_CLASS, code]))


class Scenario:
    """One wristband's life in one event. `step` reports on a block, and `instruct` addresses the operator."""

    def __init__(
        self,
        sample: Sample,
        step: Callable[[str], AbstractContextManager[Step]],
        instruct: Callable[[str], None],
        pulls: int,
    ) -> None:
        self._sample, self._step, self._instruct, self._pulls = sample, step, instruct, pulls
        self._balance_minor = 0

    async def run(self, *, is_keyed: bool) -> None:
        async with open_till(self._sample) as till:
            till.venue.chip_keys = KEYS if is_keyed else None
            with self._step("First top-up, torn during personalisation" if is_keyed else "First top-up") as step:
                await self._pay(till, step, Operation.TOP_UP, 20_00, _after(Native.CHANGE_KEY) if is_keyed else None)
            await self._sell(till)
            if is_keyed:
                await self._check_keys(till)
            for number in range(self._pulls):
                till.keeps_field = number % POLLING_MODES == 0
                await self._pull(till)
            with self._step("Final balance") as step:
                self._check_balance(await till.tap(), Balance)
                step.detail = TERMS.currency.format(self._balance_minor)

    async def _sell(self, till: Till) -> None:
        with self._step(f"{TIMED_SALES} sales") as step:
            for _sale in range(TIMED_SALES):
                await self._pay(till, step, Operation.SALE, 1_00)
            if sorted(step.taps_ms)[TIMED_SALES // 2] > SALE_MS_MAX:
                step.detail = f"slower than the target of {SALE_MS_MAX} ms"
        with self._step("Sale above the balance is declined"):
            outcome = await till.tap(Operation.SALE, self._balance_minor + 1)
            if not (isinstance(outcome, Red) and outcome.refusal.reason is DeclineReason.NOT_ENOUGH_BALANCE):
                raise StepFailed(_describe(outcome))
        for point, tear in _TEARS.items():
            with self._step(f"Sale torn {point}") as step:
                await self._pay(till, step, Operation.SALE, 1_00, tear)
        with self._step("Top-up torn before its read-back") as step:
            await self._pay(till, step, Operation.TOP_UP, 30_00, _TEARS["before its read-back"])

    async def _check_keys(self, till: Till) -> None:
        with self._step("A phone can neither read nor write"):
            await trio.to_thread.run_sync(self._sample.run, _try_without_key)
        with self._step("Sale torn during key rotation") as step:
            keys = till.venue.chip_keys = replace(KEYS, generation=KEYS.generation + 1)
            await self._pay(till, step, Operation.SALE, 1_00, _after(Native.CHANGE_FILE_SETTINGS))
            if await trio.to_thread.run_sync(self._sample.run, key_generation) != keys.generation:
                raise StepFailed("the wristband has not moved to the new key")

    async def _pull(self, till: Till) -> None:
        """Tap without a pause until the operator cuts the power for real. Top-ups have no offline limit."""
        was_removed, torn_before = False, till.torn_writes

        def on_removed() -> None:
            nonlocal was_removed
            if not was_removed:
                was_removed = True
                self._instruct("Put it back.")

        with self._step(f"Pulled away by hand, field {'kept on' if till.keeps_field else 'off between polls'}") as step:
            self._instruct("Pull the wristband away quickly, now.")
            till.on_removed = on_removed
            for _tap in range(PULL_TAPS_MAX):
                step.exchanges.clear()
                await self._pay(till, step, Operation.TOP_UP, 1)
                if was_removed:
                    break
            else:
                raise LocalError("the wristband was not pulled away")
            step.detail = "during a write" if till.torn_writes > torn_before else "between two writes"
            if till.keeps_field and till.needed_field_reset:
                step.detail += "; found only after a field reset: if that happens again, set keep_field = false"

    async def _pay(self, till: Till, step: Step, operation: Operation, amount: int, tear: Tear | None = None) -> None:
        self._sample.tear = tear
        outcome = await till.tap(operation, amount)
        self._balance_minor += amount if operation is Operation.TOP_UP else -amount
        self._check_balance(outcome, Green)
        if self._sample.tear is not None:
            raise StepFailed("the tap never reached the command at which it was to be torn")
        if isinstance(outcome, Green) and tear is None:
            step.taps_ms.append(round(outcome.ms, 1))

    def _check_balance(self, outcome: Green | Red | Balance, expected: type[Green | Balance]) -> None:
        if not isinstance(outcome, expected) or outcome.balance_minor != self._balance_minor:
            raise StepFailed(f"{_describe(outcome)} The balance should be {TERMS.currency.format(self._balance_minor)}")


def _describe(outcome: Green | Red | Balance) -> str:
    if isinstance(outcome, Red):
        return f"declined: {outcome.refusal.staff}"
    return f"the wristband has {TERMS.currency.format(outcome.balance_minor)}."


def _try_without_key(link: ChipLink) -> None:
    """The write is harmless if it succeeds: the first byte of the file is zero already."""
    link.transceive(SELECT_TYPE_4)
    link.transceive(SELECT_NDEF)
    for verb, command in (("read", [INS_READ_BINARY, 0, 0, 16]), ("written", [INS_UPDATE_BINARY, 0, 0, 1, 0])):
        if link.transceive(bytes([0, *command])).endswith(STATUS_OK):
            raise StepFailed(f"the keyed wristband can be {verb} without a key")
