"""Archive a night from a device's directory."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.core.kinds import Role
from mesh.errors import TapmeshError
from mesh.payments.archive.archive import CheckedArchive, write_archive
from mesh.payments.entries.night import NIGHT_ENDERS
from mesh.payments.service.night_end import end_night
from mesh.payments.service.status_socket import live_status
from mesh.payments.storage.stores import open_stores
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.faults import StoredHoldings
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.report import NightFigures, NightReport
from mesh.payments.views.night.report_json import report_fields
from mesh.shell.identity.keys import load_identity
from mesh.shell.system.files import replace_advisory_file
from mesh.shell.system.runtime import unix_ms

ARCHIVED_FILE: Final = "archived-nights.json"


@dataclass(frozen=True, slots=True)
class ArchivedNight:
    path: Path
    night: Night
    checked: CheckedArchive
    is_published: bool
    """False if this device's role cannot tell the readers that the night has ended."""
    is_running: bool
    """True if the device's program is running."""


def archive_night(
    directory: Path,
    holdings: StoredHoldings,
    number: int,
    place: Callable[[str], Path],
    format_report: Callable[[NightReport], Iterable[str]],
    *,
    allow_incomplete: bool,
    review: Callable[[NightReport], None] = lambda report: None,
) -> ArchivedNight:
    """Archive and end a night, or raise `NotArchived`. `place` maps the default file name to the path to create."""
    identity, live = load_identity(directory), live_status(directory)
    if Role.SETTLEMENT in holdings.certificate.roles and holdings.certificate.roles & NIGHT_ENDERS:
        with open_stores(directory):  # The holdings are its ledger, but `end_night` needs intact stores.
            pass
    report = night_report(holdings, unix_ms(), live, number, closing=True)
    review(report)
    night = find_nights(holdings.views)[report.night - 1]
    stem = "corrections" if night.is_corrections else f"night-{night.number}"
    path = place(f"{stem}{'' if report.is_complete else '-incomplete'}.zip")
    checked = write_archive(
        path, identity, holdings, report, format_report, allow_incomplete=allow_incomplete, live=live
    )
    if Role.MANAGER in holdings.certificate.roles:
        archived = archived_figures(directory) | {night.number: report.nights[night.number - 1]}
        stored = [report_fields(figures) for figures in archived.values()]
        replace_advisory_file(directory / ARCHIVED_FILE, json.dumps(stored).encode())
    try:
        return ArchivedNight(path, night, checked, end_night(directory, holdings, report), live is not None)
    except TapmeshError as error:
        error.args = (f"{path} was written, but the readers were not notified: {error}",)
        raise


def archived_figures(directory: Path) -> dict[int, NightFigures]:
    """Return the figures in a manager's newest archive of each night. The record is advisory, and may be missing."""
    try:
        return {
            night["night"]: NightFigures(
                night["night"], night["is_corrections"], night["sales_minor"], night["top_ups_minor"]
            )
            for night in json.loads((directory / ARCHIVED_FILE).read_bytes())
        }
    except (OSError, ValueError, LookupError, TypeError):
        return {}
