"""Run `tapmesh` with an adjustable clock, so that demos and tests can pass a day in a minute::

    python -m mesh.demo.shifted_clock CLOCK_FILE reader run --dir ./bar-a

CLOCK_FILE contains an offset in hours, which is added to the wall clock and the uptime on every reading.
"""

import sys
from pathlib import Path
from typing import Final

from mesh.cli import main as tapmesh
from mesh.shell.system.files import replace_file
from mesh.shell.system.runtime import SYSTEM_RUNTIME

_HOUR_MS: Final = 3_600_000


def set_clock_offset(clock_file: Path, hours: int) -> None:
    """Atomically set the offset for every process that uses `clock_file`, including running ones."""
    replace_file(clock_file, str(hours).encode("ascii"))


def main() -> None:
    clock_file = Path(sys.argv.pop(1))
    since_start, unix_ms = SYSTEM_RUNTIME.since_start, SYSTEM_RUNTIME.unix_ms

    def offset_ms() -> int:
        return int(clock_file.read_text(encoding="ascii")) * _HOUR_MS

    def shifted_uptime() -> tuple[str, int]:
        boot_id, uptime_ms = since_start()
        return boot_id, uptime_ms + offset_ms()

    object.__setattr__(SYSTEM_RUNTIME, "since_start", shifted_uptime)
    object.__setattr__(SYSTEM_RUNTIME, "unix_ms", lambda: unix_ms() + offset_ms())
    tapmesh()


if __name__ == "__main__":
    main()
