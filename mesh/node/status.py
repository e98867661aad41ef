"""A snapshot of a node's members, peers, errors, gaps and quota."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import trio

from mesh.limits import QUOTA_WARN_SHARE
from mesh.node.cutoff import find_excluded
from mesh.node.gaps import Gap
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE
from mesh.replication.progress import PeerProgress
from mesh.shell.system.alerts import ALERTS_PER_SOURCE_MAX


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the mesh. `serial` is that of its certificate, as in a `Revocation`."""

    name: str
    serial: int
    retired: bool
    revoked: bool


@dataclass(frozen=True, slots=True)
class PeerStatus:
    """A member that is connected directly. A dead link is noticed after five seconds.

    Attributes:
        name: The name under which it was enrolled.
        in_sync: Its latest report, due every 1.5 seconds, matches what this node stores. Any write ends that until
            the next report. The logs of members that are revoked or over their quota are not compared.
        entries_to_send: An estimate of the entries that it lacks. Those in transit may count as sent.
        entries_to_receive: The entries that it has offered, and that have yet to arrive.
        bytes_to_receive: What remains of the logs that it has begun to send.
    """

    name: str
    in_sync: bool
    entries_to_send: int = 0
    entries_to_receive: int = 0
    bytes_to_receive: int = 0


@dataclass(frozen=True, slots=True)
class Status:
    """What a node knew when `Node.status` was called.

    Attributes:
        peers: Sorted by name.
        errors: The last error of each source that is in trouble, for people to read. It goes when the source works
            again. One about connections or received data also goes five minutes after it last occurred, a copied
            directory after ten, and an unproven report of a revocation after an hour. None survives a restart.
        unconfirmed: This member's entries that no unrevoked peer has confirmed, over a direct link, to be on its disk.
            Folders and phones confirm nothing. After a crash it may be too high until a peer connects. Forked logs
            are not counted.
        bytes_used: The size of this member's entries that are stored here, with their headers.
        bytes_allowed: The quota for that size. Appending fails from 99% of either quota on.
        runs_used: This member's logs that are stored here: one for each run that appended.
        runs_allowed: The quota for that number.
        revoked: This node has stored its member's revocation. A node that is cut off cannot know of one.
        gaps: Every log that is known to be incomplete here; `errors` summarises them. Nothing shows that a member's
            newest entries are missing, unless a revocation keeps them.
        retired: This node has stored its member's retirement.
        members: This member, its peers and the authors of the stored logs, sorted by name.
        untrusted: The number of stored entries that a revocation excludes, by author. Those after a fork or a gap
            are not counted, and a node stores only about 1 MiB per log. See `Authority.accept_entries`.
    """

    peers: tuple[PeerStatus, ...]
    errors: Mapping[str, str]
    unconfirmed: int
    bytes_used: int
    bytes_allowed: int
    runs_used: int
    runs_allowed: int
    revoked: bool
    gaps: tuple[Gap, ...] = ()
    retired: bool = False
    members: tuple[Member, ...] = ()
    untrusted: Mapping[str, int] = field(default_factory=dict)


def read_status(host: IndexHost) -> Status:
    host.calls.require_open()
    usage, gaps = host.usage(APPLICATION_LANE), host.gaps.find()
    links = sorted(host.node.status(trio.current_time()).peers, key=lambda link: link.peer.name)
    untrusted, warnings = _count_untrusted(host)
    return Status(
        peers=tuple(map(_describe_peer, links)),
        errors=_current_errors(host, gaps) | warnings,
        unconfirmed=host.confirmations.count_unconfirmed(),
        bytes_used=usage.size_bytes,
        bytes_allowed=usage.quota.size_bytes,
        runs_used=len(usage.used_logs),
        runs_allowed=usage.quota.logs,
        revoked=host.is_revoked,
        gaps=gaps,
        retired=host.certificate.serial in host.index.retired,
        members=_list_members(host),
        untrusted=untrusted,
    )


def _describe_peer(link: PeerProgress) -> PeerStatus:
    in_sync = link.in_step and not link.we_lack.entries
    to_send = 0 if in_sync else link.they_lack.entries
    return PeerStatus(link.peer.name, in_sync, to_send, link.we_lack.entries, link.coming.bytes)


def _list_members(host: IndexHost) -> tuple[Member, ...]:
    return tuple(
        Member(name, serial, serial in host.index.retired, serial in host.node.revocations)
        for name, serial in sorted((member.name, serial) for serial, member in host.known_members().items())
    )


def _count_untrusted(host: IndexHost) -> tuple[dict[str, int], dict[str, str]]:
    """Return the counts by author, and the errors for those that await a decision."""
    counts = Counter[str]()
    errors = {}
    for serial, member in host.known_members().items():
        if serial in host.node.revocations and (excluded := find_excluded(host, member)):
            counts[member.name] += sum(map(len, excluded.values()))
            if serial == host.certificate.serial:
                errors[f"untrusted {member.name}"] = (
                    f"its revocation excludes {counts[member.name]:,} of its entries. To keep them, close this node, "
                    "and take its directory to Authority.accept_entries(name, another_node, directory=...)"
                )
            # A second revocation has decided about the entries that were here.
            elif serial in host.recent_authors or serial not in host.node.revocations.corrected:
                errors[f"untrusted {member.name}"] = (
                    f"its revocation excludes at least {counts[member.name]:,} of its entries; unless a thief wrote "
                    "them, keep them with Authority.accept_entries()"
                )
    return dict(counts), errors


def _current_errors(host: IndexHost, gaps: Sequence[Gap]) -> dict[str, str]:
    errors = host.errors.by_source
    if gaps:
        authors = ", ".join(dict.fromkeys(gap.author or "a revoked member" for gap in gaps))
        errors["gaps"] = f"entries of {authors} are missing; sync with a peer, or copy the whole folder again"
        revoked = {member.name for member in _list_members(host) if member.revoked}
        if any(gap.author is None or gap.author in revoked for gap in gaps):
            errors["gaps"] += ". If only a revoked member has them, pass its directory to Authority.accept_entries()"
    for alert in host.alerts.current():
        errors[alert.code] = "; ".join(filter(None, (errors.get(alert.code), alert.text, alert.todo)))
    usages = (usage for usage in host.node.quotas.all() if usage.device.serial not in host.node.revocations)
    for usage in sorted(usages, key=lambda usage: usage.share)[-ALERTS_PER_SOURCE_MAX:]:
        if usage.share >= QUOTA_WARN_SHARE and (usage.is_exceeded or usage.device.serial not in host.index.retired):
            errors[f"quota {usage.device.name}"] = f"{int(100 * usage.share)}% is used; enrol a member to replace it"
    return errors
