"""A pytest plugin that keeps temporary files in memory.

Devices time their disk and report a slow one as a fault, so on a real disk their verdicts depend on what else the
machine is writing. Tests of slow or failing disks simulate them.
"""

import os
import tempfile

MEMORY = "/dev/shm"
FREE_BYTES_MIN = 3 * 1024**3


def is_usable(directory):
    """Return False for a small or `noexec` file system, as most containers have."""
    if not hasattr(os, "statvfs") or not os.access(directory, os.W_OK):
        return False
    status = os.statvfs(directory)
    return status.f_bavail * status.f_frsize >= FREE_BYTES_MIN and not status.f_flag & os.ST_NOEXEC


def pytest_configure():
    if directory := os.environ.get("TAPMESH_TEST_TMPDIR") or (is_usable(MEMORY) and MEMORY):
        tempfile.tempdir = os.environ["TMPDIR"] = directory


def pytest_report_header():
    directory = tempfile.gettempdir()
    caveat = "" if directory.startswith(MEMORY) else " (tests of a device's health fail if this disk is slow)"
    return f"temporary files: {directory}{caveat}"
