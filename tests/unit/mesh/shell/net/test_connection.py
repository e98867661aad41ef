"""Connection errors are contained, while storage errors and cancellation propagate."""

import pytest
import trio

from mesh.errors import PeerError, StorageError
from mesh.shell.net.connection import ConnectionGuard


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (PeerError("a frame that is too long"), ["a frame that is too long"]),
        (ValueError("\x1b[2J"), [r"ValueError('\x1b[2J')"]),
        (trio.BrokenResourceError(), []),
        (trio.TooSlowError(), []),
        (ExceptionGroup("", [trio.BrokenResourceError(), ExceptionGroup("", [KeyError("x")])]), ["KeyError('x')"]),
    ],
)
def test_error_is_suppressed_and_reported_unless_it_is_a_disconnect(error, expected):
    lines: list[str] = []
    with ConnectionGuard(lines.append):
        raise error
    assert len(lines) == len(expected)
    assert all(part in line and "\n" not in line for part, line in zip(expected, lines, strict=True))


def test_storage_error_propagates_from_a_group():
    lines: list[str] = []
    with pytest.raises(ExceptionGroup) as raised, ConnectionGuard(lines.append):
        raise ExceptionGroup("", [ValueError("x"), StorageError("the disk failed")])
    assert isinstance(raised.value.exceptions[0], StorageError) and len(raised.value.exceptions) == 1
    assert len(lines) == 1


async def test_cancellation_propagates():
    with trio.CancelScope() as scope:
        scope.cancel()
        with ConnectionGuard():
            await trio.sleep_forever()
    assert scope.cancelled_caught
