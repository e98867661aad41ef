"""Archive a night from a device's directory."""

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import count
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
from mesh.payments.views.night.final_archive import FinalArchive
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.report import NightFigures, NightReport
from mesh.payments.views.night.report_json import report_fields
from mesh.shell.identity.keys import load_identity
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.files import replace_advisory_file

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


@dataclass(frozen=True, slots=True)
class ArchiveRecord:
    """What a manager has archived. The record is advisory: if it is lost, the office asks for the archives again."""

    figures: Mapping[int, NightFigures] = field(default_factory=dict)
    """Those in the newest archive of each night."""
    final: FinalArchive | None = None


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
        _record_archive(directory, path, holdings, report)
    try:
        return ArchivedNight(path, night, checked, end_night(directory, holdings, report), live is not None)
    except TapmeshError as error:
        error.args = (f"{path} was written, but the readers were not notified: {error}",)
        raise


def unused_archive_path(directory: Path, name: str) -> Path:
    path = directory / name
    candidates = (path.with_stem(f"{path.stem}-version-{version}") if version > 1 else path for version in count(1))
    return next(candidate for candidate in candidates if not candidate.exists())


def archive_location(venue: Path, path: Path) -> str:
    """A name is not enough, because a page and a command may both choose it. The event's directory may move."""
    venue, path = venue.resolve(), path.resolve()
    return path.relative_to(venue).as_posix() if path.is_relative_to(venue) else str(path)


def _record_archive(directory: Path, path: Path, holdings: StoredHoldings, report: NightReport) -> None:
    earlier = read_archived(directory)
    figures = {**earlier.figures, report.night: report.nights[report.night - 1]}
    final = earlier.final
    has_ended = holdings.views.closes.last_night() is not None
    if has_ended and report.is_complete and report.night == len(report.nights):
        final = FinalArchive.of(archive_location(directory.resolve().parent, path), holdings)
    stored = [report_fields(night) for night in figures.values()]
    if final is not None:  # Earlier releases expect a list of nights, and ignore their other keys.
        heads = {log_id.hex(): seq for log_id, seq in final.heads.items()}
        stored[-1]["final"] = {"location": final.location, "heads": heads}
    replace_advisory_file(directory / ARCHIVED_FILE, json.dumps(stored).encode())


def read_archived(directory: Path) -> ArchiveRecord:
    try:
        nights = json.loads((directory / ARCHIVED_FILE).read_bytes())
        figures = {
            night["night"]: NightFigures(
                night["night"], night["is_corrections"], night["sales_minor"], night["top_ups_minor"]
            )
            for night in nights
        }
        if "final" not in nights[-1]:
            return ArchiveRecord(figures)
        final = nights[-1]["final"]
        heads = {bytes.fromhex(log_id): int(seq) for log_id, seq in dict(final["heads"]).items()}
        return ArchiveRecord(figures, FinalArchive(str(final["location"]), heads))
    except OSError, ValueError, LookupError, TypeError:
        return ArchiveRecord()
