"""Tell the operator about changes that a command has left unpublished.

Everything that devices must learn is an entry in a log of the office's manager. `--venue` starts a
:class:`ChangeTracker`, which counts those entries again when the command ends, also after an error. No command
therefore has to remember to report its changes.
"""

import shlex
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final

import click

from mesh.errors import TapmeshError
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from mesh.shell.system.lock import is_shared

NOT_PUBLISHED: Final = "Not published yet"
_TRACKER_KEY: Final = __name__


class ChangeTracker:
    def __init__(self, venue: Path) -> None:
        self._venue = venue
        self._entries, self._had_devices = _count_entries(venue), has_devices(venue)
        self._is_pending = False

    def has_changes(self) -> bool:
        """Return True if the command has made changes that were neither published nor reported."""
        if self._is_pending:
            return True
        return self._entries is not None and _count_entries(self._venue) not in (None, self._entries)

    def reset(self, *, is_pending: bool) -> None:
        self._entries, self._is_pending = _count_entries(self._venue), is_pending

    def advice(self, problem: str = "", subject: str = "change") -> str:
        publish, starter = (office_command(self._venue, "venue", name) for name in ("publish", "starter"))
        if not has_devices(self._venue):
            return f"{NOT_PUBLISHED}. No device is enrolled: each gets the {subject} when it joins."
        if not self._had_devices:
            return "Nothing to publish: no other device was enrolled before, and new ones have the configuration."
        if is_shared(self._venue / MANAGER_DIRECTORY):
            step = "'tapmesh office' is running, and publishes by itself to every device that it reaches."
        else:
            step = f"On the devices' network, run: {publish}" if problem else f"Run: {publish}"
        by_file = f"\nOr publish by file: {starter} --out update.starter" if problem else ""
        return f"{problem or NOT_PUBLISHED}. {step}{by_file}"


def track_changes(context: click.Context, venue: Path) -> None:
    """Report unpublished changes when the command of `context` ends."""
    tracker = context.meta[_TRACKER_KEY] = ChangeTracker(venue)

    def report() -> None:
        if tracker.has_changes():
            print_notice(tracker.advice(), context)

    context.find_root().call_on_close(report)  # The root prints an error first.


@contextmanager
def tracking_sync(has_reached: Callable[[], bool]) -> Iterator[None]:
    """Mark a sync. Entries that the sync itself appends are not the operator's changes."""
    if (tracker := _current_tracker()) is None:
        yield
        return
    had_changes = tracker.has_changes()
    try:
        yield
    finally:
        tracker.reset(is_pending=had_changes and not has_reached())


def report_unpublished(venue: Path, problem: str = "", *, subject: str = "change") -> None:
    """Say now that something is unpublished, and how to publish it. `problem` says why an attempt failed, if any."""
    tracker = _current_tracker() or ChangeTracker(venue)
    print_notice(tracker.advice(problem, subject))
    tracker.reset(is_pending=False)


def print_notice(text: str, context: click.Context | None = None) -> None:
    """Print to standard output, unless the command prints JSON there."""
    context = context or click.get_current_context(silent=True)
    click.echo(text, err=context is not None and bool(context.params.get("as_json") or context.params.get("in_json")))


def has_devices(venue: Path) -> bool:
    """Return False if it is certain that no device has been enrolled besides the office's own."""
    with suppress(TapmeshError, OSError):
        authority = open_authority(venue / AUTHORITY_DIRECTORY)
        return authority.is_restored or len(authority.issued()) > 1
    return True


def office_command(venue: Path, *words: str) -> str:
    """Return a command line for this event, quoted for a shell."""
    return shlex.join(["tapmesh", *words, "--venue", str(venue)])


def _current_tracker() -> ChangeTracker | None:
    context = click.get_current_context(silent=True)
    return None if context is None else context.meta.get(_TRACKER_KEY)


def _count_entries(venue: Path) -> int | None:
    """Return None if the store cannot be read, which the command itself reports."""
    path = venue / MANAGER_DIRECTORY / OWN_FILE
    with (
        suppress(TapmeshError, OSError),
        closing(BatchStore(path, Durability.PROCESS, read_only=True, passive=True)) as store,
    ):
        return store.count_after_geneses()
    return None
