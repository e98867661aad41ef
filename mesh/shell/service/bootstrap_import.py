"""News by hand for a program that runs: a starter that somebody carried to a bar that goes on selling.

::

    DIR/brought/NAME.starter    what `tapmesh device load` leaves there, whole
    DIR/brought/NAME.answer     what the program says to it, for the command that waits: `[entries]` or `[0, sentence]`

The program takes a file as it takes what a peer sends: every run passes the rules of its log and every signature is
verified before one of them counts. What it took is on its disk before it answers, and its neighbours hear of it.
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
from mesh.shell.storage.bootstrap import SAVED_BOOTSTRAP_FILE, BadBootstrapBundle
from mesh.shell.system.files import CannotRead, read_file, write_new_file

if TYPE_CHECKING:
    from mesh.core.certificate import VenueRoot
    from mesh.shell.devices.device import Device
    from mesh.shell.system.output import Output

SPOOL_DIRECTORY: Final = "brought"
_POLL_S: Final = 1.0
"""How often a running program looks whether something was brought."""
_RESPONSE_TIMEOUT_S: Final = 60.0
"""How long `tapmesh device load` waits for its answer; a large starter takes some seconds."""
_RESPONSE_BYTES_MAX: Final = 4096


class BootstrapRejected(LocalError):
    """The running program took nothing of a starter."""


# -- Who brings --------------------------------------------------------------------------------------------------------


def submit_bootstrap(directory: Path, data: bytes) -> int:
    """Give a starter to the program that runs with this device; returns how many entries were new, or says why not."""
    place = directory / SPOOL_DIRECTORY
    place.mkdir(mode=0o700, exist_ok=True)
    path = place / f"{secrets.token_hex(8)}.starter"
    aside = path.with_suffix(".partial")
    write_new_file(aside, data, private=True)
    if os.geteuid() == 0:  # The program may run as another user, whose the directory is.
        owner = directory.stat()
        for made in (place, aside):
            os.chown(made, owner.st_uid, owner.st_gid)
    aside.rename(path)
    try:
        return _wait_for_response(path.with_suffix(".answer"))
    finally:
        path.unlink(missing_ok=True)


def _wait_for_response(path: Path) -> int:
    latest = time.monotonic() + _RESPONSE_TIMEOUT_S
    while not path.exists():
        if time.monotonic() > latest:
            raise BootstrapRejected(
                "the program that runs with this device does not take files while it runs; nothing was changed. Stop "
                "it, load the file, and start it again: it loses nothing by that"
            )
        time.sleep(_POLL_S / 10)
    answer = decode_array(read_file(path, bytes_max=_RESPONSE_BYTES_MAX, meaning="a program's answer"), bytes_max=4096)
    path.unlink()
    match answer:
        case [int(entries)]:
            return entries
        case [_, str(sentence)]:
            raise BootstrapRejected(f"the program that runs with this device took nothing of it: {sentence}")
        case _:
            raise BootstrapRejected("the program that runs with this device gave an answer that is none")


# -- The program's side ------------------------------------------------------------------------------------------------


async def watch_bootstrap_spool(device: Device, output: Output) -> None:
    """Take whatever is brought, until cancelled. No file, and no directory that cannot be written, ends the program."""
    place = device.identity.directory / SPOOL_DIRECTORY
    in_thread = device.surroundings.in_thread
    await in_thread(partial(_remove_stale_responses, place))
    taken: set[Path] = set()
    while True:
        for path in await in_thread(partial(_list_pending, place)):
            if path not in taken:
                taken.add(path)
                await in_thread(partial(_respond, path, await _import_file(device, path, output)))
        await trio.sleep(_POLL_S)


async def _import_file(device: Device, path: Path, output: Output) -> bytes:
    try:
        data, runs = await device.surroundings.in_thread(partial(_read_bundle, path, device.root))
    except (PeerError, CannotRead) as error:
        output.emit("not_loaded", f"a file that was brought holds nothing for this device: {error}", reason=str(error))
        return encode([0, str(error)])
    entries = 0
    for run in runs:
        await device.precedence.yield_to_tap()
        entries -= device.entries_held
        device.post(run)
        entries += device.entries_held
    await device.replica.flushed()
    if entries:
        await device.surroundings.in_thread(
            partial(_save_bundle, data, device.identity.directory / SAVED_BOOTSTRAP_FILE)
        )
    output.emit("loaded", f"{entries} new entries of the venue were brought in a file", entries=entries)
    return encode([entries])


def _remove_stale_responses(place: Path) -> None:
    """Remove answers that nobody waited for."""
    with suppress(OSError):
        for path in place.glob("*.answer"):
            path.unlink(missing_ok=True)


def _list_pending(place: Path) -> list[Path]:
    """What was brought and not taken yet."""
    with suppress(OSError):
        return sorted(place.glob("*.starter"))
    return []


def _save_bundle(data: bytes, copy: Path) -> None:
    """The newest starter stays with the device, as after any other loading (mesh.shell.storage.bootstrap)."""
    with suppress(OSError, TapmeshError):
        copy.unlink(missing_ok=True)
        write_new_file(copy, data, private=True)


def _respond(path: Path, answer: bytes) -> None:
    """The file is done with, whether or not somebody waits for the answer."""
    with suppress(OSError, TapmeshError):
        write_new_file(path.with_suffix(".answer"), answer, private=True)
        path.unlink(missing_ok=True)


def _read_bundle(path: Path, root: VenueRoot) -> tuple[bytes, list[BatchImported]]:
    data = read_file(path, bytes_max=ENROLMENT_BYTES_MAX, meaning="a starter")
    return data, verify_bootstrap(parse_bootstrap_bundle(data), root)


def verify_bootstrap(starter: Iterable[bytes], root: VenueRoot) -> list[BatchImported]:
    """Every run of a starter, each checked with all its signatures; or a `PeerError`."""
    begun: dict[bytes, Genesis] = {}
    runs: list[BatchImported] = []
    for data in starter:
        match decode_array(data, bytes_max=FRAME_BYTES_MAX):
            case [bytes(log_id), int(count), bytes(blob)]:
                run = validate_batch(log_id, split_batch(count, blob))
            case _:
                raise BadBootstrapBundle("a run of a starter is [log_id, count, entries]")
        if run.first_seq == 0:
            begun[log_id] = parse_genesis(run.entries[0], root)
        if log_id not in begun:
            raise BadBootstrapBundle("a starter holds each log from its beginning")
        if first_bad_signature(run, begun[log_id].certificate.log_key) is not None:
            raise BadSignature("an entry of the starter has a bad signature: ask the authority for a new file")
        runs.append(BatchImported(begun[log_id], run))
    return runs
