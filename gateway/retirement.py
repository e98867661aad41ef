"""The checks of `tapmesh board retire` for a gateway or a ledger: what it has not passed on yet."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from gateway.backends.dead_letters import read_dead_letters
from gateway.backends.local_ledger import local_ledger_files
from gateway.fiscal.outbox import NotSetUp, open_outbox_read_only
from gateway.fiscal.status import register_statuses
from mesh.core.certificate import VenueRoot
from mesh.core.text import format_count


def undelivered_records(directory: Path, root: VenueRoot) -> Iterator[tuple[str, str]]:
    """Yield a problem and its remedy for each kind of record that has not reached its recipient."""
    if rejected := [letter for path in local_ledger_files(directory) for letter in read_dead_letters(path)]:
        remedy = f"List them with 'sudo -u tapmesh tapmesh gateway dead-letters --dir {directory}'"
        yield f"Backends have rejected {format_count(len(rejected), 'record')}", remedy
    with suppress(NotSetUp), open_outbox_read_only(directory) as outbox:
        if waiting := sum(status.waiting for status in register_statuses(directory, root, outbox)):
            remedy = f"Keep this board online, and see 'sudo -u tapmesh tapmesh fiscal status --dir {directory}'"
            yield f"It has {format_count(waiting, 'sale')} to declare to the fiscal API", remedy
