"""Chooses a revocation's cutoff, and fits any number of logs into one statement (docs/spec/revocation.md)."""

from collections.abc import Iterable, Mapping

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Genesis
from mesh.core.entry import Position, entry_id
from mesh.core.revocation import chain_cutoff, required_positions
from mesh.errors import LocalError
from mesh.limits import REVOCATION_CUT_LOGS_MAX
from mesh.node.events import Entry
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE


async def trusted_cutoff(host: IndexHost, member: DeviceCertificate) -> dict[bytes, Position]:
    """Return the cutoff that keeps what the node trusts now."""
    log_ids = sorted(host.node.quotas.usage(member, APPLICATION_LANE).logs)
    return {log_id: head for log_id in log_ids if (head := await _trusted_head(host, log_id))}


async def _trusted_head(host: IndexHost, log_id: bytes) -> Position | None:
    """Return a log's last trusted entry that is stored without a gap, unless that is only its genesis."""
    head = max(host.node.frontier.logs[log_id].heads(), default=None)
    if head is None or head.seq == 0:
        return None
    if host.index.trust.counts(log_id, head.seq, head.id):
        return head
    seq = min(head.seq, host.index.trust.log_trust(log_id).counted_to or 0)
    identifiers = map(entry_id, await host.read_entry(log_id, seq) if seq else ())
    trusted = (entry_id for entry_id in identifiers if host.index.trust.counts(log_id, seq, entry_id))
    return next((Position(seq, entry_id) for entry_id in trusted), None)


def chosen_cutoff(entries: Iterable[object], author: str) -> dict[bytes, Position]:
    """Return the cutoff that keeps the author's `entries`."""
    last: dict[bytes, Position] = {}
    for entry in entries:
        if not isinstance(entry, Entry):
            raise TypeError(f"keep must contain only Entry objects, not {type(entry).__name__}")
        if entry.author == author:
            position = Position(entry.seq, entry.id)
            last[entry.log_id] = max(position, last.get(entry.log_id, position))
    return last


def find_excluded(host: IndexHost, member: DeviceCertificate) -> dict[bytes, range]:
    """Return the seqs of a revoked member's stored entries that follow the cutoff, up to any fork or gap, by log."""
    if not host.node.revocations.is_resolved(member.serial):
        return {}
    excluded = {}
    for log_id in host.node.quotas.usage(member, APPLICATION_LANE).logs:
        trust = host.index.trust.log_trust(log_id)
        if trust.counted_to is None and all(trust.cuts):
            continue  # The kept entries have yet to arrive, and may be on another branch.
        end = host.node.frontier.logs[log_id].highest_seq + 1
        if trust.contested_from is not None:
            end = min(end, trust.contested_from)
        if seqs := range((trust.counted_to or 0) + 1, end):
            excluded[log_id] = seqs
    return excluded


async def raised_cutoff(host: IndexHost, serial: int, excluded: Mapping[bytes, range]) -> dict[bytes, Position]:
    """Return the cutoff that keeps `excluded` and all that is kept already, whether or not it is stored here."""
    revocations = host.node.revocations
    listed = (log_id for statement in revocations.holding(serial) for log_id in statement.cut)
    cutoff = {}
    for log_id in {*listed, *host.index.trust.logs_of(serial)}:
        if log_id in excluded:
            seq = excluded[log_id][-1]
            last, *_ = await host.read_entry(log_id, seq)
            cutoff[log_id] = Position(seq, entry_id(last))
        elif kept := list(filter(None, revocations.cuts(serial, log_id))):
            cutoff[log_id] = max(kept)
    return cutoff


def compress_cutoff(cutoff: Mapping[bytes, Position], geneses: Mapping[bytes, Genesis]) -> dict[bytes, Position]:
    """Return the positions of a chained statement that keeps exactly `cutoff`, or raise `LocalError`."""
    if missing := cutoff.keys() - geneses.keys():
        raise LocalError(f"this node lacks {len(missing):,} of the logs to keep; nothing was revoked. Sync it first")
    if (positions := chain_cutoff(cutoff, geneses)) is None:
        required = len(required_positions(cutoff, geneses))
        raise LocalError(
            f"the entries to keep have too many gaps: they need {required:,} positions, and a revocation holds "
            f"{REVOCATION_CUT_LOGS_MAX}; nothing was revoked. Pass whole, consecutive runs as keep"
        )
    return positions
