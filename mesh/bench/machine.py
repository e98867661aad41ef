"""The machine that runs a benchmark: its description, and the priority of the measured reader."""

import os
import platform
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

READER_NICENESS: Final = -5
"""As in tapmesh-reader@.service."""


def prioritise_reader(pid: int) -> bool:
    """Give a starting process the priority of the reader's systemd unit. Return False if that is not allowed."""
    if sys.platform != "win32":
        with suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, pid, READER_NICENESS)
            return True
    return False


def describe_machine() -> dict[str, Any]:
    """Describe the platform and its load average, since other work lowers the results."""
    return {
        "python": platform.python_version(),
        "system": platform.system(),
        "architecture": platform.machine(),
        "cpu": _cpu_name(),
        "cores": os.cpu_count(),
        "load_average": os.getloadavg()[0],
    }


def _cpu_name() -> str:
    try:
        lines = Path("/proc/cpuinfo").read_text(encoding="utf-8").splitlines()
    except OSError:
        return platform.processor()
    return next((line.split(":", 1)[1].strip() for line in lines if line.startswith("model name")), "unknown")
