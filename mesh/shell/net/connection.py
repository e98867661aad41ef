"""Per-connection error isolation: bad input may end its connection, but never the server.

Every server wraps its handlers in :class:`ConnectionGuard`, so none has to anticipate every kind of malformed input.
Storage errors still propagate, because the process must exit after a failed commit.
"""

from collections.abc import Callable
from types import TracebackType
from typing import Final

import trio

from mesh.errors import PeerError, StorageError, TapmeshError
from mesh.shell.net.tls import SilentDisconnect
from mesh.shell.system.output import log_to_stderr

DISCONNECT_ERRORS: Final = (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError, SilentDisconnect)
"""Routine disconnects and timeouts, which are not reported."""
_ERROR_CHARS_MAX: Final = 200


class ConnectionGuard:
    """Context manager that reports and suppresses errors, except for cancellation and the types in `propagate`."""

    def __init__(
        self,
        report: Callable[[str], None] = log_to_stderr,
        *,
        propagate: tuple[type[TapmeshError], ...] = (StorageError,),
    ) -> None:
        self._report = report
        self._propagate = propagate

    def __enter__(self) -> None:
        pass

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        if error is None:
            return False

        def is_fatal(leaf: BaseException) -> bool:
            if isinstance(leaf, BaseExceptionGroup):
                return False  # `split` then tests its members.
            return not isinstance(leaf, Exception) or isinstance(leaf, self._propagate)

        group = error if isinstance(error, BaseExceptionGroup) else BaseExceptionGroup("", [error])
        fatal, others = group.split(is_fatal)
        if others is not None:
            self._report_errors(others)
            if fatal is not None:
                raise fatal
        return fatal is None

    def _report_errors(self, group: BaseExceptionGroup[BaseException]) -> None:
        for error in group.exceptions:
            match error:
                case BaseExceptionGroup():
                    self._report_errors(error)
                case _ if isinstance(error, DISCONNECT_ERRORS):
                    pass
                case PeerError():
                    self._report(f"a connection was refused: {error}")
                case _:
                    # `repr` escapes terminal control characters in untrusted input.
                    self._report(
                        "a connection was closed because its input could not be handled "
                        f"({repr(error)[:_ERROR_CHARS_MAX]}). Other connections are unaffected. Please report this line"
                    )
