"""The local checks of `tapmesh doctor`: identity, settings, stores, venue, clock, disk and libraries."""

import os
import platform
import re
import secrets
import shutil
import ssl
import stat
import statistics
import sys
import time
from contextlib import closing
from importlib.metadata import PackageNotFoundError, requires, version
from pathlib import Path
from typing import Final

import apsw

from mesh.core.kinds import SELLING
from mesh.core.text import format_count, printable
from mesh.errors import LocalError, StorageError, TapmeshError
from mesh.payments.doctor.checks import (
    Diagnosis,
    ExaminedDevice,
    Severity,
    StoreSummary,
    from_error,
    is_ready,
    program_status,
)
from mesh.payments.formatting.labels import roles, roles_text
from mesh.payments.running.alerts import REVOKED_CODE, revocation_alerts
from mesh.payments.running.sealed_keys import MISSING_KEY_ALERT
from mesh.payments.running.timekeeper import SET_BY_HAND
from mesh.payments.service.program import UnknownZone, choose_zone, clock_warning
from mesh.payments.service.settings import SETTINGS_FILE
from mesh.payments.service.status_socket import NoStatusResponse, NotRunning, connect_status
from mesh.payments.service.status_text import format_duration, format_size
from mesh.payments.storage.stores import check_store, find_lost_entries
from mesh.shell.identity.enrolment import REQUEST_FILE
from mesh.shell.identity.keys import CERTIFICATE_FILE, Identity
from mesh.shell.storage.damage import explain_own_damage, explain_replica_damage, require_not_lost
from mesh.shell.storage.ownership import require_own_store
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from mesh.shell.system.files import open_descriptor, sync_file
from mesh.shell.system.output import Json
from mesh.shell.system.process import user_id
from mesh.version import VERSION

FREE_BYTES_MIN: Final = 256 * 1024 * 1024
"""Space for one night of a whole venue (about 104 MB), the write-ahead logs and a margin."""
FREE_BYTES_GOOD: Final = 1024 * 1024 * 1024
FSYNC_MS_GOOD: Final = 15.0
"""A tap needs two fsyncs within its processing budget of 40 ms."""
FSYNC_MS_MAX: Final = 75.0
"""With a slower disk the median tap cannot stay under 200 ms."""
BEHIND_S_MAX: Final = 120.0
_STATUS_TIMEOUT_S: Final = 10.0
_NAMES_SHOWN: Final = 8
_FSYNC_TRIES: Final = 32
_FSYNC_BYTES: Final = 4096
_DISTRIBUTION: Final = re.compile(r"[A-Za-z0-9._-]+")


def check_identity(device: ExaminedDevice) -> list[Diagnosis]:
    """Check that keys and certificates exist, match, have safe permissions and are not revoked."""
    identity = device.identity
    directory = device.directory
    if isinstance(identity, Identity):
        certificate = identity.certificate
        mode = stat.S_IMODE(directory.stat().st_mode)
        facts = {"name": certificate.name, "roles": roles(certificate), "serial": str(certificate.serial)}
        text = (
            f"{certificate.name} ({roles_text(certificate)}), fingerprint {certificate.fingerprint}, "
            f"venue {identity.root.fingerprint}"
        )
        checks = [Diagnosis("identity", Severity.GOOD, text, facts={**facts, "venue": identity.root.venue_id.hex()})]
        if isinstance(device.stored, StoreSummary) and certificate.serial in device.stored.revocations:
            (alert,) = revocation_alerts(certificate, device.stored.revocations, directory)
            checks.append(Diagnosis("trust", Severity.BAD, alert.text, alert.todo))
        elif isinstance(device.stored, StoreSummary) and device.stored.is_retired:
            message = f"{certificate.name} was retired by the office, and must not be used again"
            todo = "keep this directory, and enrol the device in a new one"
            checks.append(Diagnosis("trust", Severity.BAD, message, todo))
        if mode & 0o022 and user_id() is not None:
            todo = f"chmod 700 {directory}"
            message = f"{directory} is writable by other users (mode {mode:04o})"
            checks.append(Diagnosis("permissions", Severity.BAD, message, todo))
        return checks
    if (directory / REQUEST_FILE).exists() and not (directory / CERTIFICATE_FILE).exists():
        text = "this device is not enrolled: it has keys but no certificate yet"
        todo = f"run 'tapmesh join CODE --dir {directory}', or have the office sign {directory / REQUEST_FILE}"
        return [Diagnosis("identity", Severity.BAD, text, todo)]
    if not directory.exists():
        return [
            Diagnosis("identity", Severity.BAD, f"{directory} does not exist", f"tapmesh join CODE --dir {directory}")
        ]
    return [from_error("identity", identity)]


