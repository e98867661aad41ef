"""Creating the event, and the backup of its root key. The server allows nothing else until both are done."""

from __future__ import annotations

import io
import tarfile
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.office import BACKUP_PENDING_FILE
from mesh.errors import LocalError
from mesh.office.location import remember_venue
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, ROOT_FILE
from mesh.shell.storage.store import OWN_FILE
from mesh.shell.system.lock import lock_directory

BACKUP_NAME: Final = "event-backup.tar.gz"
_DOWNLOADED: Final = b"downloaded"

routes = Routes()


@routes.page("/create")
def create_page(visit: Visit) -> Page:
    return Page("create.html", directory=visit.venue.absolute())


@routes.action("/create", "Creating the event")
def create(form: Submission) -> Done:
    zones = [zone.strip() for zone in form.text("zones").split(",") if zone.strip()]
    fields = new_event_fields(form.text("name"), form.text("currency").upper(), zones, form.text("cap"), None)
    with suppress(OSError):
        form.venue.rmdir()  # Only if it is empty.
    trio.run(partial(create_venue, form.venue, "manager", fields, marker=BACKUP_PENDING_FILE))
    remember_venue(form.venue)
    form.office.open_if_created()
    return Done(to="/backup")


@routes.page("/backup")
def backup_page(visit: Visit) -> Page:
    return Page("backup.html", is_required=visit.office.needs_backup, name=BACKUP_NAME)


@routes.page("/backup/download")
def download_backup(visit: Visit) -> Download:
    archive = _archive(visit.venue)
    if visit.office.needs_backup:
        (visit.venue / BACKUP_PENDING_FILE).write_bytes(_DOWNLOADED)
    return Download(BACKUP_NAME, "application/gzip", archive)


@routes.action("/backup/confirm", "Saving")
def confirm_backup(form: Submission) -> Done:
    marker = form.venue / BACKUP_PENDING_FILE
    if marker.exists() and marker.read_bytes() != _DOWNLOADED:
        raise LocalError("download the backup first. Without it, losing this computer means losing the root key")
    if not form.flag("stored"):
        raise LocalError("copy the backup to another disk, then tick the box")
    marker.unlink(missing_ok=True)
    return Done("The event is ready. Next, upload a price list and add your devices.", to="/lists")


@routes.page("/venue.pem")
def root_certificate(visit: Visit) -> Download:
    return Download("venue.pem", "application/x-pem-file", visit.venue / AUTHORITY_DIRECTORY / ROOT_FILE)


def _archive(venue: Path) -> bytes:
    """Pack the authority and the manager, as `tar` would, while nothing writes to them."""
    buffer = io.BytesIO()
    with lock_directory(venue / MANAGER_DIRECTORY), tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        archive.add(venue, "event", recursive=False)
        archive.add(venue / AUTHORITY_DIRECTORY, f"event/{AUTHORITY_DIRECTORY}")
        archive.add(venue / MANAGER_DIRECTORY, f"event/{MANAGER_DIRECTORY}", recursive=False)
        for path in sorted((venue / MANAGER_DIRECTORY).iterdir()):
            if path.is_file() and _is_backed_up(path.name):
                archive.add(path, f"event/{MANAGER_DIRECTORY}/{path.name}")
    return buffer.getvalue()


def _is_backed_up(name: str) -> bool:
    """Omit what a restored office fetches or builds again, which is nearly all of a large event."""
    return name in {OWN_FILE, f"{OWN_FILE}-wal"} or not (".db" in name or name.startswith("lock"))
