"""Requests to a device's running program, through files in a spool directory.

::

    DIR/brought/NAME.SUFFIX     the request, placed atomically; the suffix selects its handler
    DIR/brought/NAME.answer     the program's response, in CBOR: `[result]` or `[0, error message]`
"""

import secrets
import time
from collections.abc import Awaitable, Callable, Container, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import trio

from mesh.core.codec import decode_array, encode
from mesh.errors import LocalError, PeerError, TapmeshError
from mesh.shell.system.files import read_file, write_new_file
from mesh.shell.system.process import give_to_owner_of

if TYPE_CHECKING:
    from mesh.payments.running.device import Device

SPOOL_DIRECTORY: Final = "brought"
_POLL_S: Final = 1.0
_RESPONSE_TIMEOUT_S: Final = 60.0
_RESPONSE_BYTES_MAX: Final = 4096


class RequestRejected(LocalError):
    """The running program did not carry out a request."""


def submit(directory: Path, suffix: str, data: bytes) -> int:
    """Pass a request to the running program. Return its result, or raise :class:`RequestRejected`."""
    spool = directory / SPOOL_DIRECTORY
    spool.mkdir(mode=0o700, exist_ok=True)
    path = spool / f"{secrets.token_hex(8)}{suffix}"
    temporary = path.with_suffix(".partial")
    write_new_file(temporary, data, private=True)
    give_to_owner_of(directory, spool, temporary)  # The program probably runs as that user.
    temporary.rename(path)
    try:
        return _wait_for_response(path.with_suffix(".answer"))
    finally:
        path.unlink(missing_ok=True)


def _wait_for_response(path: Path) -> int:
    deadline = time.monotonic() + _RESPONSE_TIMEOUT_S
    while not path.exists():
        if time.monotonic() > deadline:
            raise RequestRejected(
                "the running program did not pick up the file; nothing was changed. Stop it, repeat this command, and "
                "start it again; no data is lost"
            )
        time.sleep(_POLL_S / 10)
    response = decode_array(
        read_file(path, bytes_max=_RESPONSE_BYTES_MAX, meaning="the program's response"), bytes_max=_RESPONSE_BYTES_MAX
    )
    path.unlink()
    match response:
        case [int(result)]:
            return result
        case [_, str(message)]:
            raise RequestRejected(f"the running program rejected the file: {message}")
        case _:
            raise RequestRejected("the running program sent an invalid response")


async def serve_spool(device: Device, handlers: Mapping[str, Callable[[Path], Awaitable[int]]]) -> None:
    """Handle requests by suffix until cancelled. Invalid files and an unwritable directory are not fatal."""
    spool = device.identity.directory / SPOOL_DIRECTORY
    in_thread = device.surroundings.in_thread
    await in_thread(partial(_remove_stale_responses, spool))
    handled: set[Path] = set()
    while True:
        for path in await in_thread(partial(_list_pending, spool, handlers)):
            if path not in handled:
                handled.add(path)
                try:
                    response = encode([await handlers[path.suffix](path)])
                except (PeerError, LocalError) as error:
                    response = encode([0, str(error)])
                await in_thread(partial(_respond, path, response))
        await trio.sleep(_POLL_S)


def _remove_stale_responses(spool: Path) -> None:
    with suppress(OSError):
        for path in spool.glob("*.answer"):
            path.unlink(missing_ok=True)


def _list_pending(spool: Path, suffixes: Container[str]) -> list[Path]:
    with suppress(OSError):
        return sorted(path for path in spool.iterdir() if path.suffix in suffixes)
    return []


def _respond(path: Path, response: bytes) -> None:
    with suppress(OSError, TapmeshError):
        write_new_file(path.with_suffix(".answer"), response, private=True)
        path.unlink(missing_ok=True)
