"""The signals that stop a program, and a guard that keeps Ctrl-C from getting lost.

Python can raise `KeyboardInterrupt` where it cannot propagate: in a finaliser, or in the type checks of cbor2's
encoder. A command that reads many entries would ignore about one Ctrl-C in twenty.
"""

import os
import signal
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Final

_DELAY_S: Final = 0.01
"""Long enough for the hook to return. An interrupt inside it would be lost too."""
CTRL_C: Final = ("SIGINT",)
STOP: Final = (*CTRL_C, "SIGTERM", "SIGBREAK")
STOP_OR_HANG_UP: Final = (*STOP, "SIGHUP")


def receive_signals(names: tuple[str, ...] = STOP) -> AbstractContextManager[AsyncIterator[int]]:
    """Open a trio signal receiver for those of the named signals that this system has."""
    import trio  # noqa: PLC0415 - commands without trio also use this module

    return trio.open_signal_receiver(*(getattr(signal, name) for name in names if hasattr(signal, name)))


@contextmanager
def interrupt_on_stop() -> Iterator[None]:
    """Let a closed terminal or `kill` unwind the block as Ctrl-C does, so that it cleans up."""
    numbers = [getattr(signal, name) for name in STOP_OR_HANG_UP if hasattr(signal, name)]
    fatal = [number for number in numbers if signal.getsignal(number) is signal.SIG_DFL]  # Not under `nohup`.
    for number in fatal:
        signal.signal(number, signal.default_int_handler)
    try:
        yield
    finally:
        for number in fatal:
            signal.signal(number, signal.SIG_DFL)


def _interrupt_self() -> None:
    if sys.platform == "win32":
        signal.raise_signal(signal.SIGINT)  # `os.kill` would end the process outright.
    else:
        os.kill(os.getpid(), signal.SIGINT)


@contextmanager
def repeat_lost_interrupts() -> Iterator[None]:
    """Send SIGINT again whenever Python discards a `KeyboardInterrupt` during the block."""
    previous = sys.unraisablehook

    def hook(unraisable: sys.UnraisableHookArgs) -> None:
        if not issubclass(unraisable.exc_type, KeyboardInterrupt):
            previous(unraisable)
            return
        timer = threading.Timer(_DELAY_S, _interrupt_self)
        timer.daemon = True
        timer.start()

    sys.unraisablehook = hook
    try:
        yield
    finally:
        sys.unraisablehook = previous