def check_settings(device: ExaminedDevice) -> list[Diagnosis]:
    """Check that the settings are valid and determine a zone of the venue."""
    settings = device.settings
    if isinstance(settings, LocalError):
        return [from_error("settings", settings)]
    zone = settings.text("zone")
    document = device.config
    zones = () if document is None else document.zones
    facts: dict[str, Json] = {"zone": zone, "zones": list(zones)}
    if not isinstance(device.identity, Identity) or not device.is_in_mesh:
        return [Diagnosis("settings", Severity.GOOD, format_count(len(settings.values), "setting"), facts=facts)]
    todo = f'set zone = "NAME" in {device.directory / SETTINGS_FILE}'
    if not (device.directory / SETTINGS_FILE).exists():
        todo = f"on a board, run 'sudo tapmesh board setup --zone NAME'; elsewhere, {todo}"
    todo += f"; available zones: {', '.join(zones)}" if zones else ""
    try:
        chosen = choose_zone(zone, document, device.identity.certificate)
    except UnknownZone as error:
        if zone is None and (current := program_status(device).get("zone")):
            text = f"zone {current}, which only the running program's options or environment give"
            return [Diagnosis("settings", Severity.REMARK, text, todo, facts)]
        text = "no zone is configured for this device" if zone is None else str(error)
        return [Diagnosis("settings", Severity.BAD, text, todo, facts)]
    if zones and chosen not in zones:
        return [Diagnosis("settings", Severity.BAD, f"zone {chosen!r} is not in the venue configuration", todo, facts)]
    return [Diagnosis("settings", Severity.GOOD, f"zone {chosen}", facts=facts)]


def check_stores(device: ExaminedDevice) -> list[Diagnosis]:
    """Check the pages and hash chains of both stores, and report any error in reading their contents."""
    checks = []
    for name, explain_damage in ((OWN_FILE, explain_own_damage), (REPLICA_FILE, explain_replica_damage)):
        path = device.directory / name
        try:
            if name == OWN_FILE:
                require_not_lost(path)
            if not os.path.lexists(path):
                continue
            with explain_damage(path), closing(BatchStore(path, Durability.PROCESS, read_only=True)) as store:
                check_store(path)
                if name == OWN_FILE and not isinstance(device.identity, TapmeshError):
                    require_own_store(store, device.identity.certificate, device.identity.root)
                entries, size = store.size()
        except StorageError as error:
            checks.append(from_error(name, error))
        else:
            if name == OWN_FILE and (lost := find_lost_entries(device.directory)):
                todo = "keep a copy of the files, then start it near the other devices: they return what had synced"
                checks.append(Diagnosis(name, Severity.BAD, lost[0], todo))
                continue
            text = f"{entries:,} log entries, {format_size(size)}, intact"
            checks.append(Diagnosis(name, Severity.GOOD, text, facts={"file": name, "entries": entries, "bytes": size}))
    if isinstance(device.identity, Identity) and isinstance(device.stored, TapmeshError) and is_ready(checks):
        checks.append(from_error("stores", device.stored))
    return checks


