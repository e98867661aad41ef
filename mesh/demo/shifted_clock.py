"""Our command on a machine whose clocks somebody moves on: how a day passes in a minute, in the demo and in tests.

::

    python -m mesh.demo.shifted_clock HOURS reader run --dir ./bar-a

HOURS is a file that says how many hours later it is; :func:`set_clock_offset` writes it, also while programs run. The
programs
themselves know nothing of it: their surroundings show another time.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

from mesh.cli import main as tapmesh
from mesh.shell.system.runtime import SYSTEM_RUNTIME

_HOUR_MS: Final = 3_600_000


def set_clock_offset(hours: Path, now: int) -> None:
    """It is so many hours after the beginning, for every program that goes by this file."""
    beside = hours.with_name(f".{hours.name}.partial")
    beside.write_text(str(now), encoding="ascii")
    beside.replace(hours)


def main() -> None:
    """Like `mesh.cli:main`; the first argument is the file."""
    hours = Path(sys.argv.pop(1))
    since_start, unix_ms = SYSTEM_RUNTIME.since_start, SYSTEM_RUNTIME.unix_ms

    def moved_ms() -> int:
        return int(hours.read_text(encoding="ascii")) * _HOUR_MS

    def moved_start() -> tuple[str, int]:
        start, on_ms = since_start()
        return start, on_ms + moved_ms()

    object.__setattr__(SYSTEM_RUNTIME, "since_start", moved_start)
    object.__setattr__(SYSTEM_RUNTIME, "unix_ms", lambda: unix_ms() + moved_ms())
    tapmesh()


if __name__ == "__main__":
    main()
