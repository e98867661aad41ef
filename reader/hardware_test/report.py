"""The results of a hardware test, and the report that contains them. The report is meant to be shared."""

import json
import platform
import statistics
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from mesh.version import VERSION
from reader.chips.link import ChipLink
from reader.chips.ntag21x import ANSWER_AT, PASSWORD_AT, PWD_AUTH, VERSIONS, WRITE
from reader.chips.ntag424_layout import NATIVE_CLASS, Native

REDACTED: Final = "<redacted>"
_PASSWORD_PAGES: Final = {layout.config + at for layout in VERSIONS.values() for at in (PASSWORD_AT, ANSWER_AT)}


class Verdict(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    INCOMPLETE = "incomplete"


@dataclass(frozen=True, slots=True)
class Exchange:
    command: str
    response: str | None
    """None if the chip did not respond."""
    ms: float
    wrapped: list[tuple[str, str]]
    """The commands to the NFC reader that carried it, with their responses, if they differ."""

    @classmethod
    def record(cls, link: ChipLink, command: bytes, response: bytes | None, ms: float) -> Exchange:
        """Omit passwords and key changes. Anyone can decrypt a key change that is made under the factory key."""
        shown = None if response is None else response.hex()
        if not link.is_type_2 and command[:2] == bytes([NATIVE_CLASS, Native.CHANGE_KEY]):
            return cls(command[:6].hex() + REDACTED, shown, ms, [])
        if link.is_type_2 and command[0] == WRITE and command[1] in _PASSWORD_PAGES:
            return cls(command[:2].hex() + REDACTED, shown, ms, [])
        if link.is_type_2 and command[0] == PWD_AUTH:
            return cls(command[:1].hex() + REDACTED, REDACTED if len(response or b"") > 1 else shown, ms, [])
        return cls(command.hex(), shown, ms, [(sent.hex(), received.hex()) for sent, received in link.last_wrapped()])

    def fields(self) -> dict[str, object]:
        return {"command": self.command, "response": self.response, "ms": self.ms, "wrapped": self.wrapped}


@dataclass(slots=True)
class Step:
    name: str
    verdict: Verdict = Verdict.INCOMPLETE
    detail: str = ""
    taps_ms: list[float] = field(default_factory=list)
    """From detecting the wristband to the stored payment, for each approved tap."""
    exchanges: list[Exchange] = field(default_factory=list)

    @property
    def timing(self) -> str:
        if len(self.taps_ms) > 1:
            return f"median {statistics.median(self.taps_ms):.0f} ms, slowest {max(self.taps_ms):.0f} ms"
        return "".join(f"{ms:.0f} ms" for ms in self.taps_ms)

    def fields(self) -> dict[str, object]:
        return {
            "name": self.name,
            "verdict": self.verdict,
            "detail": self.detail,
            "taps_ms": self.taps_ms,
            "exchanges": [exchange.fields() for exchange in self.exchanges],
        }


@dataclass(slots=True)
class SampleResult:
    chip: str = "unknown"
    needs_reset: bool = False
    """True while the wristband may carry the test's records or keys."""
    steps: list[Step] = field(default_factory=list)

    def fields(self) -> dict[str, object]:
        return {"chip": self.chip, "needs_reset": self.needs_reset, "steps": [step.fields() for step in self.steps]}


@dataclass(slots=True)
class Report:
    started: str
    device: str
    nfc_reader: str
    warnings: list[str]
    stopped_by: str = ""
    """Why the test ended early, if it did."""
    wristbands: list[SampleResult] = field(default_factory=list)

    @property
    def verdict(self) -> Verdict:
        verdicts = {step.verdict for sample in self.wristbands for step in sample.steps}
        if Verdict.FAILED in verdicts:
            return Verdict.FAILED
        return Verdict.PASSED if verdicts == {Verdict.PASSED} and not self.stopped_by else Verdict.INCOMPLETE

    def encode(self) -> bytes:
        document = {
            "verdict": self.verdict,
            "tapmesh": VERSION,
            "system": platform.platform(),
            "python": platform.python_version(),
            "started": self.started,
            "device": self.device,
            "nfc_reader": self.nfc_reader,
            "warnings": self.warnings,
            "stopped_by": self.stopped_by,
            "wristbands": [sample.fields() for sample in self.wristbands],
        }
        return (json.dumps(document, indent=1) + "\n").encode()
