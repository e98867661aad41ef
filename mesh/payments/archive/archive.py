"""Write and verify the archive of a night. Both compute its report from the entries in the file, with the same code."""

import json
import tempfile
from collections.abc import Callable, Container, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from zipfile import ZipFile

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_venue_root
from mesh.core.kinds import Role
from mesh.core.tables import Tables
from mesh.errors import LocalError, PeerError, StorageError, TapmeshError
from mesh.payments.archive.container import BadArchive, create_signed_zip, open_signed_zip, open_unauthenticated_zip
from mesh.payments.archive.holdings import ArchiveHoldings
from mesh.payments.archive.logs import archived_log_ids, log_member, write_log
from mesh.payments.archive.manifest import Manifest, decode_manifest, encode_manifest, linked_peers
from mesh.payments.formats.format_history import ArchiveFormat
from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.faults import StoredHoldings
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.presence import LiveStatus
from mesh.payments.views.night.releases import NEEDS_UPDATE
from mesh.payments.views.night.report import AdjustedTotals, NightFigures, NightReport, Severity
from mesh.payments.views.night.report_json import report_fields
from mesh.payments.views.night.scope import NoSuchNight
from mesh.progress import show_step, track
from mesh.shell.identity.keys import Identity
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile
from mesh.shell.system.files import require_absent
from mesh.values import replace

SIGNING_ROLES: Final = frozenset({Role.GATEWAY, Role.MANAGER, Role.SETTLEMENT})
MANIFEST: Final = "manifest.json"
REPORT: Final = "report.json"
REPORT_TEXT: Final = "report.txt"
MISSING: Final = "missing.txt"
JSON_BYTES_MAX: Final = 32 * 2**20
_ENTRIES_IN_MEMORY_MAX: Final = 250_000

_COMPARED_KEYS: Final = {
    "devices": ("serial", "is_complete", "missing_entries", "unsettled_entries", "money"),
    "drawers": ("serial", "z", "expected_minor", "counted_minor", "difference_minor"),
    "losses": ("account", "reason", "amount_minor", "wristband"),
}
"""The facts in the report's lists. Its sentences may change with the version and the time zone."""
_COMPARED_VALUES: Final = ("night", "is_complete", "earlier_nights", "currency", "exponent", "money")
_CASE_KEYS: Final = ("id", "at_risk_minor", "lost_minor", "resolution")


class NotArchived(LocalError):
    """The night or the device does not qualify. No file was written."""


class NightIncomplete(NotArchived):
    def __init__(self, report: NightReport) -> None:
        super().__init__(
            f"night {report.night} is not complete, so nothing was written. To archive the night as it is, add "
            "--incomplete"
        )
        self.report = report


@dataclass(frozen=True, slots=True)
class CheckedArchive:
    signer: DeviceCertificate
    report: NightReport
    """Computed from the archived entries."""
    logs: int
    entries: int
    withheld: int
    untrusted: tuple[str, ...]
    """The devices with a log that is untrusted after a fork or a bad signature."""


@dataclass(frozen=True, slots=True)
class OpenArchive:
    """A verified archive as the source of reports."""

    holdings: Holdings
    manifest: Manifest
    checked: CheckedArchive


def _require_archivable(holdings: Holdings, report: NightReport, *, allow_incomplete: bool) -> None:
    """Raise :class:`NotArchived` unless the holder may archive this night."""
    if problem := _signer_problem(holdings):
        raise NotArchived(f"{problem}. Nothing was written: close the night on another device")
    if not (report.is_complete or allow_incomplete):
        raise NightIncomplete(report)


def _signer_problem(holdings: Holdings) -> str | None:
    signer = holdings.certificate
    if not signer.roles & SIGNING_ROLES:
        return f"{signer.name!r} may not sign an archive: it is not a gateway, manager or settlement service"
    if signer.serial in holdings.views.trust.revocations:
        return f"{signer.name!r} may not sign an archive: it has been revoked"
    return None


def missing_lines(report: NightReport) -> Iterator[str]:
    """Yield a sentence for each thing that the night is waiting for."""
    blocking = [problem for problem in report.problems if problem.severity is Severity.BLOCKING]
    yield from (problem.text for problem in blocking)
    explained = {problem.subject for problem in blocking}
    for device in report.devices:
        if device.presence.is_unknown:
            yield f"The state of {device.name} is unknown at this metered site."
        elif not device.is_complete and device.name not in explained:
            yield f"{device.name} has not closed."


