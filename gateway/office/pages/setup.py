"""Creating the event, and the backup of its root key."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gateway.office.backup import require_no_move
from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.office import BACKUP_PENDING_FILE
from gateway.office.pages.exports import export_backup
from gateway.office.pages.this_computer import host_ledger, host_register
from mesh.errors import LocalError
from mesh.office.backup import BACKUP_MADE_FILE, pack_backup
from mesh.office.hosted import LEDGER_DIRECTORY, keeps_ledger
from mesh.office.settings import create_event
from mesh.payments.views.config.settings import PER_TAP_CAP
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, ROOT_FILE

BACKUP_NAME: Final = "event-backup.tar.gz"

routes = Routes()


@routes.page("/create")
def create_page(visit: Visit) -> Page:
    return Page("create.html", directory=visit.venue.absolute())


@routes.action("/create", "Creating the event")
def create(form: Submission) -> Done:
    def add_devices(venue: Path) -> None:
        if form.flag("keep_ledger"):
            host_ledger(venue)
        if form.flag("be_register"):
            host_register(venue)

    zones = [zone.strip() for zone in form.text("zones").split(",") if zone.strip()]
    event = form.text("name"), form.text("currency").upper(), zones, {PER_TAP_CAP.key: form.text("cap")}
    with suppress(OSError):
        form.venue.rmdir()  # Only if it is empty.
    trio.run(
        partial(create_event, form.venue, *event, manager="manager", marker=BACKUP_PENDING_FILE, complete=add_devices)
    )
    form.office.open_if_created()
    return Done("The event was created.", to="/")


@routes.page("/backup")
def backup_page(visit: Visit) -> Page:
    return Page(
        "backup.html", is_required=visit.office.needs_backup, name=BACKUP_NAME, has_ledger=keeps_ledger(visit.venue)
    )


@routes.page("/backup/download")
def download_backup(visit: Visit) -> Download:
    venue = visit.venue
    require_no_move(venue)
    archive = export_backup(venue, venue / LEDGER_DIRECTORY) if keeps_ledger(venue) else pack_backup(venue)
    return Download(BACKUP_NAME, "application/gzip", archive)


@routes.action("/backup/confirm", "Saving")
def confirm_backup(form: Submission) -> Done:
    marker = form.venue / BACKUP_PENDING_FILE
    if marker.exists() and not (form.venue / BACKUP_MADE_FILE).exists():
        raise LocalError("download the backup first. Without it, losing this computer means losing the root key")
    if not form.flag("stored"):
        raise LocalError("copy the backup to another disk, then tick the box")
    marker.unlink(missing_ok=True)
    return Done("The event is backed up on another disk.", to="/")


@routes.page("/venue.pem")
def root_certificate(visit: Visit) -> Download:
    return Download("venue.pem", "application/x-pem-file", visit.venue / AUTHORITY_DIRECTORY / ROOT_FILE)
