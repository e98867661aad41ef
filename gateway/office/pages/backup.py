"""The Backup page: the recovery key's sheet, the download, and their confirmations."""

from datetime import datetime
from functools import partial
from pathlib import Path

from gateway.office import backup_status
from gateway.office.backup import (
    BACKUP_PREFIX,
    find_default_ledger,
    find_ledger_directory,
    prepare_download,
    require_no_move,
)
from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.recovery_sheet import read_sheet
from mesh.errors import LocalError
from mesh.office.hosted import keeps_ledger
from mesh.payments.remedies import Caution

routes = Routes()


@routes.page("/backup")
def backup_page(visit: Visit) -> Page:
    return Page(
        "backup.html",
        overdue=backup_status.overdue_reason(visit.venue),
        is_backed_up=backup_status.is_backed_up(visit.venue),
        is_sheet_confirmed=backup_status.is_sheet_confirmed(visit.venue),
        last_backup_ms=backup_status.read_last_backup_ms(visit.venue),
        has_ledger=find_default_ledger(visit.venue) is not None,
        is_ledger_hosted=keeps_ledger(visit.venue),
    )


@routes.page("/backup/key")
def sheet_page(visit: Visit) -> Page:
    return Page("recovery_key.html", sheet=read_sheet(visit.venue))


@routes.action("/backup/key", "Confirming the recovery key")
def confirm_sheet(form: Submission) -> Done:
    backup_status.confirm_sheet(form.venue, form.text("code"))
    return Done("The recovery key's sheet is confirmed.", "Keep it apart from this computer and from the backups.")


@routes.page("/backup/download")
def download_backup(visit: Visit) -> Download:
    require_no_move(visit.venue)
    if "no_ledger" in visit.query:
        ledger = None
    elif given := visit.query.get("ledger_dir", "").strip():
        ledger = find_ledger_directory(visit.venue, Path(given))
    else:
        ledger = find_default_ledger(visit.venue)
    name = f"{BACKUP_PREFIX}-{datetime.now().astimezone():%Y-%m-%d-%H%M}.tar.gz.age"
    file, versions = prepare_download(visit.venue, ledger)
    on_complete = partial(backup_status.record_download, visit.venue, versions)
    return Download(name, "application/octet-stream", file, on_complete)


@routes.action("/backup/confirm", "Saving")
def confirm_backup(form: Submission) -> Done:
    versions = backup_status.require_download(form.venue)
    if not form.flag("stored"):
        raise LocalError("copy the backup to another disk, then tick the box")
    backup_status.record_backup(form.venue, versions, is_download=True)
    if not backup_status.is_sheet_confirmed(form.venue):
        return Done(Caution("The backup is on another disk, but nobody can open it until you have done step 1."))
    return Done("The event is backed up on another disk.", to="/closing" if versions else "/")