@show_step("Writing the archive")
def write_archive(
    path: Path,
    identity: Identity,
    holdings: StoredHoldings,
    report: NightReport,
    format_report: Callable[[NightReport], Iterable[str]],
    *,
    allow_incomplete: bool,
    live: LiveStatus | None = None,
) -> CheckedArchive:
    """Create the archive of the night that `report` describes, durably and atomically, with all stored entries."""
    _require_archivable(holdings, report, allow_incomplete=allow_incomplete)
    require_absent(path)
    if (config := holdings.views.venue.document()) is None:
        raise NotArchived("this device has no venue configuration, so nothing was written: sync it first")
    with create_signed_zip(path, identity.certificate, identity.signer.sign) as archive:
        try:
            withheld = []
            for log_id in track(sorted(holdings.geneses), "Archiving entries"):
                withheld += write_log(archive, holdings, log_id)
            peers = linked_peers(live)
            manifest = Manifest(report.night, report.unix_ms, config, tuple(withheld), peers, ArchiveFormat.latest())
            archive.writestr(MANIFEST, encode_manifest(manifest, identity.root))
            verified = set(filter(holdings.is_verified, holdings.geneses))
            with _replay(archive, identity.root, identity.certificate, verified) as (archived, checked):
                _require_archivable(archived, checked.report, allow_incomplete=allow_incomplete)
                if any(archived.held_seq(log_id) < holdings.held_seq(log_id) for log_id in holdings.geneses):
                    raise BadArchive("a log could not be read to its end")
        except PeerError as error:
            raise StorageError(
                f"the entries in {identity.directory} cannot be archived: {error}. Nothing was written. Try again; if "
                "that fails too, close the night on another device"
            ) from error
        archive.writestr(REPORT, json.dumps(report_fields(checked.report), ensure_ascii=False, indent=1) + "\n")
        archive.writestr(REPORT_TEXT, _join(format_report(checked.report)))
        if not checked.report.is_complete:
            archive.writestr(MISSING, _join(missing_lines(checked.report)))
    return checked


def verify_archive(path: Path, root: VenueRoot) -> CheckedArchive:
    """Check an archive against the venue's root certificate, or raise :class:`BadArchive` or `NewerFormat`."""
    with open_archive(path, root) as archive:
        return archive.checked


@contextmanager
def open_archive(path: Path, root: VenueRoot) -> Iterator[OpenArchive]:
    """Like :func:`verify_archive`, but keep the entries readable until the block ends."""
    with _naming_the_file(path), open_signed_zip(path, root) as (archive, signer):
        manifest = decode_manifest(_read_json(archive, MANIFEST))
        stated = _read_json(archive, REPORT)
        with _replay(archive, root, signer) as (holdings, checked):
            if problem := _signer_problem(holdings):
                raise BadArchive(problem)
            _compare_reports(stated, json.loads(json.dumps(report_fields(checked.report))))
            _check_names(archive, is_complete=checked.report.is_complete)
            yield OpenArchive(holdings, manifest, checked)


def read_stated_root(path: Path) -> VenueRoot:
    """Return the root certificate in an archive's manifest. It can reveal damage, but proves nothing about a forger."""
    with _naming_the_file(path), open_unauthenticated_zip(path) as archive:
        stated = _read_json(archive, MANIFEST).get("root")
        if stated is None:
            raise LocalError(
                f"{path} was written by an earlier version, and does not include the venue's certificate: add --root "
                "with the file from 'tapmesh venue root'"
            )
        try:
            return parse_venue_root(bytes.fromhex(stated))
        except (PeerError, TypeError, ValueError) as error:
            raise BadArchive("its manifest has no valid 'root'") from error


def read_stated_figures(path: Path) -> NightFigures | None:
    """Return the figures that an archive states for its night, unverified. None if they cannot be read."""
    try:
        with open_unauthenticated_zip(path) as archive:
            report = _read_json(archive, REPORT)
        night = report["nights"][report["night"] - 1]
        return NightFigures(night["night"], night["is_corrections"], night["sales_minor"], night["top_ups_minor"])
    except TapmeshError, LookupError, TypeError:
        return None


@contextmanager
def _naming_the_file(path: Path) -> Iterator[None]:
    try:
        yield
    except BadArchive as error:
        raise BadArchive(f"{path} is not a valid archive: {error}") from error


