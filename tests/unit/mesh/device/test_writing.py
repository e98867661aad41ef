"""Writing batches to a store."""

import pytest

from mesh.core.kinds import Role
from mesh.device.writing import deferred_write, heights
from mesh.replication.events import Accepted
from mesh.testing.virtual.store import BatchPool, MemoryStore
from tests.support.factory import Venue
from tests.support.replication.batches import filled, genesis_of, opened, part

LOG = filled(Venue().device("bar A", Role.READER), 6)


@pytest.mark.parametrize("verified", [True, False])
def test_single_entry_is_queued_for_verification_too(*, verified):
    """The entry may come from a longer batch of which only the tip was verified."""
    store = MemoryStore(BatchPool())
    for batch in (part(LOG, 0, 0), part(LOG, 1, 5)):
        accepted = Accepted(batch, 0, genesis_of(LOG), False, True, None, signatures_verified=verified)
        store.transact(deferred_write(accepted, batch))
    assert store.ids_of(LOG.log_id) == frozenset(LOG.ids)
    assert store.unverified_entries() == (0 if verified else 6)


def test_detached_segment_has_no_height():
    whole, detached = opened(LOG), opened(LOG)
    whole.add_branch(part(LOG, 0, 3), None, attached=True)
    detached.add_branch(part(LOG, 2, 3), None, attached=False)
    assert heights(whole, [LOG.log_id]) == {LOG.log_id: 3}
    assert heights(detached, [LOG.log_id]) == {}
