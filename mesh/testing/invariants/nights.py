"""The night check: no device reports a night as complete while one of its sales is missing. See docs/design/checks.md.

Staff close the bars at the end of each night and restart them in between, while faults occur. Every running device is
asked for its verdict each second, and the answer is compared with the order in which the bars committed their entries.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.payments.device.closing import Step, StepWriter, close_step, follow_step, open_step, reader_night
from mesh.payments.entries.end import EndBody
from mesh.payments.entries.fields import BODY, KIND, SEQ
from mesh.payments.entries.night_mark import NightEvent, SignOffType, decode_night_mark
from mesh.payments.views.night.completeness import measure_nights
from mesh.payments.views.night.division import NightProgress
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.sign_off import draft_sign_off, sign_off_entries
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.holdings import ProcessHoldings
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World

AUDIT_S: Final = 1.0
RETRY_S: Final = 0.1
CLOSING_SHARE: Final = 0.15
"""The bars close within this last part of each night."""
OPENING_SHARE: Final = 0.5
"""Staff open the next night at this share of the bars. The others hear of it."""
RESTARTS_PER_NIGHT: Final = 0.5
"""The mean number of clean restarts of each bar."""


class NightProbe:
    """Closes and restarts the bars, and records each false verdict in the ground truth."""

    def __init__(self, world: World) -> None:
        self._world, self._clock, self._rng = world, world.clock, world.make_rng("nights")
        self._recorded: defaultdict[str, dict[bytes, int]] = defaultdict(dict)
        """By bar: the last seq that it has committed to each money log."""
        self._before_close: dict[tuple[str, int], dict[bytes, int]] = {}
        """By bar and night: the seqs that it had committed when it first closed that night."""
        world.observers.append(self._on_batch)
        self._schedule()

    def _schedule(self) -> None:
        scenario, bars = self._world.scenario, self._bars()
        night_s = scenario.duration_s / scenario.nights
        for number in range(1, scenario.nights + 1):
            for bar in bars if number < scenario.nights else ():
                at_s = (number - self._rng.uniform(0, CLOSING_SHARE)) * night_s
                self._clock.at(at_s, partial(self._when_idle, bar, self._close))
                if self._rng.random() < OPENING_SHARE:
                    self._clock.at(number * night_s + AUDIT_S, partial(self._when_idle, bar, self._open))
            for bar in self._rng.choices(bars, k=round(RESTARTS_PER_NIGHT * len(bars))):
                self._clock.at((number - self._rng.random()) * night_s, partial(self._when_idle, bar, self._restart))
        self._clock.after(AUDIT_S, self._audit)

    def close_everything(self) -> None:
        """Do what the report asks for: close the bars that are open, and write off those that are gone."""
        office = self._world.office.process
        assert office is not None, "the office runs once the faults are healed"
        running = {bar.certificate.serial: bar for bar in self._bars() if bar.is_up}
        parts = {part.device.serial: part for night in find_nights(office.views) for part in night.devices}
        for serial, part in parts.items():
            if serial in running and part.close is None:
                self._when_idle(running[serial], self._close)
            elif serial not in running and part.write_off is None:
                entries = sign_off_entries(draft_sign_off(office.views, part.device, SignOffType.LOST))
                office.append_all([EntryDraft(Lane.CONTROL, kind, body) for kind, body in entries])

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

    def _when_idle(self, bar: SimDevice, action: Callable[[SimDevice, SimProcess], None]) -> None:
        """Staff wait for the bar to run, and for a pause between its commits."""
        if bar.process is not None and not bar.process.is_busy:
            action(bar, bar.process)
        elif not bar.is_lost:
            self._clock.after(RETRY_S, partial(self._when_idle, bar, action))

    def _close(self, bar: SimDevice, process: SimProcess) -> None:
        self._world.fired["close"] += _sign(process, close_step(process.views, bar.certificate))

    def _open(self, bar: SimDevice, process: SimProcess) -> None:
        _sign(process, follow_step(process.views, bar.certificate) or open_step(process.views, bar.certificate))

    def _restart(self, bar: SimDevice, process: SimProcess) -> None:
        def finish(batch: EntryBatch) -> None:
            process.logs.finish(Lane.MONEY)
            self._clock.after(self._rng.uniform(0, 1), bar.restart)

        process.append(Lane.CONTROL, Kind.END, EndBody(process.logs.heads.get(Lane.MONEY), ()).encode(), done=finish)
        self._world.fired["clean_restart"] += 1

    def _on_batch(self, name: str, batch: EntryBatch, is_own: bool) -> None:
        for fields in batch.fields if is_own else ():
            if fields[KIND] in {Kind.TAP, Kind.SALE}:
                self._recorded[name][batch.log_id] = fields[SEQ]
            elif (
                fields[KIND] == Kind.NIGHT_MARK and (mark := decode_night_mark(fields[BODY])).event is NightEvent.CLOSED
            ):
                self._before_close.setdefault((name, mark.night), dict(self._recorded[name]))

    def _audit(self) -> None:
        for bar in self._bars():
            if bar.process is not None and not bar.process.is_busy:
                _sign(bar.process, follow_step(bar.process.views, bar.certificate))
        for device in self._world.honest:
            if (process := device.process) is not None:
                for night in (night for night in _verdicts(process) if night.is_complete):
                    self._world.fired["complete_night"] += 1
                    self._world.truth.false_verdicts.update(self._contradictions(process, night))
        self._clock.after(AUDIT_S, self._audit)

    def _contradictions(self, process: SimProcess, progress: NightProgress) -> Iterator[str]:
        ledger, stored = self._world.settlement.ledger, ProcessHoldings(process)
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
            for log_id, seq in self._before_close.get((bar.name, part.close.night), {}).items():
                if stored.held_seq(log_id) < seq:
                    yield f"{claim}, but lacked a sale of {bar.name}"
                if settled is not None and settled.get(log_id, -1) < seq:
                    yield f"{claim}, but the ledger lacked a sale of {bar.name}"


def _sign(process: SimProcess, step: Step | None) -> bool:
    """Commit a step as a reader does. Return False if there is none."""
    if step is None:
        return False

    def finish(batch: EntryBatch) -> None:
        process.logs.finish(Lane.MONEY)
        process.nonces.enter_night(reader_night(process.views, process.certificate).number)

    entries = StepWriter(process.views, process.certificate, step, ())
    process.append_all(entries.drafts(process.logs.earlier, process.logs.heads.get(Lane.MONEY)), done=finish)
    return True


def _verdicts(process: SimProcess) -> list[NightProgress]:
    return measure_nights(ProcessHoldings(process), find_nights(process.views))
