"""Decide whether an exception shows that a mutant was detected. Also the pytest plugin of tools/mutants.py."""

import json
import subprocess
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

import trio

VERDICT_FILE: Final = "verdict.json"
"""Written to the tree at the first failure."""
TREE: Final = Path(__file__).resolve().parent.parent
"""A mutant's run imports this module from its own copy. The working directory will not do, because tests change it."""
STALE_PATCH_ERRORS: Final = (AttributeError, ImportError, NameError, SyntaxError, TypeError)
"""Raised by a patch that still applies, but uses a name or signature that has changed."""
OVERLOAD_ERRORS: Final = (MemoryError, TimeoutError, subprocess.TimeoutExpired, trio.TooSlowError)


@dataclass(frozen=True, slots=True)
class Verdict:
    """A failure. It is not conclusive if a stale patch or a busy machine could have caused it."""

    is_conclusive: bool
    message: str
    seed: int | None = None

    def save(self) -> None:
        (TREE / VERDICT_FILE).write_text(json.dumps(asdict(self)), encoding="utf-8")


def load_verdict(tree: Path) -> Verdict | None:
    """Return the failure of the run in `tree`, or None if it reported none."""
    path = tree / VERDICT_FILE
    return Verdict(**json.loads(path.read_text(encoding="utf-8"))) if path.exists() else None


def leaves(error: BaseException) -> list[BaseException]:
    """Flatten nested exception groups."""
    if isinstance(error, BaseExceptionGroup):
        return [leaf for inner in error.exceptions for leaf in leaves(inner)]
    return [error]


def judge(error: BaseException) -> Verdict:
    errors = leaves(error)
    doubtful = [leaf for leaf in errors if isinstance(leaf, STALE_PATCH_ERRORS + OVERLOAD_ERRORS)]
    cause = (doubtful or errors)[0]
    return Verdict(not doubtful, f"{type(cause).__name__}: {cause}".splitlines()[0])


def pytest_exception_interact(call, report) -> None:
    """Save the first failure. One in collection or in a fixture is not conclusive."""
    if load_verdict(TREE) is None:
        verdict = judge(call.excinfo.value)
        (verdict if report.when == "call" else Verdict(False, f"error in {report.when}: {verdict.message}")).save()
