"""Keeps Ctrl-C from getting lost.

Python can raise `KeyboardInterrupt` where it cannot propagate: in a finaliser, or in the type checks of cbor2's
encoder. A command that reads many entries would ignore about one Ctrl-C in twenty.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_DELAY_S: Final = 0.01
"""Long enough for the hook to return. An interrupt inside it would be lost too."""


@contextmanager
def repeat_lost_interrupts() -> Iterator[None]:
    """Send SIGINT again whenever Python discards a `KeyboardInterrupt` during the block."""
    previous = sys.unraisablehook

    def hook(unraisable: sys.UnraisableHookArgs) -> None:
        if not issubclass(unraisable.exc_type, KeyboardInterrupt):
            previous(unraisable)
            return
        timer = threading.Timer(_DELAY_S, os.kill, (os.getpid(), signal.SIGINT))
        timer.daemon = True
        timer.start()

    sys.unraisablehook = hook
    try:
        yield
    finally:
        sys.unraisablehook = previous
