"""The library's certificate authority. :mod:`mesh.shell.identity.authority` keeps its key and registry."""

import shutil
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate, SignedQuota
from mesh.core.device_name import check_device_name, same_device_name
from mesh.core.entry import Position
from mesh.core.kinds import RETIREMENT_KIND, Lane
from mesh.core.revocation import CHAINED_STATEMENT_VERSION, STATEMENT_VERSION, parse_revocation, sign_revocation
from mesh.device.own_logs import EntryDraft
from mesh.errors import LocalError, TapmeshError
from mesh.limits import REVOCATION_CUT_LOGS_MAX, SIGNED_QUOTA_BYTES_MAX, SIGNED_QUOTA_BYTES_MIN, SIGNED_QUOTA_LOGS_MAX
from mesh.node.approvals import (
    APPROVAL_SUFFIX,
    approve_request,
    find_request,
    install_approval,
    name_taken,
    overwrite_file,
    parse_approval,
    transfer_path,
)
from mesh.node.cutoff import chosen_cutoff, compress_cutoff, find_excluded, raised_cutoff, trusted_cutoff
from mesh.node.dialling import parse_endpoint
from mesh.node.directories import mark_directory, require_directory
from mesh.node.events import Entry, Invitation
from mesh.node.host import IndexHost
from mesh.node.key_sharing import publish_keys
from mesh.node.last_errors import LOGGER
from mesh.node.member import Node, fetch_refused, host_of, run_and_merge
from mesh.node.opening import ALL_INTERFACES, open_from_any_loop
from mesh.node.recovery import import_directory
from mesh.node.retirement import sign_retirement
from mesh.shell.identity.authority import ROOT_KEY_FILE, create_authority, open_authority
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.restore_detection import record_location

_DEFAULT_QUOTA: Final = SignedQuota(logs=50_000, size_bytes=None)


