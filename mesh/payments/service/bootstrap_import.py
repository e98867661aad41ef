"""Import of a bootstrap bundle into a running program, through its spool (:mod:`mesh.payments.service.spool`).

The program verifies every batch and signature first, then handles the entries like those from a peer: they are
stored before it responds, and are replicated.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from mesh.core.chain import Genesis, first_bad_signature, parse_genesis, split_batch, validate_batch
from mesh.core.codec import decode_array
from mesh.core.enrolment import parse_bootstrap_bundle
from mesh.core.entry import BadSignature
from mesh.errors import PeerError, TapmeshError
from mesh.limits import ENROLMENT_BYTES_MAX, FRAME_BYTES_MAX
from mesh.payments.service.spool import submit
from mesh.replication.events import BatchImported
from mesh.shell.storage.bootstrap import save_bootstrap
from mesh.shell.system.files import CannotRead, read_file

if TYPE_CHECKING:
    from mesh.core.certificate import VenueRoot
    from mesh.payments.running.device import Device
    from mesh.shell.system.output import Output

BOOTSTRAP_SUFFIX: Final = ".starter"


def submit_bootstrap(directory: Path, data: bytes) -> int:
    """Pass a bundle to the running program. Return the number of new entries, or raise `RequestRejected`."""
    return submit(directory, BOOTSTRAP_SUFFIX, data)


async def import_bundle_file(device: Device, output: Output, path: Path) -> int:
    """Handle the request that :func:`submit_bootstrap` passes to a running program."""
    try:
        data, batches = await device.surroundings.in_thread(partial(_read_bundle, path, device.root))
    except (PeerError, CannotRead) as error:
        output.emit("not_loaded", f"a bootstrap bundle was rejected: {error}", reason=str(error))
        raise
    entries = 0
    for batch in batches:
        await device.precedence.yield_to_tap()
        entries -= device.entries_held
        device.post(batch)
        entries += device.entries_held
    await device.replica.flushed()
    await device.surroundings.in_thread(partial(_save_bundle, data, device))
    output.emit("loaded", f"{entries} new entries were imported from a bootstrap bundle", entries=entries)
    return entries


def _save_bundle(data: bytes, device: Device) -> None:
    with suppress(OSError, TapmeshError):
        save_bootstrap(device.identity.directory, parse_bootstrap_bundle(data), device.root)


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
                raise PeerError("a batch in a bootstrap bundle must be [log_id, count, entries]")
        if batch.first_seq == 0:
            genesis_by_log[log_id] = parse_genesis(batch.entries[0], root)
        if log_id not in genesis_by_log:
            raise PeerError("a bootstrap bundle must contain each log from its beginning")
        if first_bad_signature(batch, genesis_by_log[log_id].certificate.log_key) is not None:
            raise BadSignature("an entry of the bootstrap bundle has a bad signature: ask the office for a new file")
        batches.append(BatchImported(genesis_by_log[log_id], batch))
    return batches
