"""How grants (:mod:`.grants`) reach members: in the approval of a new one, and in control logs for the others."""

import os
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import KEY_GRANT_KIND, Kind, Lane
from mesh.core.revocation import Revocations, RevocationStatement
from mesh.device.chunks import split_to_limits
from mesh.device.own_logs import EntryDraft
from mesh.node.grants import MEMBERSHIP, parse_grant, sign_grants
from mesh.node.host import IndexHost
from mesh.replication.events import BatchImported
from mesh.shell.devices.entry_import import ENTRIES_SUFFIX, encode_request
from mesh.shell.identity.authority import Authority as Registry
from mesh.shell.system.files import write_new_file

GRANT_SUFFIX: Final = ".grant"


async def publish_keys(host: IndexHost, registry: Registry, *new: RevocationStatement) -> None:
    """Append the revocations `new`, and every grant that is missing from the logs, in one commit."""
    known, registered = host.node.revocations, registry.revocations()
    for serial in set(known.serials()) - {statement.serial for statement in registered}:
        registry.store_revocation(known.holding(serial)[0])  # A restored registry has forgotten it.
    revoked = Revocations([*registered, *(one for serial in known.serials() for one in known.holding(serial))])
    authors = [log.genesis.certificate for log in host.node.frontier.logs.values()]
    # The log of a revoked member may no longer be replicated in full.
    published = [body for author, body in host.index.grants if author not in revoked]
    missing = _missing_entries(registry, revoked, [host.certificate, *authors], published)
    entries = await host.surroundings.in_thread(lambda: list(missing))
    entries += [(Kind.REVOCATION, statement.body) for statement in new]
    if drafts := [EntryDraft(Lane.CONTROL, kind, body) for kind, body in dict.fromkeys(entries)]:
        appended = await host.append_control(drafts)
        genesis = host.node.frontier.logs[appended.log_id].genesis
        for batch in split_to_limits(appended.run):
            path = registry.directory / f"{batch.log_id.hex()}-{batch.first_seq:010d}{ENTRIES_SUFFIX}"
            write_new_file(path, encode_request([BatchImported(genesis, batch)]))


def _missing_entries(
    registry: Registry, revoked: Revocations, authors: Iterable[DeviceCertificate], published: Iterable[bytes]
) -> Iterator[tuple[int, bytes]]:
    """Yield the grants that unrevoked members lack. A revocation follows its first grants, so nobody awaits a key."""
    members = {member.serial: member for member in (*registry.issued(), *authors) if member.serial not in revoked}
    granted: defaultdict[int, set[int]] = defaultdict(set)
    for subject, sealed in filter(None, (parse_grant(body, registry.root) for body in published)):
        granted[subject].update(sealed.boxes)
    for subject in (MEMBERSHIP, *revoked.serials()):
        lacking = [members[serial] for serial in members.keys() - granted[subject]]
        yield from ((KEY_GRANT_KIND, body) for body in sign_grants(registry.key, subject, lacking, os.urandom))
        if not granted[subject]:
            yield from ((Kind.REVOCATION, statement.body) for statement in revoked.holding(subject))
