"""Find the clones that open no case, because one of the two copies went on with a cancelled write.

A case needs two taps that consumed one record, and a cancelled write is no tap. But if a register saw such a write on a
chip, and a tap read the record before it, there were two chips. Either may be the guest's, so this only names a risk.
"""

from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, is_parent, record_hash
from mesh.payments.views.wristbands.account import index_by_record_read, walk_branch
from mesh.payments.views.wristbands.use_after_block import borne_by_owner_minor
from mesh.payments.views.wristbands.view import WristbandsView


def hidden_clones(cards: WristbandsView, cap_minor: int) -> dict[bytes, int]:
    """Return what a reimbursement could give each such wristband's guest."""
    return {card: min(cap_minor, _bought_minor(cards, card)) for card in cards.sightings.cards()}


def _bought_minor(cards: WristbandsView, card: bytes) -> int:
    """Return the purchases of the other copy, unless a case or the guest's complaint has brought them up already."""
    seen = (sealed[:RECORD_BYTES] for sealed in cards.seen_records(card))
    cancelled = [record for record in seen if cards.given_up_by(record_hash(record)[:HASH_PREFIX_BYTES])]
    if not cancelled or (account := cards.account(card)).is_cloned or account.disputed:
        return 0
    parents = {decode_record(record).parent for record in cancelled}
    children = index_by_record_read(account.history)
    reads = (tap for taps in index_by_record_read(account.counted).values() for tap in taps)
    forks = (tap for tap in reads if any(is_parent(parent, tap.consumed) for parent in parents))
    later = (tap for first in forks for tap in walk_branch(first, children))
    return borne_by_owner_minor(account, {tap.written for tap in later if tap.operation == Operation.SALE})
