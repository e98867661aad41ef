"""Import of a bootstrap bundle into a running program, through a spool directory.

::

    DIR/brought/NAME.starter    the bundle, placed atomically by `tapmesh device load`
    DIR/brought/NAME.answer     the program's response, in CBOR: `[new entries]` or `[0, error message]`

The program verifies every batch and signature first, then handles the entries like those from a peer: they are
stored before it responds, and are replicated.
"""

from __future__ import annotations

import os
import secrets
import time
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import trio

from mesh.core.chain import Genesis, first_bad_signature, parse_genesis, split_batch, validate_batch
from mesh.core.codec import decode_array, encode
from mesh.core.enrolment import parse_bootstrap_bundle
from mesh.core.entry import BadSignature
from mesh.errors import LocalError, PeerError, TapmeshError
from mesh.limits import ENROLMENT_BYTES_MAX, FRAME_BYTES_MAX
from mesh.replication.events import BatchImported
from mesh.shell.storage.bootstrap import BadBootstrapBundle, save_bootstrap
from mesh.shell.system.files import CannotRead, read_file, write_new_file

if TYPE_CHECKING:
    from mesh.core.certificate import VenueRoot
    from mesh.shell.devices.device import Device
    from mesh.shell.system.output import Output

SPOOL_DIRECTORY: Final = "brought"
_POLL_S: Final = 1.0
_RESPONSE_TIMEOUT_S: Final = 60.0
_RESPONSE_BYTES_MAX: Final = 4096


class BootstrapRejected(LocalError):
    """The running program did not import the bundle."""


# -- Client ------------------------------------------------------------------------------------------------------------


def submit_bootstrap(directory: Path, data: bytes) -> int:
    """Pass a bundle to the running program. Return the number of new entries, or raise :class:`BootstrapRejected`."""
    spool = directory / SPOOL_DIRECTORY
    spool.mkdir(mode=0o700, exist_ok=True)
    path = spool / f"{secrets.token_hex(8)}.starter"
    temporary = path.with_suffix(".partial")
    write_new_file(temporary, data, private=True)
    if os.geteuid() == 0:  # The program probably runs as the directory's owner.
        owner = directory.stat()
        for created in (spool, temporary):
            os.chown(created, owner.st_uid, owner.st_gid)
    temporary.rename(path)
    try:
        return _wait_for_response(path.with_suffix(".answer"))
    finally:
        path.unlink(missing_ok=True)


def _wait_for_response(path: Path) -> int:
    deadline = time.monotonic() + _RESPONSE_TIMEOUT_S
    while not path.exists():
        if time.monotonic() > deadline:
            raise BootstrapRejected(
                "the running program did not pick up the file; nothing was changed. Stop it, load the file, and "
                "start it again; no data is lost"
            )
        time.sleep(_POLL_S / 10)
    response = decode_array(
        read_file(path, bytes_max=_RESPONSE_BYTES_MAX, meaning="the program's response"), bytes_max=4096
    )
    path.unlink()
    match response:
        case [int(entries)]:
            return entries
        case [_, str(message)]:
            raise BootstrapRejected(f"the running program rejected the file: {message}")
        case _:
            raise BootstrapRejected("the running program sent an invalid response")


# -- Server ------------------------------------------------------------------------------------------------------------


async def watch_bootstrap_spool(device: Device, output: Output) -> None:
    """Import spooled bundles until cancelled. Invalid files and an unwritable directory are not fatal."""
    spool = device.identity.directory / SPOOL_DIRECTORY
    in_thread = device.surroundings.in_thread
    await in_thread(partial(_remove_stale_responses, spool))
    handled: set[Path] = set()
    while True:
        for path in await in_thread(partial(_list_pending, spool)):
            if path not in handled:
                handled.add(path)
                await in_thread(partial(_respond, path, await _import_file(device, path, output)))
        await trio.sleep(_POLL_S)


async def _import_file(device: Device, path: Path, output: Output) -> bytes:
    try:
        data, batches = await device.surroundings.in_thread(partial(_read_bundle, path, device.root))
    except (PeerError, CannotRead) as error:
        output.emit("not_loaded", f"a bootstrap bundle was rejected: {error}", reason=str(error))
        return encode([0, str(error)])
    entries = 0
    for batch in batches:
        await device.precedence.yield_to_tap()
        entries -= device.entries_held
        device.post(batch)
        entries += device.entries_held
    await device.replica.flushed()
    await device.surroundings.in_thread(partial(_save_bundle, data, device))
    output.emit("loaded", f"{entries} new entries were imported from a bootstrap bundle", entries=entries)
    return encode([entries])


def _remove_stale_responses(spool: Path) -> None:
    with suppress(OSError):
        for path in spool.glob("*.answer"):
            path.unlink(missing_ok=True)


def _list_pending(spool: Path) -> list[Path]:
    with suppress(OSError):
        return sorted(spool.glob("*.starter"))
    return []


def _save_bundle(data: bytes, device: Device) -> None:
    with suppress(OSError, TapmeshError):
        save_bootstrap(device.identity.directory, parse_bootstrap_bundle(data), device.root)


def _respond(path: Path, response: bytes) -> None:
    with suppress(OSError, TapmeshError):
        write_new_file(path.with_suffix(".answer"), response, private=True)
        path.unlink(missing_ok=True)


def _read_bundle(path: Path, root: VenueRoot) -> tuple[bytes, list[BatchImported]]:
    data = read_file(path, bytes_max=ENROLMENT_BYTES_MAX, meaning="a bootstrap bundle")
    return data, verify_bootstrap(parse_bootstrap_bundle(data), root)


def verify_bootstrap(bundle: Iterable[bytes], root: VenueRoot) -> list[BatchImported]:
    """Verify every batch and signature of a bundle, and return them as node events. Raises `PeerError`."""
    genesis_by_log: dict[bytes, Genesis] = {}
    batches: list[BatchImported] = []
    for data in bundle:
        match decode_array(data, bytes_max=FRAME_BYTES_MAX):
            case [bytes(log_id), int(count), bytes(blob)]:
                batch = validate_batch(log_id, split_batch(count, blob))
            case _:
                raise BadBootstrapBundle("a batch in a bootstrap bundle must be [log_id, count, entries]")
        if batch.first_seq == 0:
            genesis_by_log[log_id] = parse_genesis(batch.entries[0], root)
        if log_id not in genesis_by_log:
            raise BadBootstrapBundle("a bootstrap bundle must contain each log from its beginning")
        if first_bad_signature(batch, genesis_by_log[log_id].certificate.log_key) is not None:
            raise BadSignature("an entry of the bootstrap bundle has a bad signature: ask the authority for a new file")
        batches.append(BatchImported(genesis_by_log[log_id], batch))
    return batches