class Authority:
    """The root key of one mesh, which decides who is a member. Nodes replicate without it.

    The constructor opens an existing authority; :meth:`create` makes a new one.

    Args:
        directory: A directory that :meth:`create` made.
        moved: Confirms that a directory that was copied or restored knows every member, and that the original is no
            longer used. Otherwise such a directory enrols nobody, because it could issue a name twice.

    Raises:
        LocalError: The directory is not an authority's, or other users can read its key.
    """

    def __init__(self, directory: str | PathLike[str], *, moved: bool = False) -> None:
        self._registry = open_authority(require_directory(directory, "authority"))
        if moved:
            record_location(self._registry.directory / ROOT_KEY_FILE)

    @classmethod
    def create(
        cls, directory: str | PathLike[str], name: str, *, quota_runs: int | None = None, quota_bytes: int | None = None
    ) -> Authority:
        """Create a mesh with a new root key.

        Args:
            directory: Where to keep the key. It must not exist, but its parent must.
            name: The name in the root certificate, with 1 to 64 bytes.
            quota_runs: How often each member may be opened to write, up to 100,000. The default is 50,000.
            quota_bytes: How much each member may write, from 4 MiB to 256 GiB. The default is 128 MiB. An entry counts
                as its body and about 140 bytes.

        Returns:
            The new authority.

        Raises:
            TypeError, ValueError: A quota is not an integer, or is out of range.
            LocalError: The name is invalid, or the directory cannot be created.
        """
        _require_valid_name(name)
        create_authority(Path(directory), name, quota=_override_quota(_DEFAULT_QUOTA, quota_runs, quota_bytes))
        mark_directory(Path(directory), "authority")
        return cls(directory)

    def enrol(
        self,
        directory: str | PathLike[str],
        name: str,
        *,
        quota_runs: int | None = None,
        quota_bytes: int | None = None,
    ) -> None:
        """Create a member's keys and certificate. For another machine, prefer :meth:`invite` or :meth:`approve`.

        The directory is a secret. Other members need not be told: they accept every certificate of their authority
        that is not revoked.

        Args:
            directory: The member's directory, for `open_node`. It must not exist, but its parent must.
            name: The member's name, with 1 to 64 bytes. It can never be used again in this mesh.
            quota_runs, quota_bytes: Replace those of :meth:`create` for this member.

        Raises:
            TypeError, ValueError: A quota is not an integer, or is out of range.
            LocalError: The name is invalid or resembles a member's, the directory cannot be created, the authority
                was copied (see `moved`), or the mesh is too old to set a quota. Nothing was changed.
        """
        path = Path(directory)
        self._require_original()
        if (holder := self._find(name)) is not None:
            raise name_taken(holder.name)
        quota = self._member_quota(quota_runs, quota_bytes)
        request = make_device(path, name)
        try:
            approval = approve_request(self._registry, request, quota)
        except TapmeshError:
            shutil.rmtree(path)
            raise
        install_approval(path, parse_approval(approval, request))

    @asynccontextmanager
    async def invite(
        self,
        name: str,
        *,
        host: str = ALL_INTERFACES,
        port: int = 0,
        discover: bool = True,
        expires_s: float = 3600,
        quota_runs: int | None = None,
        quota_bytes: int | None = None,
    ) -> AsyncIterator[Invitation]:
        """Let one member `join` over the network. Show the code in the block; leaving it waits for the member.

        An exception or a cancellation withdraws the code. A member whose join was interrupted can be invited again.

        Args:
            name: The member's name, with 1 to 64 bytes.
            host, port: Where to listen. The default is every interface, and any free port.
            discover: Announce the invitation by mDNS, so that the member needs no address.
            expires_s: How many seconds the code is valid for.
            quota_runs, quota_bytes: As for :meth:`enrol`.

        Raises:
            TypeError, ValueError, LocalError: As for :meth:`enrol`, or the address cannot be listened on.
            TimeoutError: The code expired before the member confirmed that it had joined.
        """
        from mesh.node.invitation import InvitationServer, unconfirmed_marker  # noqa: PLC0415 - it loads mDNS

        listen = parse_endpoint((host, port), lowest_port=0)
        _require_valid_name(name)
        self._require_original()
        holder = self._find(name)
        if holder is not None and not unconfirmed_marker(self._registry, holder.log_key).exists():
            raise name_taken(holder.name)
        approve = partial(approve_request, self._registry, quota=self._member_quota(quota_runs, quota_bytes))
        server = InvitationServer(self._registry, name, approve)
        open_on_trio = partial(server.open, listen, discover=discover, expires_s=expires_s)
        async with open_from_any_loop(open_on_trio) as (invitation, calls):
            yield invitation
            await calls.run(server.wait_joined)

    def approve(
        self,
        folder: str | PathLike[str],
        fingerprint: str,
        *,
        quota_runs: int | None = None,
        quota_bytes: int | None = None,
    ) -> str:
        """Approve a request, and write the approval beside it. Repeating it gives the same certificate and quota.

        Args:
            folder: The folder that `request_join` wrote to.
            fingerprint: What `request_join` returned. Ask the member for it: anybody may have written to the folder.
            quota_runs, quota_bytes: As for :meth:`enrol`.

        Returns:
            The member's name.

        Raises:
            TypeError, ValueError, LocalError: As for :meth:`enrol`, or the request is missing, or its member left.
            PeerError: The request is damaged or was replaced.
        """
        request = find_request(folder, fingerprint)
        self._require_original()
        approval = approve_request(self._registry, request, self._member_quota(quota_runs, quota_bytes))
        overwrite_file(transfer_path(folder, fingerprint, APPROVAL_SUFFIX), approval)
        return request.name

    @property
    def fingerprint(self) -> str:
        """16 hexadecimal digits that identify this mesh, for `accept_approval`."""
        return self._registry.root.fingerprint

    def _require_original(self) -> None:
        if self._registry.is_restored:
            raise LocalError(
                f"{self._registry.directory} was copied or restored, so it may not know every member. If it does, and "
                "the original is no longer used, open it with moved=True"
            )

    def _member_quota(self, runs: int | None, size_bytes: int | None) -> SignedQuota | None:
        if runs is None and size_bytes is None:
            return None
        if self._registry.root.quota is None:
            raise LocalError("an earlier release created this mesh, so its quota is fixed; create a new mesh")
        return _override_quota(self._registry.root.quota, runs, size_bytes)

    async def retire(self, name: str, node: Node) -> None:
        """Let a member leave with all its work, wherever that is now. It can still read everything.

        The member stops writing when it learns of it, and can still deliver its entries. Its key stays valid, so erase
        its directory afterwards, or :meth:`revoke` it.

        Args:
            name: The member to retire. Retiring it again changes nothing.
            node: Any member's node, which stores the retirement durably and spreads it.

        Raises:
            LocalError: The member is unknown or revoked, or `node` is revoked or belongs to another mesh.
        """
        await run_and_merge(node, self._retire, name, host_of(node))

    async def _retire(self, name: str, host: IndexHost) -> None:
        member = self._identify(name, host, "retired")
        if member.serial not in host.index.retired:
            if member.serial in host.node.revocations:
                raise LocalError(f"{member.name} is revoked, so it cannot retire; keep its work with accept_entries()")
            body = sign_retirement(self._registry.key.sign, member.serial)
            await host.append_control([EntryDraft(Lane.CONTROL, RETIREMENT_KIND, body)])

    async def accept_entries(self, name: str, node: Node, *, directory: str | PathLike[str] | None = None) -> int:
        """Trust the entries of a revoked member that `Status.untrusted` counts, and return their number.

        The member stays revoked. This includes the entries beyond the limit on untrusted ones, which `node` first
        fetches from its peers and from the folders that it has used since it was opened.
        If a thief may have written some, choose with the `keep` of :meth:`revoke` instead.

        Args:
            name, node: As for :meth:`revoke`.
            directory: The member's directory, or a copy, for the entries that only it has. It receives no entries.

        Raises:
            LocalError: The member is not revoked, `directory` is in use or not its own, or as for :meth:`revoke`.
            PeerError, StorageError: `directory` is damaged.
        """
        path = None if directory is None else require_directory(directory, "member")
        return await run_and_merge(node, self._accept_entries, name, node, path)

    async def _accept_entries(self, name: str, node: Node, directory: Path | None) -> int:
        host = host_of(node)
        member = self._identify(name, host, "accepted")
        known = host.node.revocations
        if directory is not None and member.serial in known:  # First, since its logs may resolve a chained cutoff.
            await import_directory(host, member, directory)
        if self._registered_number(member) > known.number(member.serial) or not known.is_resolved(member.serial):
            raise LocalError(f"{node.name} does not know which entries are kept; nothing was accepted. Sync it first")
        if member.serial not in known:
            raise LocalError(f"{member.name} is not revoked, so there is nothing to accept")
        await fetch_refused(node, member.serial)
        if excluded := find_excluded(host, member):
            await self._publish_cutoff(host, member, await raised_cutoff(host, member.serial, excluded))
        return sum(map(len, excluded.values()))

    async def revoke(self, name: str, node: Node, *, keep: Iterable[Entry] | None = None) -> None:
        """Revoke a member for good. Each node that learns of it disconnects the member, and reports a `Revocation`.

        The member learns of it from the first peer that refuses it. Revoking it again replaces the entries that are
        kept. For a member that leaves on good terms, use :meth:`retire`.

        Args:
            name: The member to revoke.
            node: Another member's node, which stores the revocation durably and spreads it.
            keep: The entries that stay trusted, together with all earlier entries of their logs. Entries of other
                authors are ignored. The default is whatever `node` trusts now, so call `Node.wait_synced` first.

        Raises:
            TypeError: `keep` has something other than entries.
            LocalError: There is no such member, or `node` is revoked or belongs to that member or to another mesh.
                Or more than 512 runs are kept, and they have hundreds of gaps or `node` lacks some.
        """
        await run_and_merge(node, self._revoke, name, node, None if keep is None else list(keep))

    async def _revoke(self, name: str, node: Node, keep: Iterable[Entry] | None) -> None:
        host = host_of(node)
        member = self._identify(name, host, "revoked")
        if host.certificate.serial == member.serial:
            raise LocalError(
                f"{node.name} is or would be revoked itself; nothing was revoked. Use another member's node"
            )
        if keep is None:
            if any(gap.author == member.name for gap in host.gaps.find()):
                LOGGER.warning("%s lacks entries of %s, so the revocation keeps none after the gaps", node.name, name)
            cutoff = await trusted_cutoff(host, member)
        else:
            cutoff = chosen_cutoff(keep, member.name)
        await self._publish_cutoff(host, member, cutoff)

    def _identify(self, name: str, host: IndexHost, action: str) -> DeviceCertificate:
        """Return the member that a statement is about, after checking that `host` can publish one."""
        outcome = f"nothing was {action}"
        if host.root.der != self._registry.root.der:
            raise LocalError(f"{host.certificate.name} is a member of another mesh; {outcome}")
        if host.is_revoked:
            raise LocalError(f"{host.certificate.name} is revoked itself; {outcome}. Use another member's node")
        known = host.known_members().values()
        member = self._find(name) or next((member for member in known if member.name == name), None)
        if member is None:
            raise LocalError(f"no member is named {name!r}; {outcome}")
        return member

    def _registered_number(self, member: DeviceCertificate) -> int:
        statements = self._registry.revocations()
        return max((statement.number for statement in statements if statement.serial == member.serial), default=0)

    async def _publish_cutoff(self, host: IndexHost, member: DeviceCertificate, cutoff: dict[bytes, Position]) -> None:
        registry = self._registry
        if is_chained := len(cutoff) > REVOCATION_CUT_LOGS_MAX and registry.root.is_chained:
            cutoff = compress_cutoff(cutoff, {log_id: log.genesis for log_id, log in host.node.frontier.logs.items()})
        # The highest number wins. Taking it from the clock outranks statements that a restored registry has forgotten.
        now_s = host.surroundings.unix_ms() // 1000
        number = max(host.node.revocations.number(member.serial), now_s, self._registered_number(member)) + 1
        body = sign_revocation(
            registry.key.sign,
            serial=member.serial,
            number=number,
            cut=cutoff,
            version=CHAINED_STATEMENT_VERSION if is_chained else STATEMENT_VERSION,
        )
        statement = parse_revocation(body, registry.root)
        registry.store_revocation(statement)
        await publish_keys(host, registry, statement)

    async def share_keys(self, node: Node) -> None:
        """Publish the keys for folders and phones to the members that lack them. They travel like any entry.

        `enrol` and `revoke` do this themselves. Call it once if an earlier release enrolled or revoked members, or if a
        restored authority did.

        Args:
            node: An up-to-date node. Its logs supply the members and revocations that the authority has forgotten.

        Raises:
            LocalError: `node` is revoked or belongs to another mesh.
        """
        host = host_of(node)
        if host.root.der != self._registry.root.der or host.is_revoked:
            raise LocalError(f"{node.name} is revoked or is a member of another mesh; use another member's node")
        await host.calls.run(publish_keys, host, self._registry)

    def _find(self, name: str) -> DeviceCertificate | None:
        return next((member for member in self._registry.issued() if same_device_name(name, member.name)), None)


def _require_valid_name(name: str) -> None:
    if (problem := check_device_name(name)) is not None:
        raise LocalError(f"invalid name {name!r}: {problem}")


def _override_quota(default: SignedQuota, runs: int | None, size_bytes: int | None) -> SignedQuota:
    for keyword, value, low, high in (
        ("quota_runs", runs, 1, SIGNED_QUOTA_LOGS_MAX),
        ("quota_bytes", size_bytes, SIGNED_QUOTA_BYTES_MIN, SIGNED_QUOTA_BYTES_MAX),
    ):
        if value is not None and type(value) is not int:
            raise TypeError(f"{keyword} must be an integer, not {type(value).__name__}")
        if value is not None and not low <= value <= high:
            raise ValueError(f"{keyword} must be from {low:,} to {high:,}, not {value:,}")
    return SignedQuota(runs or default.logs, size_bytes or default.size_bytes)
