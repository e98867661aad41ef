"""The replication state machine. It consumes events and returns effects, without I/O, clock or randomness.

Every node converges on the same grow-only set of signed log entries. Two protocols cooperate:

* Plumtree (:mod:`.plumtree`) spreads new entries quickly. It pushes them eagerly along one spanning tree per log, and
  announces them lazily on the remaining links.
* Anti-entropy (:mod:`.anti_entropy`) compares digests, and finds whatever a partition or restart left out.

Both learn of missing entries, which :mod:`.fetch_scheduler` then requests. An incoming batch takes these steps:

1. Its log must have been requested from this peer, unless the peer is the author. Otherwise the link closes.
2. It must pass :mod:`mesh.core.chain` validation. Otherwise the link closes, and nothing is stored.
3. Its author must have quota left (:mod:`.admission`). Otherwise it is dropped, and the link stays open.
4. :mod:`.ingest` classifies it as an extension, a duplicate, a fork or a detached segment.
5. An `Accepted` effect tells the caller to store it, and it is pushed or announced to other peers.

Under load, small batches of money and telemetry logs wait briefly before step 1 (:mod:`.deferral`). On a register, one
event handles only a few messages or entries, and the rest are due at once (:mod:`.inbox`).

An event's handler mostly records what it learned. :meth:`Node.handle` then acts on the new state, in this order:

a. Close the links to newly revoked peers. This comes first, so that no later step picks or addresses them.
b. Push accepted batches. That records which peers have them, so that (e) queues announcements only for the others.
c. Advance :mod:`.waits`. Peers that asked for a held-back log were refused, so (e) must announce it on its release.
d. Request missing entries. Every link that this event closes is gone by now, so its requests move to other peers.
e. Announce new heads, once (b) and (c) have settled which peers need which.
f. Advance anti-entropy. It is only the fallback, so its frames queue behind the requests and announcements.
"""

import math
from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from contextlib import contextmanager
from typing import Final

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis, parse_genesis, split_batch, validate_batch
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, Position, entry_id, verify_signature
from mesh.core.kinds import Role
from mesh.core.revocation import parse_revocation
from mesh.core.zone import accepts_zone, plain_zone
from mesh.errors import PeerError
from mesh.limits import KEEPALIVE_S, LINK_SILENCE_S_MAX, WANT_RETRY_S, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.replication import events, messages
from mesh.replication.announcements import Announcer
from mesh.replication.anti_entropy import AntiEntropy
from mesh.replication.backlog import Backlog, BacklogMonitor
from mesh.replication.broadcast_tree import BroadcastTrees
from mesh.replication.close_reasons import Cause, CloseReason, parse_bye
from mesh.replication.deferral import DeferredMessages
from mesh.replication.durability import DurabilityTracker
from mesh.replication.events import Effect, Send
from mesh.replication.fetch_scheduler import FetchScheduler
from mesh.replication.frontier import Branch, Frontier
from mesh.replication.inbox import Inbox
from mesh.replication.ingest import Ingester
from mesh.replication.own_log_replicas import OwnLogReplicas
from mesh.replication.peer import PeerState
from mesh.replication.plumtree import Plumtree
from mesh.replication.priority import LIVE_ENTRIES_MAX
from mesh.replication.progress import NodeStatus, PeerOffer, PeerProgress, ProgressTracker
from mesh.replication.revocation_notice import build_notices, verify_notice
from mesh.replication.session import Session
from mesh.replication.survey import Surveyor
from mesh.replication.waits import Waits
from mesh.values import replace

KEEPALIVE_EARLY_S: Final = 0.25
"""Keepalives due within this window are sent together, so that the radio wakes once for all links."""
_NEED_LINK: Final = (Send, events.Serve, events.PeerReady, events.InSync, events.ContactsReceived)


