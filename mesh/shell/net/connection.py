"""One connection and its end: what arrives over a connection may end that connection, never the program that serves it.

Every port of ours is served inside a :class:`ConnectionGuard`, so that no server has to know all the ways in which
bytes
from outside can be wrong. Faults of our own disk still come out: after a commit that failed, the program has to end.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from types import TracebackType
from typing import Final

import trio

from mesh.errors import PeerError, StorageError, TapmeshError
from mesh.shell.net.tls import SilentDisconnect
from mesh.shell.system.output import log_to_stderr

DISCONNECT_ERRORS: Final = (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError, SilentDisconnect)
"""How a connection ends every day: the other end left, or said nothing for too long."""
_ERROR_CHARS_MAX: Final = 200


class ConnectionGuard:
    """Serve one connection inside the `with` block: any error in it ends the block, and `tell` gets a line about it.

    Cancellation comes out, and so do the errors in `comes_out`.
    """

    def __init__(
        self,
        tell: Callable[[str], None] = log_to_stderr,
        *,
        comes_out: tuple[type[TapmeshError], ...] = (StorageError,),
    ) -> None:
        self._tell = tell
        self._comes_out = comes_out

    def __enter__(self) -> None:
        pass

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        if error is None:
            return False

        def is_fault(one: BaseException) -> bool:
            if isinstance(one, BaseExceptionGroup):
                return False  # What is in it decides.
            return not isinstance(one, Exception) or isinstance(one, self._comes_out)

        group = error if isinstance(error, BaseExceptionGroup) else BaseExceptionGroup("", [error])
        faults, others = group.split(is_fault)
        if others is not None:
            self._report_errors(others)
            if faults is not None:
                raise faults
        return faults is None

    def _report_errors(self, group: BaseExceptionGroup[BaseException]) -> None:
        for error in _flatten(group):
            match error:
                case _ if isinstance(error, DISCONNECT_ERRORS):
                    pass
                case PeerError():
                    self._tell(f"a connection was refused: {error}")
                case _:
                    # As Python writes it: what came over the connection must not move about on somebody's terminal.
                    self._tell(
                        f"a connection was ended, because what came over it could not be handled "
                        f"({repr(error)[:_ERROR_CHARS_MAX]}). Everything else goes on. Please report this line"
                    )


def _flatten(group: BaseExceptionGroup[BaseException]) -> Iterator[BaseException]:
    for error in group.exceptions:
        if isinstance(error, BaseExceptionGroup):
            yield from _flatten(error)
        else:
            yield error