@contextmanager
def _replay(
    archive: ZipFile, root: VenueRoot, signer: DeviceCertificate, verified_logs: Container[bytes] = ()
) -> Iterator[tuple[ArchiveHoldings, CheckedArchive]]:
    """Verify the logs and compute the report. The views of a large event overflow into a temporary checkpoint."""
    manifest, tables, total = decode_manifest(_read_json(archive, MANIFEST)), Tables(), len(archived_log_ids(archive))
    with tempfile.TemporaryDirectory() as scratch, closing(CheckpointFile(Path(scratch, CHECKPOINT_FILE))) as overflow:
        holdings = ArchiveHoldings(archive, root, signer, manifest, tables)
        saved_entries = 0

        def after_log() -> None:
            nonlocal saved_entries
            if holdings.entries - saved_entries >= _ENTRIES_IN_MEMORY_MAX:
                overflow.save_now(tables)
                saved_entries = holdings.entries

        holdings.load(after_log, verified_logs)
        try:
            report = night_report(
                holdings, manifest.unix_ms, manifest.live_status(signer), manifest.night, closing=True
            )
        except NoSuchNight as error:
            raise BadArchive(f"it has no entries for night {manifest.night}") from error
        # Stops depend on lists that an archive withholds, and updates on the release that reads it.
        problems = tuple(problem for problem in report.problems if problem.code != NEEDS_UPDATE)
        report = replace(report, stops=(), problems=problems)
        untrusted = tuple(sorted({holdings.geneses[log_id].certificate.name for log_id in holdings.untrusted_from}))
        yield holdings, CheckedArchive(signer, report, total, holdings.entries, len(manifest.withheld), untrusted)


def _read_json(archive: ZipFile, name: str) -> dict[str, Any]:
    if name not in archive.namelist():
        raise BadArchive(f"it has no {name}")
    with archive.open(name) as member:
        data = member.read(JSON_BYTES_MAX + 1)
    if len(data) > JSON_BYTES_MAX:
        raise BadArchive(f"its {name} is larger than {JSON_BYTES_MAX >> 20} MiB")
    try:
        document = json.loads(data)
    except ValueError, RecursionError:
        document = None
    if not isinstance(document, dict):
        raise BadArchive(f"its {name} is not a JSON object")
    return document


def _compare_reports(stated: dict[str, Any], computed: dict[str, Any]) -> None:
    different = [key for key in _COMPARED_VALUES if stated.get(key) != computed[key]]
    different += [
        key for key, facts in _COMPARED_KEYS.items() if _select(stated.get(key), facts) != _select(computed[key], facts)
    ]
    different += _compare_cases(stated, computed)
    if stated.get("adjusted", report_fields(AdjustedTotals())) != computed["adjusted"]:
        different.append("adjusted")
    if different:
        raise BadArchive(
            f"its report differs from its entries in: {', '.join(different)}. Recomputed result: {computed['verdict']}"
        )


def _compare_cases(stated: dict[str, Any], computed: dict[str, Any]) -> Iterator[str]:
    """Yield the keys that differ. A report without `totals` assessed cases by other rules, so they need only exist."""
    if "totals" not in stated:
        stated_ids = _select(stated.get("cases"), ["id"])
        if stated_ids is None or not set(stated_ids) <= set(_select(computed["cases"], ["id"]) or ()):
            yield "cases"
        return
    later_keys = {"other_unposted_minor": 0, "untrusted_top_ups_minor": 0}
    if not isinstance(stated["totals"], dict) or later_keys | stated["totals"] != computed["totals"]:
        yield "totals"
    if _select(stated.get("cases"), _CASE_KEYS) != _select(computed["cases"], _CASE_KEYS):
        yield "cases"


def _select(rows: object, keys: Iterable[str]) -> list[str] | None:
    """Return the given keys of each row, in an order that does not depend on the order of the rows."""
    if not isinstance(rows, list) or not all(isinstance(row, dict) for row in rows):
        return None
    return sorted(json.dumps([row.get(key) for key in keys], sort_keys=True) for row in rows)


def _check_names(archive: ZipFile, *, is_complete: bool) -> None:
    expected = {MANIFEST, REPORT, REPORT_TEXT, *map(log_member, archived_log_ids(archive))}
    if difference := set(archive.namelist()) ^ (expected if is_complete else expected | {MISSING}):
        name = min(difference)
        raise BadArchive(f"it {'should not contain' if name in archive.namelist() else 'has no'} {name[:80]!r}")


def _join(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
