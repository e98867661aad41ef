"""The office's own device."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import trio

from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENTRY_BODY_BYTES_MAX, ENTRY_BYTES_MAX
from mesh.office.session import NotLent, find_session
from mesh.payments.entries.manager_adjustment import ADJUSTMENT_KINDS
from mesh.payments.running.device import Device, open_device, require_edit_quota
from mesh.payments.service.night import open_holdings
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change
from mesh.payments.views.night.holdings import Holdings
from mesh.progress import show_step, track
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.storage.own_logs import LogWriter
from mesh.shell.system.garbage_collector import collect_closed_devices


@asynccontextmanager
async def open_manager(venue: Path) -> AsyncIterator[Device]:
    """Open the manager device in a venue directory. The office reads and publishes everything through it."""
    async with open_device(venue / MANAGER_DIRECTORY) as manager:
        if (session := find_session(venue)) is not None:
            await session.continue_logs(manager)
        yield manager


def as_manager[Result](venue: Path, action: Callable[[Device], Awaitable[Result]]) -> Result:
    """Run an action that takes the open manager, as those that the simulators share do. Blocks."""

    async def run() -> Result:
        async with open_manager(venue) as manager:
            return await action(manager)

    if (session := find_session(venue)) is not None:
        with suppress(NotLent):
            return session.run(action)
    collect_closed_devices()
    return trio.run(run)


def manager_holdings(venue: Path) -> AbstractContextManager[Holdings]:
    """Read the manager's logs, with all money folded. Blocks."""
    collect_closed_devices()
    return open_holdings(venue / MANAGER_DIRECTORY)


async def append_entries(manager: Device, entries: Sequence[tuple[Kind, bytes]]) -> None:
    """Sign any number of control entries in order. A crash may leave only the first of them."""
    await append_groups(manager, [[entry] for entry in entries])


async def append_groups(manager: Device, groups: Sequence[Sequence[tuple[Kind, bytes]]]) -> None:
    """Like :func:`append_entries`, but a crash splits no group, such as the two sides of a charge."""
    if any(kind in {Kind.BANK_PAYOUT, Kind.SOLD_OUT, *ADJUSTMENT_KINDS} for group in groups for kind, _ in group):
        require_edit_quota(manager.usage(Lane.CONTROL))
    for batch in _batches(track(groups, "Signing entries")):
        await manager.with_pen(partial(LogWriter.append_all, drafts=batch))
    with show_step("Saving"):
        await manager.checkpoints.wait_until_saved()


def _batches(groups: Iterable[Sequence[tuple[Kind, bytes]]]) -> Iterator[list[EntryDraft]]:
    """Join small groups into commits that fit one batch, with room for the log's genesis."""
    batch, size_bytes = list[EntryDraft](), 0
    for group in groups:
        group_bytes = sum(len(body) + ENTRY_BYTES_MAX - ENTRY_BODY_BYTES_MAX for _, body in group)
        if len(batch) + len(group) >= BATCH_ENTRIES_MAX or size_bytes + group_bytes > BATCH_BYTES_MAX - ENTRY_BYTES_MAX:
            yield batch
            batch, size_bytes = [], 0
        batch += (EntryDraft(Lane.CONTROL, kind, body) for kind, body in group)
        size_bytes += group_bytes
    if batch:
        yield batch


async def append_edit(manager: Device, edit: ConfigEdit) -> None:
    """Record an edit of the venue configuration in an open manager's log."""
    log_id = await manager.open_lane(Lane.CONTROL)
    await manager.append(Lane.CONTROL, Kind.VENUE_CHANGE, make_change(manager.venue.changes(), log_id, edit))
