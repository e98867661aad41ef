"""Fold only what decides whether nights are complete: the small control logs, and each money log up to its first sale.

The resulting views suit :func:`mesh.payments.views.night.provisional.find_finality`. They have no amounts.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Final

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.fork import check_fork_proof
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.log_flags import LogFlag, has_flag, is_acknowledgement_log, is_standings_log
from mesh.core.revocation import parse_revocation
from mesh.errors import PeerError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.views.device_views import REPLAYED_KINDS, DeviceViews

type BatchReader = Callable[[bytes, int, int], Iterator[EntryBatch]]
"""Like :meth:`mesh.payments.views.night.holdings.Holdings.batches`."""

OPENING_ENTRIES: Final = 8
"""The first sale of a money log is nearly always among this many entries."""
_FOLDED_KINDS: Final = REPLAYED_KINDS | {Kind.CARRIED, Kind.WRISTBAND_BLOCK}
_DISTRUST_KINDS: Final = frozenset({Kind.REVOCATION, Kind.FORK_PROOF})


def is_bulk_log(genesis: Genesis) -> bool:
    """Return True for a log of acknowledgements or standing updates."""
    return is_early_gateway_log(genesis) or is_acknowledgement_log(genesis) or is_standings_log(genesis)


def is_early_gateway_log(genesis: Genesis) -> bool:
    """Return True for the control log of an early release's gateway, which kept its acknowledgements there."""
    is_early = not has_flag(genesis, LogFlag.READS_ACK_BATCHES)
    return is_early and genesis.certificate.roles == {Role.GATEWAY} and genesis.lane is Lane.CONTROL


def fold_closes(
    views: DeviceViews, geneses: Mapping[bytes, Genesis], batches: BatchReader, held_seq: Callable[[bytes], int]
) -> None:
    """Fold into views that are empty, except for any revocations that the caller knows."""
    for log_id, genesis in geneses.items():
        views.open_log(log_id, genesis)
    for log_id, genesis in geneses.items():
        if genesis.lane is Lane.MONEY and genesis.certificate.roles & SELLING:
            _fold_first_sale(views, log_id, batches)
            views.closes.extend(log_id, held_seq(log_id))
        elif genesis.lane is Lane.CONTROL and not is_bulk_log(genesis):
            for batch in batches(log_id, 1, ENTRY_SEQ_MAX):
                _fold_control(views, geneses, batch)
    for log_id, genesis in geneses.items():
        if genesis.certificate.serial in views.trust.revocations:  # Its cutoff is matched against the entries' ids.
            for batch in batches(log_id, 0, ENTRY_SEQ_MAX):
                views.trust.fold(batch)


def _fold_first_sale(views: DeviceViews, log_id: bytes, batches: BatchReader) -> None:
    for first_seq, last_seq in ((1, OPENING_ENTRIES), (OPENING_ENTRIES + 1, ENTRY_SEQ_MAX)):
        for batch in batches(log_id, first_seq, last_seq):
            views.closes.fold_money(batch)
            if views.closes.has_sales(log_id):
                return


def _fold_control(views: DeviceViews, geneses: Mapping[bytes, Genesis], batch: EntryBatch) -> None:
    views.closes.fold_postings(batch)
    for index, (_, _, _, _, _, kind, _) in enumerate(batch.fields):
        if kind in _FOLDED_KINDS:
            views.fold_control(batch.front(index + 1).tail(index), geneses[batch.log_id])
    fold_distrust(views, batch)


def fold_distrust(views: DeviceViews, batch: EntryBatch) -> None:
    """Apply the revocations in a batch of a control log, and its fork proofs of opened logs."""
    for kind, body in (fields[5:] for fields in batch.fields if fields[5] in _DISTRUST_KINDS):
        with suppress(PeerError):  # Devices relay an entry with an invalid body, and ignore it.
            if kind == Kind.REVOCATION:
                views.trust.revoke(parse_revocation(body, views.root))
            elif views.trust.author((proof := check_fork_proof(body, views.root)).log_id) is not None:
                views.trust.contest(proof.log_id, proof.seq)