class Node:
    """The replication state of one device. The same class runs on real sockets and in the simulator.

    Load stored state with the `restore` methods. Then pass every event to :meth:`handle`, carry out the returned
    effects in order, and deliver a `Tick` at :meth:`deadline`. `background_kinds` are the application's.
    """

    def __init__(
        self, identity: DeviceCertificate, root: VenueRoot, zone: str, background_kinds: AbstractSet[int] = frozenset()
    ) -> None:
        self.frontier = Frontier()
        self._ingester = Ingester(self.frontier, root, background_kinds)
        self._admission = self._ingester.admission
        self.quotas, self.revocations = self._admission.quotas, self._ingester.revocations
        self.untrusted_from = self._ingester.untrusted_from
        """The first untrusted seq of each log that has a fork or a bad signature."""
        self._identity = identity
        self._root = root
        self.zone = zone
        self.zone_bound = False
        """True if zones are kept separate: peers of other zones are refused, except couriers and gateways."""
        self.heard_at: dict[str, float] = {}
        """By node name: when a link last delivered a new entry of that author."""
        self._links: dict[int, PeerState] = {}
        self._fetches = FetchScheduler(self._needs_no_request, self.frontier.missing_entries)
        self.backlog_monitor = BacklogMonitor(self._fetchable_entries, self.revocations)
        """The source of :meth:`backlog`. Downloads that do not use a link also report to it."""
        self._trees = BroadcastTrees(self._ingester.own)
        self._announcer = Announcer(self.frontier, self._ingester.own, identity.serial, self._trees.hops)
        self._plumtree = Plumtree(self.frontier, self._links, self._ingester.own, self._trees, self._announcer)
        self._newly_grafted: set[bytes] = set()
        """Logs that had no tree parent before this event. Peers probably lack one too, so announce them promptly."""
        self._progress = ProgressTracker(self.frontier)
        self._anti_entropy = AntiEntropy(
            self.frontier, self._links, self._ingester, self._fetches, self._progress, self.backlog_monitor
        )
        self._durability = DurabilityTracker(self.frontier, self._ingester.own, self.untrusted_from)
        self._deferred = DeferredMessages(self.frontier)
        self.inbox = Inbox(self.frontier)
        """Each `Tick` handles some of these messages. Read no more from a link until its own are handled."""
        self._stepped_at = -math.inf
        self.waits = Waits(Surveyor(self.frontier, self._links, self._fetches, self.would_store))
        self._timer_at = math.inf
        """Lower bound for the next request timeout, keepalive or idle timeout."""

    # -- Interface -------------------------------------------------------------------------------------------------

    def handle(self, event: events.Event, now: float) -> list[Effect]:
        """Process one event and return its effects. `now` is monotonic time in seconds.

        A peer's protocol violation is not raised: it becomes a `Close` effect for that link.
        """
        effects: list[Effect] = []
        at_tick = isinstance(event, events.Tick)
        if at_tick and self.inbox and now < self._next_timer():
            at_tick = False  # This tick only continues with the inbox.
            self._handle_step(now, effects)
        elif not isinstance(event, events.Received):
            self._on_event(event, now, effects)
        elif self._receive(event.link, event.data, now, effects):
            return effects  # Everything was deferred, so there is nothing new to act on.
        # The module's docstring explains the order of these steps.
        if effects:
            self._drop_revoked(effects)
            self._plumtree.push(effects)
        for log_id in self.waits.advance(now, effects, at_tick=at_tick):
            self._ingester.new_heads[log_id] = self.frontier.logs[log_id].heads()[-1]
        self._send_wants(now, effects)
        self._send_announcements(now, effects)
        self._anti_entropy.advance(now, effects, at_tick=at_tick)
        return effects

    def deadline(self) -> float:
        """Return the time of the next `Tick`, or infinity if no timer is pending."""
        return self._stepped_at if self.inbox else self._next_timer()

    def _next_timer(self) -> float:
        waits_at = self.waits.due_at
        return min(self._timer_at, self._anti_entropy.due_at, self._announcer.due_at, self._deferred.due_at, waits_at)

    @property
    def deferred_messages(self) -> int:
        """The number of received messages that will enter the inbox with the next group."""
        return self._deferred.count

    def wanted_bytes(self, link: int) -> int:
        """Return the number of bytes that the link needs to make progress. The caller may buffer until then."""
        state = self._links.get(link)
        return 1 if state is None else state.session.wanted_bytes

    def renew_untrusted_budget(self, log_id: bytes) -> None:
        """Accept more untrusted entries of a quarantined log, because an operator is loading them. Quotas apply."""
        self._ingester.renew_untrusted_budget(log_id)

    @contextmanager
    def lift_untrusted_budget(self, serial: int) -> Iterator[None]:
        """Within the block, store an author's untrusted entries up to its quota."""
        self._ingester.exempt_authors.append(serial)
        try:
            yield
        finally:
            self._ingester.exempt_authors.remove(serial)

    def restore(self, log_id: bytes, genesis: Genesis, branches: list[Branch], *, own: bool) -> list[Effect]:
        """Load a stored log at startup. It was validated when it was first accepted."""
        effects: list[Effect] = []
        log = self._ingester.open_log(log_id, genesis)
        for branch in branches:
            # Copy, because the frontier thins the tips, which the caller still needs to validate stored batches.
            self.frontier.restore_branch(log_id, replace(branch))
        if own:
            self._ingester.own.add(log_id)
        self._ingester.on_restored(log, effects)
        return effects

    def restore_usage(self, genesis: Genesis, log_id: bytes, size_bytes: int) -> list[Effect]:
        """Charge a stored log to its author's quota. Stored entries are never refused."""
        effects: list[Effect] = []
        self._admission.charge(genesis, log_id, size_bytes, effects)
        return effects

    def restore_control(self, batch: EntryBatch) -> list[Effect]:
        """Apply the fork proofs and revocations in a stored batch of a control log."""
        effects: list[Effect] = []
        self._ingester.read_control(batch, effects)
        return effects

    def restore_revocation(self, body: bytes) -> list[Effect]:
        """Load a revocation that was stored separately from its entry. Raises `PeerError` if it is invalid."""
        effects: list[Effect] = []
        self._ingester.revoke(parse_revocation(body, self._root), effects)
        return effects

    def _needs_no_request(self, log_id: bytes, target: Position, allow_detached: bool) -> bool:
        return self.frontier.holds(log_id, target, allow_detached) or self._admission.would_refuse(log_id, target)

    def _fetchable_entries(self, log_id: bytes, head: Position) -> int:
        if self._admission.would_refuse(log_id, head) or self._ingester.overflows(log_id, head.seq):
            return 0
        return self.frontier.missing_entries(log_id, head.seq)

    def would_store(self, log_id: bytes, head: Position) -> bool:
        """Return False if a quota or a quarantine makes it pointless to fetch a log up to `head`."""
        is_overflow = self._ingester.overflows(log_id, head.seq) and not self._ingester.is_below_cutoff(log_id)
        return not (is_overflow or self._admission.would_refuse(log_id, head))

    def is_full(self, log_id: bytes) -> bool:
        """Return True if a quota or a quarantine refuses further entries of a stored log."""
        return not self.would_store(log_id, Position(self.frontier.logs[log_id].highest_seq + 1, NO_PREV))

    @property
    def admission_version(self) -> int:
        """Rises whenever entries that were refused may be accepted."""
        return self._admission.version

    @property
    def links(self) -> dict[int, DeviceCertificate]:
        """The peers whose hello has been accepted, by link."""
        return {link_id: link.peer for link_id, link in self._links.items() if link.live}

    def zone_of(self, link: int) -> str:
        """Return the zone from the peer's hello, or "" before the hello."""
        state = self._links.get(link)
        return "" if state is None else state.zone

    @property
    def pending_logs(self) -> int:
        """The number of logs with advertised entries that have not arrived yet."""
        return self._fetches.pending_logs()

    def backlog(self, now: float) -> Backlog | None:
        """Return the progress of catching up if this device is far behind its peers, otherwise None."""
        return self.backlog_monitor.current(now)

    def keep_author_order(self) -> None:
        """Transfer each author's oldest log first, and hold back logs that overtake their predecessors."""
        self._anti_entropy.oldest_first = self.waits.holdback.is_enabled = True

    def own_replicas(self) -> list[OwnLogReplicas]:
        """Return the replication state of this device's own logs, at a cost that does not depend on other logs."""
        return list(self._durability.own_logs(self.revocations))

    def status(self, now: float) -> NodeStatus:
        """Return a snapshot of local contents, each peer's sync progress, and the replicas of our own logs."""
        return self._progress.status(self._links, self._offers(), self.own_replicas(), now)

    def sync_status(self, now: float) -> NodeStatus:
        """Return :meth:`status` without `own_logs`, of which an office has thousands."""
        return self._progress.status(self._links, self._offers(), (), now)

    def peer_progress(self, link: int, now: float) -> PeerProgress:
        """Return the part of :meth:`status` that describes one of :attr:`links`."""
        return self._progress.status({link: self._links[link]}, self._offers(), (), now).peers[0]

    def peers_in_step(self) -> list[DeviceCertificate]:
        """Return the peers that are `in_step` in :meth:`status`, without counting what the others lack."""
        return self._progress.peers_in_step(self._links, self._offers())

    def _offers(self) -> Iterator[PeerOffer]:
        return (PeerOffer(log_id, link, target) for log_id, link, target in self._fetches.offers())

    # -- Events, links and messages --------------------------------------------------------------------------------

    def _on_event(self, event: events.Event, now: float, effects: list[Effect]) -> None:
        assert not isinstance(event, events.Received), "messages may be deferred, so `handle` receives them"
        match event:
            case events.Tick():
                self._tick(now, effects)
            case events.OwnAppended(batch):
                self._ingester.append_own(batch, effects)
            case events.BatchImported(genesis, batch):
                self._ingester.offer(genesis, batch, effects)
            case events.ReadBackDone(token, entries):
                self._ingester.on_read_back(token, entries, effects)
            case events.SignatureFailed(log_id, seq):
                self._ingester.distrust(log_id, seq, effects)
            case events.RevocationImported(statement):
                self._ingester.revoke(statement, effects)
            case events.LinkUp():
                self._link_up(event, now, effects)
            case events.LinkSlow(link):
                if link in self._links:
                    self._fetches.link_slow(link, now)
                    self._anti_entropy.link_slow(link, now)
            case events.LinkDown(link):
                self._handle_last_messages(link, now, effects)
                self._forget(link)
            case events.Located():
                self._on_located(event)
            case events.Stored(heights):
                effects += self._durability.on_stored(heights, self.links)
            case events.ZoneChanged(zone):
                self.zone = zone
                for link in list(self._links):
                    self._drop(link, CloseReason(Cause.ZONE_CHANGED), effects, blame_peer=False)

    def _drop(self, link_id: int, reason: CloseReason, effects: list[Effect], *, blame_peer: bool = True) -> None:
        self._forget(link_id)
        effects.append(Send(link_id, messages.encode_message(messages.Bye(reason.text))))
        effects.append(events.Close(link_id, reason, blame_peer))

    def _link_up(self, event: events.LinkUp, now: float, effects: list[Effect]) -> None:
        link_id, peer, session = event.link, event.peer, Session(self._root.venue_id)
        self._links[link_id] = PeerState(peer, session, now, now)
        self._timer_at = min(self._timer_at, now + KEEPALIVE_S)
        effects += build_notices(link_id, self._identity.serial, self.revocations)
        if peer.serial in self.revocations:
            self._refuse_revoked(link_id, effects)
        elif not self._adopts_zone_of(peer):
            self._send_hello(link_id, plain_zone(self.zone), effects)

    def _adopts_zone_of(self, peer: DeviceCertificate) -> bool:
        """The office answers a device's hello with the same zone, so that those that refuse other zones admit it."""
        return self._identity.roles == {Role.MANAGER} and peer.roles != {Role.MANAGER}

    def _send_hello(self, link_id: int, zone: str, effects: list[Effect]) -> None:
        link, digest = self._links[link_id], self.frontier.main_digest()
        self._durability.link_up(link_id, digest)
        self._anti_entropy.link_up(link_id, digest, leads=self._identity.serial <= link.peer.serial)
        effects.append(Send(link_id, link.session.hello(zone, digest, self.frontier.quarantine_digest())))

    def _drop_revoked(self, effects: list[Effect]) -> None:
        """Close the links to revoked peers, and cancel the transfers to them, if `effects` has a revocation."""
        if not any(isinstance(effect, events.Revoked) for effect in effects):
            return
        revoked_links = {link_id for link_id, link in self._links.items() if link.peer.serial in self.revocations}
        effects[:] = [
            effect for effect in effects if not isinstance(effect, events.Serve) or effect.link not in revoked_links
        ]
        for link_id in sorted(revoked_links):
            self._refuse_revoked(link_id, effects)
        for link_id in self._links:
            effects += build_notices(link_id, self._identity.serial, self.revocations)

    def _refuse_revoked(self, link_id: int, effects: list[Effect]) -> None:
        link = self._links[link_id]
        effects += build_notices(link_id, link.peer.serial, self.revocations)
        self._drop(link_id, CloseReason(Cause.REVOKED, (link.peer.name,)), effects)

    def _forget(self, link_id: int) -> None:
        if self._links.pop(link_id, None) is not None:
            self._trees.link_down(link_id)
        self._progress.link_down(link_id)
        self._durability.link_down(link_id)
        self._anti_entropy.link_down(link_id)
        self._fetches.link_down(link_id)
        self.waits.surveyor.link_down(link_id)

    def _receive(self, link_id: int, data: bytes, now: float, effects: list[Effect]) -> bool:
        """Handle or defer the messages that `data` completes. Return True if there were some, and all now wait."""
        link = self._links.get(link_id)
        if link is None:
            return False
        link.received_at = now
        try:
            received = link.session.receive(data)
        except PeerError as error:
            self._drop(link_id, CloseReason(Cause.OTHER, (str(error),)), effects)
            return False
        due = [item for message in received for item in self._deferred.add(link_id, message, now)]
        if due:
            self.inbox.extend(due)
            self._handle_step(now, effects, decoded_bytes=len(data))
        return bool(received) and not due

    def _handle_step(self, now: float, effects: list[Effect], *, decoded_bytes: int = 0) -> None:
        self._stepped_at = now
        for link_id, message in self.inbox.take_step(decoded_bytes):
            link = self._links.get(link_id)
            if link is None:
                continue
            link.received_at = now  # The link was not read while this message waited.
            if not self.waits.intercept(link_id, message, now, effects):
                try:
                    self._on_message(link_id, link, message, now, effects)
                except PeerError as error:
                    self._drop(link_id, CloseReason(Cause.OTHER, (str(error),)), effects)

    def _handle_last_messages(self, link_id: int, now: float, effects: list[Effect]) -> None:
        """Handle what a link delivered before it ended, because the messages of a forgotten link are discarded."""
        self.inbox.extend(self._deferred.take(now))
        while self.inbox.has_link(link_id):
            self._handle_step(now, effects)
        effects[:] = [effect for effect in effects if not (isinstance(effect, _NEED_LINK) and effect.link == link_id)]

    def _on_message(  # noqa: C901 - one case per message type
        self, link_id: int, link: PeerState, message: messages.Message, now: float, effects: list[Effect]
    ) -> None:
        match message:
            case messages.BatchMessage():
                self._on_batch(link_id, link, message, now, effects)
            case messages.Hello():
                self._on_hello(link_id, link, message, now, effects)
            case messages.Digest(digest, quarantine_digest):
                self._anti_entropy.on_digest(link_id, digest, quarantine_digest, now, effects)
            case messages.Buckets() | messages.BucketLogs() | messages.SummaryRequest() | messages.FrontierPart():
                self._anti_entropy.receive(link_id, message, now, effects)
            case messages.Announce():
                self._anti_entropy.on_announce(link_id, message)
                self._plumtree.on_announce(link_id, message, effects)
            case messages.Want():
                self._on_want(link_id, link, message, effects)
            case messages.Missing(log_id, target):
                self._fetches.on_missing(link_id, log_id, target)
                self._trees.remove_parent(link_id, log_id)
            case messages.TransferPlan(log_id, entries, size):
                if log_id in link.awaiting_plan:
                    link.awaiting_plan.discard(log_id)
                    self._progress.on_plan(link_id, log_id, entries, size, now)
                    effects.append(events.PeerPlan(link_id, log_id, entries, size))
            case messages.Prune(log_id):
                link.eager.discard(log_id)
            case messages.DurableAck():
                self._durability.on_ack(link_id, message, link.peer)
            case messages.Contacts(contacts):
                effects.append(events.ContactsReceived(link_id, contacts))
            case messages.Clock():
                effects.append(events.ClockReceived(message, link.peer.name))
            case messages.RevocationNotice(body):
                statement = verify_notice(body, self._root, {self._identity.serial, link.peer.serial})
                self._ingester.revoke(statement, effects)
            case messages.Bye(reason):
                self._forget(link_id)
                effects.append(events.Close(link_id, parse_bye(reason), blame_peer=False))

    def _on_hello(
        self, link_id: int, link: PeerState, hello: messages.Hello, now: float, effects: list[Effect]
    ) -> None:
        if self.zone_bound and not accepts_zone(self.zone, frozenset(), hello.zone, link.peer.roles):
            reason = CloseReason(Cause.WRONG_ZONE, (repr(self.zone), repr(hello.zone)))
            self._drop(link_id, reason, effects, blame_peer=False)
            return
        if self._adopts_zone_of(link.peer):
            self._send_hello(link_id, hello.zone, effects)
        link.live, link.zone = True, hello.zone
        effects.append(events.PeerReady(link_id, link.peer))
        self._progress.on_hello(link_id, now)
        self.waits.barriers.on_hello(link.peer.name, now)
        effects += self._durability.on_hello(link_id, link.peer, hello.digest)
        self._anti_entropy.on_hello(link_id, hello.digest, hello.quarantine_digest, now, effects)

    def _on_want(self, link_id: int, link: PeerState, want: messages.Want, effects: list[Effect]) -> None:
        log = self.frontier.logs.get(want.log_id)
        branch = None if log is None else log.branch_to_serve(want.target)
        if log is None or branch is None or want.log_id in self.waits.holdback:
            effects.append(Send(link_id, messages.encode_message(messages.Missing(want.log_id, want.target))))
            return
        link.serving += 1
        if link.serving > WANTS_IN_FLIGHT_PER_LINK_MAX:
            raise PeerError(f"more than {WANTS_IN_FLIGHT_PER_LINK_MAX} wants open at once")
        self._plumtree.on_want(link_id, want, branch, effects)

    def _on_located(self, event: events.Located) -> None:
        link = self._links.get(event.link)
        if link is None:
            return
        link.serving = max(0, link.serving - 1)
        if event.locator and event.locator[0] != event.after:
            # The peer's newest entry is not on our chain, so it has a branch that we lack.
            self._fetches.offer(event.link, event.log_id, event.locator[0])

    # -- Batches ---------------------------------------------------------------------------------------------------

    def _on_batch(
        self, link_id: int, link: PeerState, message: messages.BatchMessage, now: float, effects: list[Effect]
    ) -> None:
        log_id = message.log_id
        entries = split_batch(message.count, message.blob)
        log = self.frontier.logs.get(log_id)
        genesis = log.genesis if log is not None else self._genesis_of(log_id, entries)
        if genesis is None:
            # The start of this log was refused. If that was only because it was empty, request it again.
            batch = validate_batch(log_id, entries, message.blob)
            self._fetches.offer(link_id, log_id, Position(batch.last_seq, batch.tip_id))
            return
        if log_id not in link.requested and genesis.certificate.log_key != link.peer.log_key:
            raise PeerError("unsolicited batch: the log was not requested, and the peer is not its author")
        batch = self.inbox.authenticate_part(link_id, message, entries, genesis.certificate.log_key)
        self._progress.on_batch(link_id, log_id, len(batch.ids), len(batch.blob), now)
        if log is None:
            verify_signature(genesis.entry, genesis.certificate.log_key)
        elif not self._trees.has_parent(log_id):
            self._newly_grafted.add(log_id)
        before = len(effects)
        if not self._ingester.offer(genesis, batch, effects):
            # The author is over quota. The relay is not at fault, but should stop pushing this log.
            self._fetches.on_batch(link_id, log_id, now)
            if batch.last_seq and log_id in link.requested and log_id not in link.pruned:
                link.pruned.add(log_id)
                effects.append(Send(link_id, messages.encode_message(messages.Prune(log_id))))
            return
        self._plumtree.mark_verified(batch)
        tip = Position(batch.last_seq, batch.tip_id)
        link.has[log_id] = max(tip, link.has.get(log_id, tip))
        is_new = any(isinstance(effect, events.Accepted | events.ReadBack) for effect in effects[before:])
        if is_new and (batch.first_seq <= link.requested.get(log_id, -1) or message.count > LIVE_ENTRIES_MAX):
            link.served_at = now
        self._fetches.on_batch(link_id, log_id, now, batch)
        stored = sum(len(effect.run.ids) for effect in effects[before:] if isinstance(effect, events.Accepted))
        if stored:
            self.heard_at[genesis.certificate.node] = now
        self.backlog_monitor.on_delivered(link.peer.serial, stored, now)
        self._plumtree.on_batch(link_id, batch, message.hops, now, effects, is_new=is_new)

    def _genesis_of(self, log_id: bytes, entries: list[bytes]) -> Genesis | None:
        """Return the genesis of an unknown log, or None if it was refused and is no longer in memory."""
        if entry_id(entries[0])[:LOG_ID_BYTES] != log_id:
            if self._admission.was_refused(log_id):
                return self.quotas.deferred(log_id)
            raise PeerError("batch of a log whose genesis is unknown")
        return parse_genesis(entries[0], self._root)

    # -- Requests and timers ---------------------------------------------------------------------------------------

    def _send_wants(self, now: float, effects: list[Effect]) -> None:
        if self._fetches.may_fetch:
            for fetch in self._fetches.take_due(now):
                self._plumtree.send_want(fetch.link, fetch.log_id, fetch.target, effects)
                self._timer_at = min(self._timer_at, now + WANT_RETRY_S)
        if self._trees.orphaned:
            self._plumtree.repair(now, effects)

    def _send_announcements(self, now: float, effects: list[Effect]) -> None:
        if self._ingester.new_heads:
            self._announcer.schedule(self._ingester.new_heads, self._links, now, self._newly_grafted)
            self._ingester.new_heads.clear()
            self._newly_grafted.clear()
        if now >= self._announcer.due_at:
            for link_id, announce in list(self._announcer.take_due(self._links, now)):
                self._links[link_id].sent_at = now
                effects.append(Send(link_id, messages.encode_message(announce)))

    def _tick(self, now: float, effects: list[Effect]) -> None:
        """Handle due messages, expire requests, close idle links, send keepalives and reset the timer."""
        if now >= self._deferred.due_at:
            self.inbox.extend(self._deferred.take(now))
        self._handle_step(now, effects)
        self._timer_at = self._fetches.expire(now)
        self.backlog_monitor.current(now)
        keepalive_due = any(link.live and now >= link.sent_at + KEEPALIVE_S for link in self._links.values())
        for link_id, link in list(self._links.items()):
            if now >= link.received_at + LINK_SILENCE_S_MAX and not self.inbox.has_link(link_id):
                self._drop(link_id, CloseReason(Cause.TIMED_OUT), effects, blame_peer=False)
                continue
            if keepalive_due and link.live and now >= link.sent_at + KEEPALIVE_S - KEEPALIVE_EARLY_S:
                self._anti_entropy.send_digest(link_id, now, effects)
            keepalive_at = link.sent_at + KEEPALIVE_S if link.live else math.inf
            self._timer_at = min(self._timer_at, keepalive_at, link.received_at + LINK_SILENCE_S_MAX)
