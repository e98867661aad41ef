"""Wait for a reader to detect that a wristband was removed."""

from typing import Final

from tests.support.processes.programs import Program

ORDERS: Final = 3
"""The reader polls once between two orders, and the first poll may have begun before the removal."""


def until_gone(reader: Program) -> None:
    """Wait until the reader has detected the removal. This cancels any declined order."""
    reader.skip_unread()  # An earlier "cancelled" would cause a surplus command, which could hit the next order.
    for _ in range(ORDERS):
        reader.type("cancel")
        while (notice := reader.until("amber")["notice"]) != "nothing_to_cancel":
            if notice == "cancelled":
                reader.type("cancel")
