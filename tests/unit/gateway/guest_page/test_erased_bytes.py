"""An erased claim cannot be read from the page's file."""

from contextlib import closing
from random import Random

import pytest

from gateway.guest_page.claim_store import CLAIMS_FILE, ClaimStore, StoredClaim


@pytest.mark.full
def test_erasing_leaves_nothing_where_sqlite_has_moved_rows_between_pages(tmp_path):
    rng = Random(6)
    sealed = {rng.randbytes(16): rng.randbytes(rng.randint(100, 200)) for _ in range(2000)}
    with closing(ClaimStore(tmp_path, bytes(32))) as store:
        for claim_id, data in sealed.items():
            store.add(StoredClaim(claim_id, rng.randbytes(8), 1, claim_id, False, False, b"", claim_id, ""), data, ())
        order = rng.sample(list(sealed), 1600)
        for start in range(0, len(order), 400):
            assert store.erase(erased := order[start : start + 400]) == 400
            contents = (tmp_path / CLAIMS_FILE).read_bytes()
            assert not any(sealed[claim_id] in contents for claim_id in erased)
        assert len(store.sealed_after(0, 1000)) == 400
