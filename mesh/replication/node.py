"""A node: everything it holds, everyone it talks to. Events in, effects out; no I/O, no clock, no randomness.

What happens to an entry from elsewhere, and what can go wrong at each step:

1. It arrives in a run, against a want or pushed by its author. Otherwise: the peer's fault, the link closes.
2. The run passes the rules of :mod:`mesh.core.chain`. Otherwise: the peer's fault, the link closes, nothing is kept.
3. Its author has quota left (:mod:`mesh.replication.admission`). Otherwise it is dropped, and the link stays.
4. It is placed (:mod:`mesh.replication.ingest`): it extends a branch, is a duplicate, is a fork, or is an island.
5. `Accepted` tells the shell to store and fold it; other links get it or hear of it.

How news travels (:mod:`mesh.replication.plumtree`): a want asks for a log up to a position *and for what will follow*:
each
node is *fed* a log by one neighbour, and feeds those that wanted it. Neighbours that are not fed are reminded of new
heads a little later, and want what they miss: then they are fed by whoever reminded them.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis, parse_genesis, split_batch, validate_batch, verify_tip
from mesh.core.entry import LOG_ID_BYTES, Position, entry_id, verify_signature
from mesh.core.kinds import Role
from mesh.core.quota import Quotas
from mesh.core.revocation import Revocations, parse_revocation
from mesh.core.text import printable
from mesh.core.zone import accepts_zone, plain_zone
from mesh.errors import PeerError
from mesh.limits import KEEPALIVE_S, LINK_SILENCE_S_MAX, WANT_RETRY_S, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.replication import events, messages
from mesh.replication.announcements import Announcer
from mesh.replication.anti_entropy import AntiEntropy
from mesh.replication.broadcast_tree import BroadcastTrees
from mesh.replication.durability import DurabilityTracker
from mesh.replication.fetch_scheduler import FetchScheduler
from mesh.replication.frontier import Branch, Frontier, LogState
from mesh.replication.ingest import Ingester
from mesh.replication.peer import PeerState
from mesh.replication.plumtree import Plumtree
from mesh.replication.progress import LinkSnapshot, NodeStatus, PeerOffer, ProgressTracker
from mesh.replication.session import Session

KEEPALIVE_EARLY_S: Final = 0.25
"""Keepalives that are due so soon go with the one that is due now: a phone's radio wakes once for all its links."""


class UnsolicitedBatch(PeerError):
    """A run that was neither asked for nor is its author's own."""


class UnknownGenesis(PeerError):
    """A piece of a log whose genesis is not held: without it nobody can say whose it is."""


class WrongZone(PeerError):
    """A link between zones that neither end may bridge."""


class TooManyWants(PeerError):
    """More wants than an honest peer keeps open."""


def _revoked_reason(peer: DeviceCertificate) -> str:
    return f"{peer.name} was revoked by the venue's authority"


