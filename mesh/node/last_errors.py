"""The troubles that a node is working around, for its status and its log."""

from __future__ import annotations

import logging
from typing import Final

LOGGER: Final = logging.getLogger("mesh.node")


class LastErrors:
    """The latest error of each source, such as a peer or a forwarder."""

    def __init__(self) -> None:
        self.by_source: dict[str, str] = {}

    def report(self, source: str, text: str) -> None:
        """Record an error, and log it unless it repeats the source's last one."""
        if self.by_source.get(source) != text:
            self.by_source[source] = text
            LOGGER.warning("%s: %s", source, text)

    def clear(self, source: str) -> None:
        self.by_source.pop(source, None)
