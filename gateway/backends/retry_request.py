"""The file through which a command asks the device's running program to retry its backends at once."""

from pathlib import Path
from typing import Final

from mesh.shell.system.files import replace_file

RETRY_FILE: Final = "backends-retry"


def request_retry(directory: Path) -> None:
    replace_file(directory / RETRY_FILE, b"")


def take_retry_request(directory: Path) -> bool:
    """Return True once after each request."""
    try:
        (directory / RETRY_FILE).unlink()
    except OSError:
        return False
    return True
