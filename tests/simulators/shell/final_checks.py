"""Convergence and end-of-run checks of the shell simulator."""

import random
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, TypeGuard

import trio

from mesh.payments.entries.wristband_record import parent_field, record_hash
from mesh.payments.formats.wristband_id import card_id
from mesh.testing.virtual.trace import Trace
from reader.card import SlotState, open_slot
from reader.tap.events import Balance, Red, Screen
from reader.wristbands.authorisation import DeclineReason
from tests.simulators.shell import invariants
from tests.simulators.shell.checkout import EmulatedWristband
from tests.simulators.shell.device import ShellHost
from tests.simulators.shell.invariants import require
from tests.simulators.shell.people import VisitResult, present, sale, visit
from tests.simulators.shell.transport import MemoryNetwork

LIVENESS_S_MAX: Final = 180.0
"""The deadline for convergence in virtual time. It allows for 20 s restarts and 10 s retries."""
POLL_S: Final = 0.5
HONEST_DECLINES: Final = frozenset({DeclineReason.SPENT_ELSEWHERE, DeclineReason.NOT_ENOUGH_BALANCE})
"""The only acceptable reasons for declining an honest guest."""


@dataclass(frozen=True, slots=True)
class ShellRunResult:
    """Statistics of a run that violated no invariant."""

    seed: int
    trace_hash: str
    """A hash over the time, device and description of every event, as 32 hexadecimal digits."""
    devices: int
    virtual_s: float
    entries: int
    approvals: int
    random_faults: dict[str, int]
    """The number of faults of each kind before the scripted episodes."""
    streams: int
    durability_checks: int


