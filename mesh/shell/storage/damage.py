"""Detection and explanation of damaged or missing stores. Neither store is ever replaced automatically.

* own.db has this device's sales. A marker file created with it distinguishes a lost store from a first start.
* replica.db has other devices' entries, which peers can resend. It may still be the only replica of a lost device's
  sales, so it is quarantined on request (:mod:`mesh.payments.storage.quarantine`) and never deleted.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from mesh.advice import Advice
from mesh.errors import PeerError
from mesh.shell.storage.replay import LogReplay
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.alerts import Alert
from mesh.shell.system.files import write_new_file

MARKER_SUFFIX: Final = ".made"
DAMAGE_CODE: Final = "store_damaged"


class StoreMissing(StoreDamaged):
    """own.db existed before, but is now missing or empty."""


class DamageAlerts:
    """The first damage that a running node has found in each store. Any thread may record it."""

    def __init__(self) -> None:
        self._alerts: dict[Path, Alert] = {}
        self.unannounced: list[Alert] = []

    def record(self, path: Path, error: StoreDamaged) -> None:
        advice = Advice.OWN_STORE_DAMAGED if path.name == OWN_FILE else Advice.REPLICA_DAMAGED
        text = f"{error}. Damaged entries are not passed on"
        alert = Alert(DAMAGE_CODE, text, advice.text(directory=path.parent), blocking=True)
        if self._alerts.setdefault(path, alert) is alert:
            self.unannounced.append(alert)

    def current(self) -> list[Alert]:
        return list(self._alerts.values())


def require_not_lost(path: Path) -> None:
    """Raise :class:`StoreMissing` if own.db existed before."""
    marker = path.with_name(path.name + MARKER_SUFFIX)
    if marker.exists() and is_missing_or_empty(path):
        raise StoreMissing(
            f"{path} is missing or empty, although this device has run before. It contains every entry that "
            "has not reached another device yet: restore it together with its -wal file. If it is permanently lost, "
            f"delete {marker.name}: the device then starts with an empty store, and its replicated entries stay valid"
        )


def open_own_store(path: Path, *, vfs: str | None = None) -> BatchStore:
    """Open and check own.db, creating it only on the device's first start. Raises :class:`StoreDamaged`."""
    require_not_lost(path)
    marker = path.with_name(path.name + MARKER_SUFFIX)
    with explain_own_damage(path):
        store = BatchStore(path, Durability.POWER_CUT, vfs=vfs)
        try:
            store.check()
            if not marker.exists():
                write_new_file(marker, b"own.db was made. Delete this file only when own.db is lost for good.\n")
        except BaseException:
            store.close()
            raise
    return store


def is_missing_or_empty(path: Path) -> bool:
    return not path.exists() or path.stat().st_size == 0


@contextmanager
def explain_own_damage(path: Path) -> Iterator[None]:
    """Add the consequences and recovery advice to a `StoreDamaged` error about own.db."""
    try:
        yield
    except StoreDamaged as error:
        raise StoreDamaged(
            f"{error}. It contains this device's own entries, so it is never replaced automatically. Replicated "
            f"entries are safe on other devices. {Advice.OWN_STORE_DAMAGED.text(directory=path.parent)}"
        ) from error


@contextmanager
def explain_replica_damage(path: Path) -> Iterator[None]:
    """Add the consequences and recovery advice to a `StoreDamaged` error about replica.db."""
    try:
        yield
    except StoreDamaged as error:
        raise StoreDamaged(
            f"{error}. The file contains none of this device's own entries. "
            f"{Advice.REPLICA_DAMAGED.text(directory=path.parent)}"
        ) from error


@contextmanager
def explain_log_damage(replay: LogReplay, *, is_own: bool) -> Iterator[None]:
    path = replay.store.path
    with explain_own_damage(path) if is_own else explain_replica_damage(path):
        try:
            yield
        except PeerError as error:
            raise StoreDamaged(
                f"{path}: log {replay.log.log_id.hex()} is corrupt ({error}); the file was not modified"
            ) from error