class Node:
    """The production core of every device; what it runs on (sockets, a simulator) is not its business."""

    def __init__(self, identity: DeviceCertificate, root: VenueRoot, zone: str) -> None:
        self.frontier = Frontier()
        self._ingester = Ingester(self.frontier, root)
        self._admission = self._ingester.admission
        self._identity = identity
        self._root = root
        self.zone = zone
        self.zone_bound = False
        """Whether a role that bridges zones is not used: a courier on foot is in one zone at a time."""
        self._links: dict[int, PeerState] = {}
        self._fetches = FetchScheduler(self._needs_no_request)
        self._trees = BroadcastTrees(self._ingester.own)
        self._announcer = Announcer(self.frontier, self._ingester.own, identity.serial, self._trees.hops)
        self._plumtree = Plumtree(self.frontier, self._links, self._ingester.own, self._trees, self._announcer)
        self._newly_grafted: set[bytes] = set()
        """Held logs that nobody fed until the event at hand: most likely nobody around is fed them either."""
        self._progress = ProgressTracker(self.frontier)
        self._anti_entropy = AntiEntropy(self.frontier, self._links, self._ingester, self._fetches, self._progress)
        self._durability = DurabilityTracker(self.frontier, self._ingester.own, self._ingester.untrusted_from)
        self._timer_at = math.inf
        """When a want, a keepalive or a silent link may be due: never later than that, but it may be earlier."""

    # -- Interface -------------------------------------------------------------------------------------------------

    def handle(self, event: events.Event, now: float) -> list[events.Effect]:
        """Advance by one event. `now` is seconds on a monotonic clock of the caller's."""
        effects: list[events.Effect] = []
        match event:
            case events.Received(link, data):
                self._on_link(link, effects, lambda: self._receive(link, data, now, effects))
            case events.Tick():
                self._tick(now, effects)
            case events.OwnAppended() | events.BatchImported() | events.ReadBackDone() | events.SignatureFailed():
                self._on_local_event(event, effects)
            case events.LinkUp(link, peer):
                self._link_up(link, peer, now, effects)
            case events.LinkSlow(link):
                self._link_slow(link, now)
            case events.LinkDown(link):
                self._forget(link)
            case events.Located():
                self._on_located(event)
            case events.Stored(heights):
                effects += self._durability.on_stored(heights, self.links)
            case events.ZoneChanged(zone):
                self.zone = zone
                for link in list(self._links):
                    self._drop(link, "this device was carried to another zone", effects, blame_peer=False)
        if effects:
            if any(isinstance(effect, events.Revoked) for effect in effects):
                self._drop_revoked(effects)
            self._plumtree.push(effects)
        self._send_wants(now, effects)
        self._send_announcements(now, effects)
        self._anti_entropy.advance(now, effects, at_tick=isinstance(event, events.Tick))
        return effects

    def deadline(self) -> float:
        """When to send a :class:`Tick`; infinite where nothing will be due unless something else happens first."""
        return min(self._timer_at, self._anti_entropy.due_at, self._announcer.due_at)

    def wanted_bytes(self, link: int) -> int:
        """How many bytes of a link it takes until something can happen: fewer need not be brought as an event."""
        known = self._links.get(link)
        return 1 if known is None else known.session.wanted_bytes

    def restore(self, log_id: bytes, genesis: Genesis, branches: list[Branch], *, own: bool) -> list[events.Effect]:
        """Put back a log read from the store at start; it was checked when it was accepted."""
        effects: list[events.Effect] = []
        log = self.frontier.open_log(log_id, genesis)
        self._ingester.quarantine_if_revoked(log)
        for branch in branches:
            # A copy, because the frontier thins out the tips that the caller checks stored runs against.
            self.frontier.restore_branch(log_id, replace(branch))
        if own:
            self._ingester.own.add(log_id)
        self._ingester.on_restored(log, effects)
        return effects

    def restore_usage(self, genesis: Genesis, run: EntryBatch) -> list[events.Effect]:
        """Count a restored run against its author's quota. Stored runs are never refused."""
        effects: list[events.Effect] = []
        self._admission.charge(genesis, run, effects)
        return effects

    def restore_control(self, run: EntryBatch) -> list[events.Effect]:
        """Look through a restored run of a control log for fork proofs and revocations."""
        effects: list[events.Effect] = []
        self._ingester.read_control(run, effects)
        return effects

    def restore_revocation(self, body: bytes) -> list[events.Effect]:
        """Put back a revocation that was kept apart from its entry, or raise a `PeerError` if it is none."""
        effects: list[events.Effect] = []
        self._ingester.revoke(parse_revocation(body, self._root), effects)
        return effects

    def restore_evidence(self, log_id: bytes, genesis: Genesis, entry: bytes) -> list[events.Effect]:
        """Put an entry back into its log that is left in a stored case only: perhaps nobody else has it any more."""
        effects: list[events.Effect] = []
        self._ingester.offer(genesis, validate_batch(log_id, [entry]), effects)
        return effects

    def _on_local_event(
        self,
        event: events.OwnAppended | events.BatchImported | events.ReadBackDone | events.SignatureFailed,
        effects: list[events.Effect],
    ) -> None:
        """Take in what comes from this device itself: its disk, its checks, and a person who stands beside it."""
        match event:
            case events.OwnAppended(run):
                self._ingester.append_own(run, effects)
            case events.BatchImported(genesis, run):
                self._ingester.offer(genesis, run, effects)
            case events.ReadBackDone(token, entries):
                self._ingester.on_read_back(token, entries, effects)
            case events.SignatureFailed(log_id, seq):
                self._ingester.distrust(log_id, seq, effects)

    def _needs_no_request(self, log_id: bytes, target: Position, piece: bool) -> bool:
        return self.frontier.holds(log_id, target, piece) or self._admission.would_refuse(log_id, target)

    @property
    def quotas(self) -> Quotas:
        """Each device's quota usage at this node."""
        return self._admission.quotas

    @property
    def revocations(self) -> Revocations:
        """Who is out, by the authority's statements that were heard here."""
        return self._ingester.revocations

    @property
    def untrusted_from(self) -> dict[bytes, int]:
        """From which seq on a log counts for nothing."""
        return self._ingester.untrusted_from

    @property
    def links(self) -> dict[int, DeviceCertificate]:
        """The peers whose hello has been accepted, by link."""
        return {number: link.peer for number, link in self._links.items() if link.live}

    def zone_of(self, link: int) -> str:
        """Where the peer of a link says it is; nothing before its hello."""
        known = self._links.get(link)
        return "" if known is None else known.zone

    @property
    def pending_logs(self) -> int:
        """Logs of which something is known to exist and is not held yet."""
        return self._fetches.pending_logs()

    def status(self, now: float) -> NodeStatus:
        """What is held and what is not, who the peers are and how far each is, and who keeps this device's own logs."""
        links = [
            LinkSnapshot(number, link.peer, link.zone, link.has) for number, link in self._links.items() if link.live
        ]
        offers = (PeerOffer(log_id, link, target) for log_id, link, target in self._fetches.offers())
        return self._progress.status(links, offers, self._durability.own_logs(self.revocations), now)

    # -- Messages --------------------------------------------------------------------------------------------------

    def _on_link(self, number: int, effects: list[events.Effect], work: Callable[[], None]) -> None:
        if number not in self._links:
            return
        try:
            work()
        except PeerError as error:
            self._drop(number, str(error), effects)

    def _drop(self, number: int, reason: str, effects: list[events.Effect], *, blame_peer: bool = True) -> None:
        self._forget(number)
        effects.append(events.Send(number, messages.encode_message(messages.Bye(reason))))
        effects.append(events.Close(number, reason, blame_peer))

    def _link_up(self, number: int, peer: DeviceCertificate, now: float, effects: list[events.Effect]) -> None:
        session, digest = Session(self._root.venue_id), self.frontier.main_digest()
        self._durability.link_up(number, digest)
        self._links[number] = PeerState(peer, session, now, now)
        self._timer_at = min(self._timer_at, now + KEEPALIVE_S)
        self._anti_entropy.link_up(number, digest, leads=self._identity.serial <= peer.serial)
        if peer.serial in self.revocations:
            self._drop(number, _revoked_reason(peer), effects)
        else:
            effects.append(
                events.Send(number, session.hello(plain_zone(self.zone), digest, self.frontier.quarantine_digest()))
            )

    def _link_slow(self, number: int, now: float) -> None:
        if number in self._links:
            self._fetches.link_slow(number, now)
            self._anti_entropy.link_slow(number, now)

    def _drop_revoked(self, effects: list[events.Effect]) -> None:
        """The revoked set grew: no link to anybody in it is left open, and nothing more is served on it."""
        gone = {number for number, link in self._links.items() if link.peer.serial in self.revocations}
        effects[:] = [effect for effect in effects if not isinstance(effect, events.Serve) or effect.link not in gone]
        for number in sorted(gone):
            self._drop(number, _revoked_reason(self._links[number].peer), effects)

    def _forget(self, number: int) -> None:
        if self._links.pop(number, None) is not None:
            self._trees.link_down(number)
        self._progress.link_down(number)
        self._durability.link_down(number)
        self._anti_entropy.link_down(number)
        self._fetches.link_down(number)

    def _receive(self, number: int, data: bytes, now: float, effects: list[events.Effect]) -> None:
        link = self._links[number]
        link.received_at = now
        for message in link.session.receive(data):
            self._on_message(number, link, message, now, effects)
            if number not in self._links:
                return

    def _on_message(
        self, number: int, link: PeerState, message: messages.Message, now: float, effects: list[events.Effect]
    ) -> None:
        match message:
            case messages.BatchMessage():
                self._on_batch(number, link, message, now, effects)
            case messages.Hello(_, zone, digest, _, aside):
                roles = self._identity.roles - {Role.COURIER} if self.zone_bound else self._identity.roles
                if not accepts_zone(self.zone, roles, zone, link.peer.roles):
                    raise WrongZone(f"a {self.zone!r} node takes zone {zone!r} only from couriers and gateways")
                link.live, link.zone = True, zone
                effects.append(events.PeerReady(number, link.peer))
                self._progress.on_hello(number, now)
                effects += self._durability.on_hello(number, link.peer, digest)
                self._anti_entropy.on_hello(number, digest, aside, now, effects)
            case messages.Digest(digest, aside):
                self._anti_entropy.on_digest(number, digest, aside, now, effects)
            case messages.Buckets() | messages.BucketLogs() | messages.SummaryRequest() | messages.FrontierPart():
                self._anti_entropy.receive(number, message, effects)
            case messages.Announce():
                self._anti_entropy.on_announce(number, message)
                self._plumtree.on_announce(number, message, effects)
            case messages.Want():
                self._on_want(number, link, message, effects)
            case messages.Missing(log_id, target):
                self._fetches.on_missing(number, log_id, target)
                self._trees.remove_parent(number, log_id)
            case messages.TransferPlan(log_id, entries, size):
                if log_id in link.awaiting_plan:
                    link.awaiting_plan.discard(log_id)
                    self._progress.on_plan(number, log_id, entries, size, now)
                    effects.append(events.PeerPlan(number, log_id, entries, size))
            case messages.Prune(log_id):
                link.eager.discard(log_id)
            case messages.DurableAck():
                self._durability.on_ack(number, message, link.peer)
            case messages.Bye(reason):
                self._forget(number)
                effects.append(events.Close(number, f"the peer said: {printable(reason)}", blame_peer=False))

    def _on_want(self, number: int, link: PeerState, want: messages.Want, effects: list[events.Effect]) -> None:
        log = self.frontier.logs.get(want.log_id)
        branch = None if log is None else self._branch_for(log, want.target)
        if log is None or branch is None:
            effects.append(events.Send(number, messages.encode_message(messages.Missing(want.log_id, want.target))))
            return
        link.serving += 1
        if link.serving > WANTS_IN_FLIGHT_PER_LINK_MAX:
            raise TooManyWants(f"more than {WANTS_IN_FLIGHT_PER_LINK_MAX} wants open at once")
        first = branch.from_seq if not branch.attached else 0
        segments = tuple(log.path(branch, first, branch.head.seq))
        link.has[want.log_id] = branch.head
        self._plumtree.on_want(number, want.log_id, effects)
        lane, hops = self._announcer.lane_of(log), self._trees.hops(log.log_id)
        effects.append(events.Serve(number, want.log_id, segments, want.locator, lane, pushed=False, hops=hops))

    @staticmethod
    def _branch_for(log: LogState, target: Position) -> Branch | None:
        found = log.branch_of(target)
        if found is None and len(log.branches) == 1:
            (only,) = log.branches.values()
            found = only if only.head.seq >= target.seq else None
        return found

    def _on_located(self, event: events.Located) -> None:
        link = self._links.get(event.link)
        if link is None:
            return
        link.serving = max(0, link.serving - 1)
        for position in event.locator:
            if position == event.after:
                break
            # The peer holds this and our chain does not: a branch that we have not seen.
            self._fetches.offer(event.link, event.log_id, position)
            break

    # -- Runs ------------------------------------------------------------------------------------------------------

    def _on_batch(
        self, number: int, link: PeerState, message: messages.BatchMessage, now: float, effects: list[events.Effect]
    ) -> None:
        log_id = message.log_id
        entries = split_batch(message.count, message.blob)
        log = self.frontier.logs.get(log_id)
        genesis = log.genesis if log is not None else self._genesis_of(log_id, entries)
        if genesis is None:
            # The start of this log was refused. If that was only because it was empty, request it again.
            run = validate_batch(log_id, entries, message.blob)
            self._fetches.offer(number, log_id, Position(run.last_seq, run.tip_id))
            return
        if log_id not in link.requested and genesis.certificate.log_key != link.peer.log_key:
            raise UnsolicitedBatch("a run that was neither asked for nor is its author's own")
        run = validate_batch(log_id, entries, message.blob)
        verify_tip(run, genesis.certificate.log_key)
        self._progress.on_batch(number, log_id, message.count, len(message.blob), now)
        if log is None:
            verify_signature(genesis.entry, genesis.certificate.log_key)
        elif not self._trees.has_parent(log_id):
            self._newly_grafted.add(log_id)
        before = len(effects)
        if not self._ingester.offer(genesis, run, effects):
            self._fetches.on_batch(number, log_id, now)
            if run.last_seq and log_id in link.requested and log_id not in link.pruned:
                link.pruned.add(log_id)
                effects.append(events.Send(number, messages.encode_message(messages.Prune(log_id))))
            return
        self._plumtree.mark_verified(run)
        tip = Position(run.last_seq, run.tip_id)
        link.has[log_id] = max(tip, link.has.get(log_id, tip))
        is_new = any(isinstance(effect, events.Accepted | events.ReadBack) for effect in effects[before:])
        self._fetches.on_batch(number, log_id, now)
        self._plumtree.on_batch(number, run, message.hops, effects, is_new=is_new)

    def _genesis_of(self, log_id: bytes, entries: list[bytes]) -> Genesis | None:
        """Return the genesis of a log that is not held, or None if it was refused and is no longer in memory."""
        if entry_id(entries[0])[:LOG_ID_BYTES] != log_id:
            if self._admission.was_refused(log_id):
                return self.quotas.deferred(log_id)
            raise UnknownGenesis("a piece of a log whose beginning is not held here")
        return parse_genesis(entries[0], self._root)

    # -- Own entries, news and time --------------------------------------------------------------------------------

    def _send_wants(self, now: float, effects: list[events.Effect]) -> None:
        if self._fetches.may_fetch:
            for ask in self._fetches.take_due(now):
                self._plumtree.send_want(ask.link, ask.log_id, ask.target, effects)
                self._timer_at = min(self._timer_at, now + WANT_RETRY_S)
        if self._trees.orphaned:
            self._plumtree.repair(effects)

    def _send_announcements(self, now: float, effects: list[events.Effect]) -> None:
        if self._ingester.new_heads:
            self._announcer.schedule(self._ingester.new_heads, self._links, now, self._newly_grafted)
            self._ingester.new_heads.clear()
            self._newly_grafted.clear()
        if now >= self._announcer.due_at:
            for number, announce in list(self._announcer.take_due(self._links, now)):
                self._links[number].sent_at = now
                effects.append(events.Send(number, messages.encode_message(announce)))

    def _tick(self, now: float, effects: list[events.Effect]) -> None:
        """Do what is due. Whatever follows from it, and is asked for later in this event, has a moment of its own."""
        self._timer_at = self._fetches.expire(now)
        any_speaks = any(link.live and now >= link.sent_at + KEEPALIVE_S for link in self._links.values())
        for number, link in list(self._links.items()):
            if now >= link.received_at + LINK_SILENCE_S_MAX:
                self._drop(number, "nothing heard for too long", effects, blame_peer=False)
                continue
            if any_speaks and link.live and now >= link.sent_at + KEEPALIVE_S - KEEPALIVE_EARLY_S:
                self._anti_entropy.send_digest(number, now, effects)
            speaks_at = link.sent_at + KEEPALIVE_S if link.live else math.inf
            self._timer_at = min(self._timer_at, speaks_at, link.received_at + LINK_SILENCE_S_MAX)
