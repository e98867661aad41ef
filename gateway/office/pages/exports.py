"""Archives, statements and bank files. They are kept in the event directory, and can be downloaded again."""

from contextlib import suppress
from datetime import datetime
from pathlib import Path
from urllib.parse import urlencode

from gateway.office.backup import (
    BACKUP_PREFIX,
    EXPORTS_DIRECTORY,
    describe_backup,
    find_ledger_directory,
    write_full_backup,
)
from gateway.office.backup_status import record_download
from gateway.office.handlers import Done, Download, Routes, Submission, Visit
from mesh.errors import LocalError
from mesh.office.payouts.directory import prepare_directory

routes = Routes()


def export_directory(venue: Path, name: str) -> Path:
    """Return a writable directory for one kind of file."""
    prepare_directory(path := venue / EXPORTS_DIRECTORY / name)
    return path


def list_exports(venue: Path, directories: str) -> dict[Path, str]:
    """Return the download address of each file in the directories that match a glob pattern."""
    paths = (path for path in (venue / EXPORTS_DIRECTORY).glob(f"{directories}/[!.]*") if path.is_file())
    return {path: download_address(path) for path in sorted(paths)}


def download_address(path: Path) -> str:
    return f"/exports?{urlencode({'directory': path.parent.name, 'name': path.name})}"


def export_backup(venue: Path, ledger: Path | None) -> Path:
    for previous in list_exports(venue, BACKUP_PREFIX):  # It is large, and only waited to be downloaded.
        with suppress(PermissionError):  # Windows cannot delete a file that is still being read.
            previous.unlink()
    name = f"{BACKUP_PREFIX}-{datetime.now().astimezone():%Y-%m-%d-%H%M}.tar.gz"
    path = export_directory(venue, BACKUP_PREFIX) / name
    record_download(venue, write_full_backup(venue, ledger, path))
    return path


@routes.action("/backup/full", "Backing up the event")
def back_up(form: Submission) -> Done:
    given = Path(form.text("ledger_dir")) if form.text("ledger_dir") else None
    ledger = None if form.flag("no_ledger") else find_ledger_directory(form.venue, given)
    path = export_backup(form.venue, ledger)
    return Done(*describe_backup(ledger), links={f"Download {path.name}": download_address(path)})


@routes.page("/exports")
def download(visit: Visit) -> Download:
    wanted = visit.query.get("directory"), visit.query.get("name")
    for path in list_exports(visit.venue, "*"):  # The query never becomes part of a path.
        if (path.parent.name, path.name) == wanted:
            return Download(path.name, "application/octet-stream", path)
    raise LocalError(f"this file is not in {visit.venue / EXPORTS_DIRECTORY}. Create it again")
