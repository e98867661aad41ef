"""Imports a revoked member's entries from its directory, since it can neither sync nor export them."""

from pathlib import Path

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import first_bad_signature, parse_genesis, validate_batch
from mesh.device.chunks import split_to_limits
from mesh.errors import LocalError, PeerError
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE
from mesh.replication.events import BatchImported
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.bootstrap import open_own_logs
from mesh.shell.storage.damage import is_missing_or_empty
from mesh.shell.storage.store import OWN_FILE


async def import_directory(host: IndexHost, member: DeviceCertificate, directory: Path) -> None:
    with host.node.lift_untrusted_budget(member.serial), host.importing():
        await trio.to_thread.run_sync(_import_logs, host, member, directory)


def _import_logs(host: IndexHost, member: DeviceCertificate, directory: Path) -> None:
    if read_device_certificates(directory)[1].der != member.der:
        raise LocalError(f"{directory} is not the directory of {member.name}; nothing was accepted")
    if is_missing_or_empty(directory / OWN_FILE):
        raise LocalError(f"{directory / OWN_FILE} is missing or empty; nothing was accepted")
    with open_own_logs(directory, host.root, member, APPLICATION_LANE) as logs:
        for log_id, stored in logs.items():
            if entries := list(stored):
                log = validate_batch(log_id, entries)
                if first_bad_signature(log, member.log_key) is not None:
                    raise PeerError(f"{directory} has an entry with a bad signature; nothing was accepted")
                genesis = parse_genesis(entries[0], host.root)
                for batch in split_to_limits(log):
                    trio.from_thread.run(_store, host, BatchImported(genesis, batch))


async def _store(host: IndexHost, batch: BatchImported) -> None:
    host.post(batch)
    await host.wait_for_comparisons()
    await host.replica.wait_for_room()
