"""Writing batches to a store."""

from __future__ import annotations

import pytest

from mesh.core.kinds import Role
from mesh.device.writing import deferred_write, heights
from mesh.replication.events import Accepted
from mesh.testing.virtual.store import BatchPool, MemoryStore
from tests.factory import Venue
from tests.pieces import filled, genesis_of, opened, part

LOG = filled(Venue().device("bar A", Role.READER), 6)


@pytest.mark.parametrize("verified", [True, False])
def test_one_entry_is_checked_later_like_many_unless_its_signature_was_verified(*, verified: bool) -> None:
    """It may be the front of a longer run, of which only the last signature was looked at."""
    store = MemoryStore(BatchPool())
    for run in (part(LOG, 0, 0), part(LOG, 1, 5)):
        accepted = Accepted(run, 0, genesis_of(LOG), False, True, None, signatures_verified=verified)
        store.transact(deferred_write(accepted, run))
    assert store.ids_of(LOG.log_id) == frozenset(LOG.ids)
    assert store.unverified_entries() == (0 if verified else 6)


def test_only_what_is_held_from_its_beginning_has_a_height() -> None:
    whole, island = opened(LOG), opened(LOG)
    whole.add_branch(part(LOG, 0, 3), None, attached=True)
    island.add_branch(part(LOG, 2, 3), None, attached=False)
    assert heights(whole, [LOG.log_id]) == {LOG.log_id: 3}
    assert heights(island, [LOG.log_id]) == {}
