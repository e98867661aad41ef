"""Entry point of the shell simulator, which runs the production I/O layer under trio's mock clock.

::

    result = run_shell(17)
    assert result.trace_hash == run_shell(17).trace_hash

A run (:mod:`.schedule`) covers a few minutes with three to five devices. It includes top-ups, torn
writes, connection resets, a power cut during a tap, and a clone spent on both sides of a partition. The faults are then
healed, guests return once, and the devices must converge within a deadline. Scripted episodes then inject each kind of
fault once more, whatever the seed drew. The run fails if it violates :mod:`tests.simulators.shell.invariants`.

Unlike the venue simulator, this one uses the real stores, links and tap loop. It replaces only the machine, TLS, TCP,
mDNS and the NFC radio (docs/adr/0046-simulators.md).
"""

import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from mesh.payments.entries.rules import RULES_LATEST
from mesh.testing.virtual.trace import Trace
from tests.simulators.shell.final_checks import ShellRunResult
from tests.simulators.shell.invariants import InvariantError
from tests.simulators.shell.schedule import ShellScenario
from tests.support.determinism import run_deterministically

__all__ = ["InvariantError", "ShellRunResult", "run_shell"]


def run_shell(
    seed: int,
    *,
    rules: int = RULES_LATEST,
    tell: Callable[[str], None] | None = None,
    lies_about_sync: bool = False,
    disk_fails: bool = False,
) -> ShellRunResult:
    """Simulate one seed. Raises :class:`InvariantError` on a violation.

    Args:
        rules: The version of the event's accounting rules.
        tell: Receives each line of the trace.
        lies_about_sync: Make syncs do nothing, to test that the durability check fails.
        disk_fails: Also inject disk errors, after which the program restarts without a reboot.
    """
    with ExitStack() as resources:
        directory = Path(resources.enter_context(tempfile.TemporaryDirectory(prefix="tapmesh-sim-")))
        scenario = ShellScenario(
            seed, directory, resources, Trace(tell), rules=rules, lies_about_sync=lies_about_sync, disk_fails=disk_fails
        )
        try:
            return run_deterministically(scenario.play, seed=seed)
        except BaseExceptionGroup as group:
            violation = _find_violation(group)
            if violation is None:
                raise
            raise violation from None


def _find_violation(error: BaseException) -> InvariantError | None:
    """Return the first violation in an exception group. The other exceptions are usually its consequences."""
    match error:
        case InvariantError():
            return error
        case BaseExceptionGroup(exceptions=inner):
            return next((found for member in inner if (found := _find_violation(member)) is not None), None)
        case _:
            return None
