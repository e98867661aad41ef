"""The night check: no device reports a night as complete while one of its sales is missing. See docs/CHECKS.md.

Staff close the bars at the end of each night and restart them in between, while faults occur. Every running device is
asked for its verdict each second, and the answer is compared with the order in which the bars committed their entries.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import partial
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind, Lane
from mesh.device.closing import closing_drafts, is_close_final, is_closed
from mesh.entries.fields import KIND, SEQ
from mesh.entries.night import EVERY_NIGHT, WriteOffBody
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World
from mesh.views.night.completeness import NightProgress, measure_nights
from mesh.views.night.nights import find_nights

AUDIT_S: Final = 1.0
RETRY_S: Final = 0.1
CLOSING_SHARE: Final = 0.15
"""The bars close within this last part of each night."""
RESTARTS_PER_NIGHT: Final = 0.5
"""The mean number of clean restarts of each bar."""


class _ProcessLogs:
    """The `LogExtents` of a running simulated device."""

    def __init__(self, process: SimProcess) -> None:
        self.views, self._logs = process.views, process.node.frontier.logs

    def held_seq(self, log_id: bytes) -> int:
        branches = self._logs[log_id].attached() if log_id in self._logs else ()
        return max((branch.head.seq for branch in branches), default=-1)

    def settled_seq(self, log_id: bytes) -> int:
        self.views.receipts.verify(log_id)
        return self.views.receipts.safe_seq(log_id)


class NightProbe:
    """Closes and restarts the bars, and records each false verdict in the ground truth."""

    def __init__(self, world: World) -> None:
        self._world, self._clock, self._rng = world, world.clock, world.make_rng("nights")
        self._recorded: defaultdict[str, dict[bytes, int]] = defaultdict(dict)
        """By bar: the last seq that it has committed to each money log."""
        self._before_close: dict[tuple[bytes, int], dict[bytes, int]] = {}
        """By the position of a CLOSE: the bar's committed seqs when it signed that entry."""
        world.observers.append(self._on_batch)
        self._schedule()

    def _schedule(self) -> None:
        scenario, bars = self._world.scenario, self._bars()
        night_s = scenario.duration_s / scenario.nights
        for number in range(1, scenario.nights + 1):
            for bar in bars if number < scenario.nights else ():
                at_s = (number - self._rng.uniform(0, CLOSING_SHARE)) * night_s
                self._clock.at(at_s, partial(self._close, bar, is_typed=self._rng.random() < 0.7))
            for bar in self._rng.choices(bars, k=round(RESTARTS_PER_NIGHT * len(bars))):
                self._clock.at((number - self._rng.random()) * night_s, partial(self._close, bar, is_typed=False))
        self._clock.after(AUDIT_S, self._audit)

    def close_everything(self) -> None:
        """Do what the report asks for: close the bars that are open, and write off those that are gone."""
        office = self._world.office.process
        assert office is not None, "the office runs once the faults are healed"
        written_off = {entry.body.serial for entry in office.views.closes.write_offs()}
        running = {bar.certificate.serial: bar for bar in self._bars() if bar.is_up}
        for part in (part for night in find_nights(office.views) for part in night.devices):
            serial = part.device.serial
            if serial in running and part.close is None:
                self._close(running.pop(serial), is_typed=True)
                written_off.add(serial)
            elif serial not in running and serial not in written_off:
                office.append(Lane.CONTROL, Kind.WRITE_OFF, WriteOffBody(serial, EVERY_NIGHT, "").encode())
                written_off.add(serial)

    def problems(self) -> Iterator[str]:
        """Yield the running devices that do not report every night as complete."""
        for device in self._world.honest:
            if device.process is not None:
                nights = _verdicts(device.process)
                for night in (night for night in nights if not night.is_complete):
                    awaited = ", ".join(one.part.device.name for one in night.devices if not one.is_complete)
                    yield f"{device.name} still waits for {awaited} in night {night.night.number}"

    def _bars(self) -> list[SimDevice]:
        return [device for device in self._world.honest if device.sells]

    def _close(self, bar: SimDevice, *, is_typed: bool) -> None:
        """Type `close`, or stop the bar cleanly and start it again. Either waits for a pause between commits."""
        process, serial = bar.process, bar.certificate.serial
        if process is None or process.is_busy:
            if not bar.is_lost:
                self._clock.after(RETRY_S, partial(self._close, bar, is_typed=is_typed))
            return
        if is_typed and is_closed(process.views, serial):
            return
        drafts = closing_drafts(process.views, serial, (), is_final=is_typed and is_close_final(process.views, serial))

        def finish(batch: EntryBatch) -> None:
            process.logs.finish(Lane.MONEY)
            if not is_typed:
                self._clock.after(self._rng.uniform(0, 1), bar.restart)

        process.append_all(drafts(process.logs.earlier, process.logs.heads.get(Lane.MONEY)), done=finish)
        self._world.fired["close" if is_typed else "clean_restart"] += 1

    def _on_batch(self, name: str, batch: EntryBatch, is_own: bool) -> None:
        for fields in batch.fields if is_own else ():
            if fields[KIND] in {Kind.TAP, Kind.SALE}:
                self._recorded[name][batch.log_id] = fields[SEQ]
            elif fields[KIND] == Kind.CLOSE:
                self._before_close[batch.log_id, fields[SEQ]] = dict(self._recorded[name])

    def _audit(self) -> None:
        for device in self._world.honest:
            if (process := device.process) is not None:
                for night in (night for night in _verdicts(process) if night.is_complete):
                    self._world.fired["complete_night"] += 1
                    self._world.truth.false_verdicts.update(self._contradictions(process, night))
        self._clock.after(AUDIT_S, self._audit)

    def _contradictions(self, process: SimProcess, progress: NightProgress) -> Iterator[str]:
        ledger, stored = self._world.settlement.ledger, _ProcessLogs(process)
        settled = None if ledger is None else {log.log_id: max(log.heads).seq for log in ledger.heads() if log.heads}
        claim = f"{process.name} reported night {progress.night.number} as complete"
        for bar in self._bars():
            part = progress.night.part_of(bar.certificate.serial)
            if part is not None and part.write_off is not None:
                continue
            if part is None or part.close is None:
                yield f"{claim} without a close of {bar.name}"
                continue
            # A commit that survived a power cut may never have been observed. Its logs are covered by the next close.
            for log_id, seq in self._before_close.get((part.close.log_id, part.close.seq), {}).items():
                if stored.held_seq(log_id) < seq:
                    yield f"{claim}, but lacked a sale of {bar.name}"
                if settled is not None and settled.get(log_id, -1) < seq:
                    yield f"{claim}, but the ledger lacked a sale of {bar.name}"


def _verdicts(process: SimProcess) -> list[NightProgress]:
    return measure_nights(_ProcessLogs(process), find_nights(process.views))