def check_venue(device: ExaminedDevice) -> list[Diagnosis]:
    """Check that the venue configuration and other devices' certificates have arrived."""
    stored = device.stored
    if isinstance(stored, TapmeshError) or isinstance(device.identity, TapmeshError):
        return []
    document = stored.config
    known = stored.devices.all()
    facts: dict[str, Json] = {"devices_known": len(known), "logs_of": sorted(stored.authors), "entries": stored.entries}
    if document is None:
        sells = device.has_role(*SELLING)
        text = f"no venue configuration: {stored.config_problem}" + (
            "; without it no tap is accepted offline" if sells else ""
        )
        todo = "sync with another device, or run 'tapmesh device load STARTER' with a file from 'tapmesh venue starter'"
        return [Diagnosis("venue", Severity.BAD if sells else Severity.REMARK, text, todo, facts)]
    cap = document.currency.format(document.per_tap_cap_minor)
    zones = ", ".join(document.zones)
    text = f"{document.name}: at most {cap} per tap, zones {zones}; {format_count(len(known), 'device')} known"
    if device.identity.certificate.serial not in {certificate.serial for certificate in known}:
        todo = (
            "sync with another device, or run 'tapmesh device load STARTER' with a new file from 'tapmesh venue "
            "starter'"
        )
        message = f"{text}. This configuration predates this device's enrolment"
        return [Diagnosis("venue", Severity.REMARK, message, todo, facts)]
    return [Diagnosis("venue", Severity.GOOD, text, facts=facts)]


def check_chip_keys(device: ExaminedDevice) -> list[Diagnosis]:
    """Report a missing wristband key. A running program reports that among its warnings."""
    if isinstance(device.stored, TapmeshError) or not device.stored.lacks_chip_keys or device.running is not None:
        return []
    return [Diagnosis(MISSING_KEY_ALERT.code, Severity.BAD, MISSING_KEY_ALERT.text, MISSING_KEY_ALERT.todo)]


def check_peers_seen(device: ExaminedDevice) -> list[Diagnosis]:
    """List the devices whose logs are stored here."""
    stored = device.stored
    if isinstance(stored, TapmeshError):
        return []
    names = sorted(stored.authors)
    listed = ", ".join(names[:_NAMES_SHOWN]) + (", …" if names[_NAMES_SHOWN:] else "")
    text = f"has data from {format_count(len(names), 'other device')}: {listed}" if names else "none yet"
    return [Diagnosis("peers seen", Severity.GOOD, text, facts={"names": names})]


def check_clock(device: ExaminedDevice) -> list[Diagnosis]:
    """Check the wall clock. Never BAD, because a device can sell with a wrong one."""
    shown = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(device.now_s))
    facts = {"unix_s": device.now_s}
    todo = f"{SET_BY_HAND}: receipts and time-based prices depend on it"
    warning = clock_warning(device.now_s)
    if warning is not None:
        return [Diagnosis("clock", Severity.REMARK, warning, todo, facts)]
    stored = device.stored
    newest = stored.newest if isinstance(stored, StoreSummary) else None
    behind_s = 0.0 if newest is None else newest.time_ms / 1000 - device.now_s
    if newest is not None and behind_s > BEHIND_S_MAX:
        text = f"{shown}; {newest.device!r} wrote an entry timestamped {format_duration(round(behind_s))} later"
        message = "one of the two clocks is wrong: " + todo
        return [Diagnosis("clock", Severity.REMARK, text, message, {**facts, "behind_s": round(behind_s)})]
    return [Diagnosis("clock", Severity.GOOD, shown, facts=facts)]


def check_disk(device: ExaminedDevice) -> list[Diagnosis]:
    """Measure free space and fsync latency."""
    if not device.directory.is_dir():
        return []
    free = shutil.disk_usage(device.directory).free
    checks = [_check_space(free)]
    try:
        times_ms = measure_fsync(device.directory)
    except OSError as error:
        message = f"cannot write to {device.directory}: {error.strerror}"
        return [*checks, Diagnosis("disk", Severity.BAD, message, "check the disk and its permissions", storage=True)]
    median, worst = statistics.median(times_ms), max(times_ms)
    facts = {"fsync_ms_median": round(median, 2), "fsync_ms_max": round(worst, 2), "tries": len(times_ms)}
    text = f"a write takes {median:.1f} ms (median of {len(times_ms)} fsyncs; slowest {worst:.1f} ms)"
    severity = Severity.GOOD if median <= FSYNC_MS_GOOD else Severity.REMARK if median <= FSYNC_MS_MAX else Severity.BAD
    todo = (
        None
        if severity is Severity.GOOD
        else "this slows every tap: use a faster SD card or disk, or stop other programs that write to it"
    )
    return [*checks, Diagnosis("disk", severity, text, todo, facts, storage=severity is Severity.BAD)]


