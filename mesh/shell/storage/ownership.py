"""The check that own.db belongs to the device in whose directory it is."""

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import parse_genesis
from mesh.core.entry import LOG_ID_BYTES, entry_id
from mesh.errors import PeerError, StorageError
from mesh.shell.storage.damage import MARKER_SUFFIX
from mesh.shell.storage.store import BatchStore


class ForeignStore(StorageError):
    """own.db contains logs that another device signed."""


def require_own_store(store: BatchStore, certificate: DeviceCertificate, root: VenueRoot) -> None:
    """Raise :class:`ForeignStore` unless this device signed the logs in own.db. Corrupt logs are left to the loader."""
    for log_id, genesis in store.geneses_without(certificate.der):
        if entry_id(genesis)[:LOG_ID_BYTES] != log_id:
            continue
        try:
            author = parse_genesis(genesis, root).certificate
        except PeerError as error:
            raise _foreign_store(store, certificate, "a device of another mesh") from error
        if author.log_key != certificate.log_key:
            raise _foreign_store(store, certificate, f"{author.name} ({author.fingerprint})")


def _foreign_store(store: BatchStore, certificate: DeviceCertificate, author: str) -> ForeignStore:
    name = store.path.name
    return ForeignStore(
        f"{store.path} is the store of {author}, but this directory belongs to {certificate.name} "
        f"({certificate.fingerprint}). Nothing was started or changed. Move {name} and any {name}-wal "
        f"and {name}-shm elsewhere, and keep them. Then restore this device's own {name}. If there is no backup of it, "
        f"delete {name}{MARKER_SUFFIX}: the device then starts with an empty store, and peers return its synced entries"
    )