class FinalChecks:
    """Checks that span all devices. The first device must be the office."""

    def __init__(
        self, seed: int, hosts: Sequence[ShellHost], network: MemoryNetwork, trace: Trace, card_id_key: bytes
    ) -> None:
        self._seed, self._hosts, self._network, self._trace = seed, hosts, network, trace
        self._bars = [host for host in hosts if host.sells]
        self._card_id_key = card_id_key
        self._rng = random.Random(f"{seed}/reckoning")

    async def check_blocked_if_double_spent(self, band: EmulatedWristband) -> None:
        """Check that every bar declines a double-spent wristband as blocked."""
        band_id = card_id(self._card_id_key, band.image.uid, band.image.serial)
        if band_id not in invariants.observed_double_spends(self._observed_sales()):
            return
        for bar in self._bars:
            since = len(bar.all_screens())
            result = await visit(bar, band, sale(100), self._rng)
            reasons = [screen.refusal.reason for screen in bar.all_screens()[since:] if isinstance(screen, Red)]
            require(
                result is VisitResult.DECLINED and DeclineReason.HELD in reasons,
                invariants.CONFLICTS_REPORTED,
                f"{bar.name} sells to a wristband that was spent twice ({result.name}, {reasons})",
            )

    async def check_honest_balance(self, band: EmulatedWristband) -> None:
        """Check that an honest guest was never wrongly declined, and that the wristband's balance matches the logs."""
        bar = self._bars[0]
        band_id = card_id(self._card_id_key, band.image.uid, band.image.serial)
        screen = await present(bar, band)
        require(isinstance(screen, Balance), invariants.HONEST_IS_SERVED, f"{band.name} ends as {screen}")
        assert isinstance(screen, Balance)
        left_minor = bar.opened.cards.account(band_id).balance_minor
        aborted_minor = await self._aborted_minor(band)
        require(
            screen.balance_minor == left_minor - aborted_minor,
            invariants.APPROVALS_MATCH_LOGS,
            f"{band.name} shows {screen.balance_minor}, the account has {left_minor}, {aborted_minor} were aborted",
        )
        reasons = [shown.refusal.reason for shown in self._all_screens() if _is_decline(shown, band_id)]
        require(not set(reasons) - HONEST_DECLINES, invariants.HONEST_IS_SERVED, f"{band.name} was declined: {reasons}")

    async def _aborted_minor(self, band: EmulatedWristband) -> int:
        """Return the amount deducted on the wristband by taps that were aborted or are still unresolved."""
        device = self._hosts[0].opened
        config = device.venue.document()
        assert config is not None
        keys, mac_key = device.devices.sealing_keys, config.card_mac_key
        band_id = card_id(self._card_id_key, band.image.uid, band.image.serial)
        records = {
            record_hash(slot.record.encode()): slot.record
            for data in band.slots(config.event, band_id)
            if (slot := open_slot(data, keys, mac_key)).state is SlotState.VALID and slot.record
        }
        ended = invariants.aborted_writes(await invariants.read_all_logs(device))
        for bar in self._bars:
            assert bar.terminal is not None
            intents = bar.terminal.machine.open_intents
            ended |= {record_hash(pending.intent.written) for pending in intents if not pending.committed}
        before = {parent_field(record.version, digest): record.balance for digest, record in records.items()}
        return sum(before[record.parent] - record.balance for digest, record in records.items() if digest in ended)

    def _observed_sales(self) -> dict[bytes, invariants.ObservedSale]:
        return invariants.observed_sales(self._all_screens())

    def _all_screens(self) -> list[Screen]:
        return [screen for bar in self._bars for screen in bar.all_screens()]

    def count_faults(self) -> dict[str, int]:
        return {
            "tears": sum(bar.tears + (bar.checkout.tears if bar.checkout else 0) for bar in self._bars),
            "power cuts": sum(host.machine.power_cuts for host in self._hosts),
            "resets": self._network.resets,
            "double spends": len(self._hosts[0].reported_conflicts),
        }

    async def wait_for_convergence(self) -> None:
        """Wait until all devices are up with identical, verified logs and have reported every conflict, or fail."""
        double_spent = invariants.observed_double_spends(self._observed_sales())
        reason = "no device was polled"
        with trio.move_on_after(LIVENESS_S_MAX):
            while True:
                reason = self._describe_divergence(double_spent)
                if not reason:
                    return
                await trio.sleep(POLL_S)
        require(False, invariants.LIVENESS, f"after {LIVENESS_S_MAX:.0f} s {reason}")

    def _describe_divergence(self, double_spent: set[bytes]) -> str:
        digests: set[bytes] = set()
        for host in self._hosts:
            device = host.device
            if device is None or not host.machine.is_on:
                return f"{host.name} is not up"
            if device.node.pending_logs or device.verifier.pending:
                return f"{host.name} misses {device.node.pending_logs} logs, {device.verifier.pending} signatures"
            if not double_spent <= host.reported_conflicts:
                return f"{host.name} has not reported {len(double_spent - host.reported_conflicts)} conflicts"
            if host.sells and device.venue.document() is None:
                return f"{host.name} has no venue configuration"
            digests.add(device.node.frontier.digest())
        return "" if len(digests) == 1 else f"there are {len(digests)} different sets of logs"

    async def _read_converged_logs(self) -> list[dict[bytes, list[bytes]]]:
        """Read every device's logs. That takes simulated time, so begin again if a timer wrote an entry meanwhile."""
        while True:
            await self.wait_for_convergence()
            devices = [host.opened for host in self._hosts]
            digest = devices[0].node.frontier.digest()
            all_logs = [await invariants.read_all_logs(device) for device in devices]
            if all(device.node.frontier.digest() == digest for device in devices):
                return all_logs

    async def check(self, random_faults: dict[str, int]) -> ShellRunResult:
        all_logs = await self._read_converged_logs()
        devices = [host.opened for host in self._hosts]
        logs = all_logs[0]
        for device, other in zip(devices, all_logs, strict=True):
            require(other == logs, invariants.SAME_BYTES, f"{device.certificate.name} has different logs")
            invariants.check_same_views(devices[0], device)
        invariants.check_published_entries(logs, [host.monitor for host in self._hosts])
        seen = self._observed_sales()
        screens = self._all_screens()
        paid = invariants.paid_after_restart(screens) | invariants.observed_partial_payments(screens)
        invariants.check_money(devices[0], seen, paid)
        for bar in self._bars:
            bar.staff.read_new_screens(bar.all_screens())
            problems = await bar.staff.reconcile(bar.opened)
            require(not problems, invariants.REGISTERS_AGREE, f"{bar.name} {', '.join(problems)}")
        double_spent = invariants.logged_double_spends(logs)
        in_conflict = {conflict.card for conflict in devices[0].cards.all_conflicts()}
        require(in_conflict == double_spent, invariants.CONFLICTS_REPORTED, "the views disagree with the logs")
        for host in self._hosts:
            reported = host.reported_conflicts
            require(reported == double_spent, invariants.CONFLICTS_REPORTED, f"{host.name} reports {len(reported)}")
        for kind, count in self.count_faults().items():
            require(count > random_faults[kind], invariants.FAULTS_HAPPEN, f"the scripted episodes caused no {kind}")
        return ShellRunResult(
            seed=self._seed,
            trace_hash=self._trace.hash,
            devices=len(devices),
            virtual_s=round(trio.current_time(), 3),
            entries=sum(map(len, logs.values())),
            approvals=len(seen),
            random_faults=random_faults,
            streams=self._network.streams,
            durability_checks=sum(host.monitor.checks for host in self._hosts),
        )


def _is_decline(screen: Screen, band_id: bytes) -> TypeGuard[Red]:
    return isinstance(screen, Red) and screen.card == band_id