def _check_space(free: int) -> Diagnosis:
    text = f"{free / 1e9:.1f} GB free"
    severity = Severity.GOOD if free >= FREE_BYTES_GOOD else Severity.REMARK if free >= FREE_BYTES_MIN else Severity.BAD
    todo = None if severity is Severity.GOOD else "free up disk space: one night of an event needs about 250 MB"
    return Diagnosis("space", severity, text, todo, {"free_bytes": free}, storage=severity is Severity.BAD)


def measure_fsync(directory: Path) -> list[float]:
    """Return fsync times in milliseconds for a temporary file that grows page by page, like a write-ahead log."""
    path = directory / f".doctor.{secrets.token_hex(8)}.partial"
    descriptor = open_descriptor(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    try:
        times_ms = []
        for _ in range(_FSYNC_TRIES):
            os.write(descriptor, secrets.token_bytes(_FSYNC_BYTES))
            began = time.perf_counter()
            sync_file(descriptor)
            times_ms.append((time.perf_counter() - began) * 1000)
        return times_ms
    finally:
        os.close(descriptor)
        path.unlink()


def check_versions(device: ExaminedDevice) -> list[Diagnosis]:
    """Report versions and check that all dependencies are installed."""
    found: dict[str, str] = {
        "python": platform.python_version(),
        "sqlite": apsw.sqlite_lib_version(),
        "openssl": ssl.OPENSSL_VERSION,
        "tapmesh": VERSION,
    }
    missing = []
    try:
        needed = requires("tapmesh") or []
    except PackageNotFoundError:
        needed = []
    for requirement in needed:
        match = _DISTRIBUTION.match(requirement)
        is_for_another_system = "sys_platform ==" in requirement and sys.platform not in requirement
        if match is None or "extra ==" in requirement or is_for_another_system:
            continue
        try:
            found[match[0]] = version(match[0])
        except PackageNotFoundError:
            missing.append(match[0])
    text = f"tapmesh {found['tapmesh']}, Python {found['python']}, SQLite {found['sqlite']}, {found['openssl']}"
    facts: dict[str, Json] = {"versions": found, "missing": missing}
    if missing:
        message = f"{text}; missing: {', '.join(missing)}"
        return [Diagnosis("versions", Severity.BAD, message, "reinstall tapmesh and its dependencies", facts)]
    return [Diagnosis("versions", Severity.GOOD, text, facts=facts)]


def check_running(device: ExaminedDevice) -> list[Diagnosis]:
    """Report the process that has the device open, and its warnings."""
    process = device.running
    text = "no, it is stopped" if process is None else f"yes, as process {process}"
    check = Diagnosis("running", Severity.GOOD, text, facts={"process": process})
    return [check] if process is None else [check, *_program_warnings(device.directory)]


def _program_warnings(directory: Path) -> list[Diagnosis]:
    try:
        with connect_status(directory, _STATUS_TIMEOUT_S) as program:
            warnings = program.request().get("warnings", ())
    except NotRunning:  # The program is still starting, or is a command without a status socket.
        return []
    except NoStatusResponse as error:
        return [Diagnosis("warnings", Severity.REMARK, str(error))]
    return [
        Diagnosis(
            warning["code"],
            Severity.BAD if warning["blocking"] else Severity.REMARK,
            printable(warning["text"]),
            warning["todo"],
        )
        for warning in warnings
        if warning["code"] != REVOKED_CODE  # The identity check reports it.
    ]
