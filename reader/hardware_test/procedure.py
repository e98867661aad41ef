"""The guided procedure: admit each sample wristband, run the scenarios on it, and reset it whatever happens."""

from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final

from mesh.commands.running import run_interruptible
from mesh.errors import LocalError, TapmeshError
from mesh.shell.system.files import require_absent, require_creatable, write_new_file
from mesh.shell.system.output import Output
from mesh.shell.system.runtime import first_error
from reader.chips.link import BadDevicePath, HardwareAntenna
from reader.chips.profile import ChipRefused, DetectedChip
from reader.chips.radio import NO_DEVICE
from reader.hardware_test.report import Report, SampleResult, Step, Verdict
from reader.hardware_test.sample import WAIT_S, Sample, StepFailed, identify, is_fresh, is_from_test, reset, wait_for
from reader.hardware_test.scenarios import POLLING_MODES, Scenario
from reader.program.detection import open_reader

CLEANUP_WAIT_S: Final = 3.0
_SUMMARIES: Final = {
    Verdict.PASSED: "This NFC reader and these wristbands work with tapmesh.",
    Verdict.FAILED: "Do not use this NFC reader with these wristbands.",
    Verdict.INCOMPLETE: "Run the test again.",
}


class NotASample(LocalError):
    """The wristband is in use, so it was not changed."""


def run_hardware_test(device_path: str | None, path: Path | None, count: int, pulls: int, output: Output) -> Verdict:
    """Test `count` wristbands and write the report to `path`. Raises `LocalError` if the test cannot begin."""
    now = datetime.now(UTC)
    path = path or Path(f"hardware-test-{now:%Y%m%d-%H%M%S}.json")
    require_absent(path)
    require_creatable(path)
    if device_path == NO_DEVICE:
        raise BadDevicePath("the hardware test needs an NFC reader: plug it in, and leave out '--device none'")
    device_path, antenna = open_reader(device_path)
    with closing(antenna):
        warnings = [f"{text}: {remedy}" for text, remedy in antenna.warnings]
        if "PN532" in antenna.model and pulls < POLLING_MODES:
            warnings.append(f"not both ways of polling are tried: run the test with --pulls {POLLING_MODES} as well")
        report = Report(now.isoformat(timespec="seconds"), device_path, antenna.model, warnings)
        lines = [f"NFC reader: {antenna.model}", *(f"Warning: {warning}" for warning in warnings)]
        output.emit("nfc_reader", "\n".join(lines), model=antenna.model, warnings=warnings)
        report.stopped_by = "an internal error"
        try:
            _test_all(antenna, report, count, pulls, output)
        finally:
            write_new_file(path, report.encode())
            _print_verdict(report, path, output)
    return report.verdict


def _test_all(antenna: HardwareAntenna, report: Report, count: int, pulls: int, output: Output) -> None:
    tested: set[bytes] = set()

    def poll_new() -> DetectedChip | None:
        found = antenna.poll()
        return None if found is None or found.uid in tested else found

    try:
        for number in range(1, count + 1):
            _instruct(output, f"Place blank wristband {number} of {count} on the NFC reader, and leave it there.")
            sample = Sample(antenna, wait_for(poll_new).uid)
            tested.add(sample.uid)
            report.wristbands.append(SampleResult())
            with suppress(StepFailed), _ungrouped():
                _SampleTest(sample, report.wristbands[-1], output).run(pulls)
        report.stopped_by = ""
    except KeyboardInterrupt:
        report.stopped_by = "the test was interrupted"
    except TapmeshError as error:
        report.stopped_by = str(error)


@contextmanager
def _ungrouped() -> Iterator[None]:
    """Unwrap the exception that has ended a scenario from trio's groups."""
    try:
        yield
    except BaseExceptionGroup as group:
        raise first_error(group) from None


class _SampleTest:
    def __init__(self, sample: Sample, result: SampleResult, output: Output) -> None:
        self._sample, self._result, self._output = sample, result, output
        self._phase = ""

    def run(self, pulls: int) -> None:
        supports_keys = self._admit()
        try:
            if self._result.needs_reset:
                self._reset("Reset after an interrupted test")
            for is_keyed in (False, True) if supports_keys else (False,):
                self._phase, self._result.needs_reset = "With keys: " if is_keyed else "Without keys: ", True
                scenario = Scenario(self._sample, self._step, partial(_instruct, self._output), pulls)
                run_interruptible(partial(scenario.run, is_keyed=is_keyed))
                self._reset("Reset")
        finally:
            if self._result.needs_reset:
                self._phase, self._sample.tear = "", None
                with suppress(TapmeshError):
                    self._reset("Reset after stopping", CLEANUP_WAIT_S)

    def _admit(self) -> bool:
        """Check that the wristband is blank or from an earlier test, and return whether it supports keys."""
        with self._step("Identify the chip") as step:
            self._result.chip, supports_keys = self._sample.run(identify)
            step.detail = self._result.chip
            self._sample.exchanges = []  # What follows may be a guest's record, so it stays out of the report.
            if not self._sample.run(is_fresh):
                if not self._sample.run(is_from_test):
                    raise NotASample(
                        "this wristband belongs to an event, or has been configured by someone else. It was not "
                        "changed. Use a blank sample"
                    )
                self._result.needs_reset = True
        return supports_keys

    def _reset(self, name: str, wait_s: float = WAIT_S) -> None:
        with self._step(name):
            self._sample.run(reset, wait_s)
            if not self._sample.run(is_fresh, wait_s):
                raise StepFailed("the wristband is not back in its factory state")
            self._result.needs_reset = False

    @contextmanager
    def _step(self, name: str) -> Iterator[Step]:
        step = Step(self._phase + name)
        self._result.steps.append(step)
        self._sample.exchanges = step.exchanges
        try:
            yield step
            step.verdict = Verdict.PASSED
        except (StepFailed, ChipRefused) as error:
            step.verdict, step.detail = Verdict.FAILED, str(error)
            raise StepFailed(step.detail) from error
        finally:
            notes = "; ".join(filter(None, (step.timing, step.detail)))
            text = f"  {step.verdict.upper():<10}  {step.name}{f' ({notes})' if notes else ''}"
            self._output.emit(
                "step", text, name=step.name, verdict=step.verdict, detail=step.detail, taps_ms=step.taps_ms
            )


def _instruct(output: Output, text: str) -> None:
    output.emit("instruction", f">>> {text}", text=text)


def _print_verdict(report: Report, path: Path, output: Output) -> None:
    reason = f"{report.stopped_by[:1].upper()}{report.stopped_by[1:]}. " if report.stopped_by else ""
    lines = ["", f"{report.verdict.upper()}. {reason}{_SUMMARIES[report.verdict]}"]
    not_reset = [number for number, sample in enumerate(report.wristbands, 1) if sample.needs_reset]
    lines += [
        f"Wristband {number} was not reset. Running the test on it again resets it first." for number in not_reset
    ]
    fields = {"verdict": report.verdict, "stopped_by": report.stopped_by, "report": str(path)}
    output.emit("verdict", "\n".join([*lines, f"Report: {path}"]), not_reset=not_reset, **fields)
