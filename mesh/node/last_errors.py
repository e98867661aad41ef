"""The troubles that a node is working around, for its status and its log."""

import logging
import math
from typing import Final

import trio

from mesh.redaction import redact

LOGGER: Final = logging.getLogger("mesh.node")
SOURCES_MAX: Final = 256
TEXT_CHARS_MAX: Final = 1000
EXPIRY_S: Final = 300.0
"""Longer than any pause between two dials of a configured peer."""


class LastErrors:
    """The latest error of each source, such as a peer or a forwarder."""

    def __init__(self) -> None:
        self._errors: dict[str, tuple[float, str]] = {}
        """By source, with the time of expiry."""

    def report(self, source: str, text: str, *, expires: bool = False, level: int = logging.WARNING) -> None:
        """Record an error, and log it unless it repeats. Set `expires` if nothing is certain to clear it."""
        text = redact(text)[:TEXT_CHARS_MAX]
        if self.by_source.get(source) != text:
            LOGGER.log(level, "%s: %s", source, text)
        self._errors[source] = trio.current_time() + (EXPIRY_S if expires else math.inf), text
        if len(self._errors) > SOURCES_MAX:
            self.clear(min(self._errors, key=lambda other: self._errors[other][0]))

    def clear(self, source: str) -> None:
        self._errors.pop(source, None)

    @property
    def by_source(self) -> dict[str, str]:
        now = trio.current_time()
        return {source: text for source, (until, text) in self._errors.items() if now < until}
