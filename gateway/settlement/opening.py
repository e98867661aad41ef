"""Finds the ledger of a settlement service's directory: the database of the setting `ledger`, or else its file."""

from pathlib import Path
from typing import TYPE_CHECKING

from gateway.settlement.file_store import FileStore
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement.storage.store import LedgerStore
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError
from mesh.office.hosted import DISABLED_FILE
from mesh.payments.service.settings import SETTINGS_FILE, BadSettings, read_settings
from mesh.redaction import redact_address

if TYPE_CHECKING:
    from gateway.settlement.postgres.store import PostgresStore


def locate_ledger(directory: Path, root: VenueRoot) -> LedgerStore:
    """Return the directory's store without opening it, or raise `LocalError`."""
    if (directory / DISABLED_FILE).exists():
        raise LocalError(f"the ledger in {directory} was disabled for its move to a server. Use that server")
    if (store := configured_database(directory, root)) is not None:
        return store
    file_store = FileStore(directory, root)
    if file_store.is_migrated:
        raise LocalError(
            f"this ledger was moved to PostgreSQL, but the setting 'ledger' is missing. Nothing was changed: put the "
            f"database's address in {directory / SETTINGS_FILE}, or restore a backup as {DATABASE_FILE}"
        )
    return file_store


def configured_database(directory: Path, root: VenueRoot) -> PostgresStore | None:
    """Return the store that the setting `ledger` names, or None without that setting."""
    address = read_settings(directory).text("ledger")
    if address is None:
        return None
    address = parse_database_address(address)
    try:
        from gateway.settlement.postgres.store import PostgresStore  # noqa: PLC0415  (optional dependency)
    except ImportError as error:
        raise LocalError(
            f"a ledger on PostgreSQL needs a library that is not installed ({error}): pip install 'tapmesh[postgres]'"
        ) from error
    return PostgresStore(directory, root, address)


def parse_database_address(address: str) -> str:
    """Normalise the setting `ledger`, or raise :class:`BadSettings`."""
    scheme, _, rest = address.strip().partition("://")
    if scheme.lower() not in {"postgresql", "postgres"}:
        raise BadSettings(
            f"the setting ledger = {redact_address(address)} must have the form postgresql://USER@HOST/DATABASE. "
            f"Nothing was changed. Without the setting, the ledger is the file {DATABASE_FILE}"
        )
    return f"postgresql://{rest}"
