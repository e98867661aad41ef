"""Gives up the office's own ledger to a server that is joining (docs/spec/join.md, "Moving the ledger").

This automates replacing a ledger and restoring its backup. Each step is durable and idempotent, so the server resumes
an interrupted move by repeating its join.
"""

from pathlib import Path
from typing import Final

import trio

from gateway.office.change_log import Change, record_change
from gateway.office.child import wait_until_unlocked
from gateway.office.roles import ORGANISER
from gateway.settlement.file_store import FileStore
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.office.cutoff.plan import CutoffPreset
from mesh.office.hosted import DISABLED_FILE, LEDGER_DIRECTORY
from mesh.office.revoke import revoke
from mesh.payments.service.settings import SETTINGS_FILE, read_settings_file
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.files import replace_file
from mesh.shell.system.lock import lock_directory
from mesh.shell.system.output import log_to_stderr

FINAL_BACKUP_FILE: Final = "final-backup.db"


async def release_ledger(venue: Path, successor: str) -> Path:
    """Disable and revoke the office's ledger, and return its final backup. Raises `LocalError` to refuse."""
    directory = venue / LEDGER_DIRECTORY
    root, certificate = read_device_certificates(directory)
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    for device in authority.active_devices():
        if Role.SETTLEMENT in device.roles and device.name not in {certificate.name, successor}:
            raise LocalError(f"the ledger has gone to {device.name}. Finish its setup, or replace it under Devices")
    _require_self_contained(directory)
    if not (directory / DISABLED_FILE).exists():
        replace_file(directory / DISABLED_FILE, b"")
        _record_move(venue, successor)
    await wait_until_unlocked(directory)
    backup = directory / FINAL_BACKUP_FILE
    with lock_directory(directory):
        if not backup.exists() or not backup.stat().st_size:  # A crash can leave the name reserved.
            backup.unlink(missing_ok=True)
            await trio.to_thread.run_sync(FileStore(directory, root).back_up, backup)
    # Every backup has the old ledger's key, so only a revocation ends it for good.
    is_revoked = any(statement.serial == certificate.serial for statement in authority.revocations())
    await revoke(venue, certificate.fingerprint, None if is_revoked else CutoffPreset.HELD)
    return backup


def _record_move(venue: Path, successor: str) -> None:
    title = f"The ledger stopped on this computer, to move to {successor}."
    try:
        record_change(venue, Change(unix_ms(), ORGANISER.name, ORGANISER.role.label, "/devices/add", title, details=[]))
    except OSError as error:
        log_to_stderr(f"The ledger's move is missing from the list of changes: {error}.")


def _require_self_contained(directory: Path) -> None:
    settings = read_settings_file(directory / SETTINGS_FILE)
    if settings.keys() & {"upstream", "ledger", "shop"} or (directory / "fiscal").exists():
        raise LocalError(
            "the office's ledger has a backend, a database, a shop or a fiscal agent, which would stay behind. Nothing "
            "was changed. Move its whole directory instead: see 'Move the ledger to a server' in the manual"
        )
