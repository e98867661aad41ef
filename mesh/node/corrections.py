"""What a forwarder tells its receiver about a forked or revoked log, whichever of its entries it has sent itself.

Other forwarders, and this one before it was restored from a backup, may have sent or retracted different entries.
"""

from typing import NamedTuple

from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE


class Correction(NamedTuple):
    from_seq: int
    """The first entry to retract."""
    resend_under: int = 0
    """If not 0, the number of a revocation whose kept entries are sent again, because some may have been retracted."""


def is_undecided(host: IndexHost, log_id: bytes) -> bool:
    """Return True if a log is untrusted here only because entries that a revocation keeps have yet to arrive."""
    trust = host.index.trust
    if (serial := trust.author(log_id)) is None or serial not in trust.revocations:
        return False
    log = trust.log_trust(log_id)
    return log.counted_to is None and (all(log.cuts) or not trust.revocations.is_resolved(serial))


def find_corrections(host: IndexHost) -> dict[bytes, Correction]:
    trust, corrections = host.index.trust, {}
    unresolved = {serial for serial in trust.revocations.serials() if not trust.revocations.is_resolved(serial)}
    for log_id in host.index.log_ids:
        genesis = host.node.frontier.logs[log_id].genesis
        serial, fork_seq = genesis.certificate.serial, trust.contested_from(log_id)
        if genesis.lane is not APPLICATION_LANE or serial in unresolved:
            continue
        if serial in trust.revocations:
            from_seq = min(cut.seq if cut else 0 for cut in trust.revocations.cuts(serial, log_id)) + 1
            if fork_seq is not None:
                from_seq = min(from_seq, max(1, fork_seq))
            resends = fork_seq is not None or serial in host.node.revocations.corrected
            corrections[log_id] = Correction(from_seq, trust.revocations.number(serial) if resends else 0)
        elif fork_seq is not None:
            corrections[log_id] = Correction(max(1, fork_seq))
    return corrections
