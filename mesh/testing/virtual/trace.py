"""A running hash over all events of a simulation, for detecting nondeterminism.

A seed must give the same hash on every machine, Python version and `PYTHONHASHSEED`. A difference means that some code
read a real clock, used unseeded randomness or depended on set iteration order.
"""

import hashlib
import struct
from collections.abc import Callable
from typing import Final

_HEAD: Final = struct.Struct(">QII")


class Trace:
    """The event log of one run. `on_line` optionally receives each event as a line of text."""

    def __init__(self, on_line: Callable[[str], None] | None = None) -> None:
        self._digest = hashlib.blake2b(digest_size=16)
        self._on_line = on_line

    def note(self, now_us: int, actor: str, event: str, data: bytes = b"", *, detail: str = "") -> None:
        """Record an event, with the bytes that it concerns.

        The product's wording belongs in `detail`, which is printed but not hashed.
        """
        text = f"{actor}\x1f{event}".encode()
        self._digest.update(_HEAD.pack(now_us, len(text), len(data)))
        self._digest.update(text)
        self._digest.update(data)
        if self._on_line is not None:
            fingerprint = hashlib.sha256(data).hexdigest()[:12] if data else ""
            description = f"{event}: {detail}" if detail else event
            self._on_line(f"{now_us / 1e6:12.6f}  {actor:<12} {description} {fingerprint}".rstrip())

    @property
    def hash(self) -> str:
        """32 hexadecimal digits."""
        return self._digest.copy().hexdigest()
