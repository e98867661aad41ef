"""Selects the `LedgerSource` for the value of `--ledger`."""

import os
from pathlib import Path

from gateway.guest_page.ledger_source import LedgerSource, SqliteSource
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.errors import LocalError
from mesh.redaction import redact_address


def open_source(address: str, venue_id: bytes) -> LedgerSource:
    """Return the source for a PostgreSQL address, a ledger file or the directory that contains one."""
    scheme, separator, rest = address.strip().partition("://")
    if not separator:
        return SqliteSource(_ledger_file(Path(address)), venue_id)
    if scheme.lower() not in {"postgresql", "postgres"}:
        raise LocalError(f"{redact_address(address)} is neither a file nor postgresql://USER@HOST/DATABASE")
    try:
        from gateway.guest_page.postgres_source import PostgresSource  # noqa: PLC0415  (optional dependency)
    except ImportError as error:
        raise LocalError(
            f"a ledger on PostgreSQL needs a library that is not installed ({error}): pip install 'tapmesh[postgres]'"
        ) from error
    return PostgresSource(f"postgresql://{rest}", venue_id)


def _ledger_file(path: Path) -> Path:
    file = path / DATABASE_FILE if os.path.isdir(path) else path  # noqa: PTH112  (`Path.is_dir` may raise)
    if not os.access(file, os.R_OK):
        raise LocalError(
            f"the ledger {file} does not exist, or this user may not read it. Set --ledger to the settlement "
            f"service's {DATABASE_FILE} or database; 'sudo tapmesh board guest-page' sets the permissions"
        )
    return file
