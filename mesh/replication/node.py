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
from mesh.core.chain import Genesis, Run, check_run, parse_genesis, split_run, verify_tip
from mesh.core.entry import LOG_ID_BYTES, Position, entry_id, verify_signature
from mesh.core.kinds import Role
from mesh.core.quota import Quotas
from mesh.core.revocation import Revocations, parse_statement
from mesh.core.text import printable
from mesh.core.zone import accepts_zone, plain_zone
from mesh.errors import PeerError
from mesh.limits import KEEPALIVE_S, LINK_SILENCE_S_MAX, WANT_RETRY_S, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.replication.announcements import News
from mesh.replication.anti_entropy import Comparing
from mesh.replication.broadcast_tree import Feeders
from mesh.replication.durability import Backing
from mesh.replication.events import (
    Accepted,
    Brought,
    Close,
    Compared,
    Effect,
    Event,
    LinkDown,
    LinkSlow,
    LinkUp,
    Located,
    Met,
    Moved,
    OwnAppended,
    PeerPlan,
    ReadBack,
    Received,
    Revoked,
    Send,
    Serve,
    SignatureFailed,
    Stored,
    Tick,
)
from mesh.replication.fetch_scheduler import Wants
from mesh.replication.frontier import Branch, Frontier, LogState
from mesh.replication.ingest import Intake
from mesh.replication.messages import (
    Announce,
    BucketLogs,
    Buckets,
    Bye,
    Digest,
    FrontierPart,
    Hello,
    Kept,
    Message,
    Missing,
    Plan,
    Quiet,
    RunMessage,
    Tell,
    Want,
    encode_message,
)
from mesh.replication.peer import Neighbour
from mesh.replication.plumtree import Spreading
from mesh.replication.progress import Linked, NodeStatus, Offer, Progress
from mesh.replication.session import Session

KEEPALIVE_EARLY_S: Final = 0.25
"""Keepalives that are due so soon go with the one that is due now: a phone's radio wakes once for all its links."""


class UnwantedRun(PeerError):
    """A run that was neither asked for nor is its author's own."""


class UnknownLogPiece(PeerError):
    """A piece of a log whose genesis is not held: without it nobody can say whose it is."""


class WrongZone(PeerError):
    """A link between zones that neither end may bridge."""


class WantStorm(PeerError):
    """More wants than an honest peer keeps open."""


def _revoked(peer: DeviceCertificate) -> str:
    return f"{peer.name} was revoked by the venue's authority"


class Node:
    """The production core of every device; what it runs on (sockets, a simulator) is not its business."""

    def __init__(self, identity: DeviceCertificate, root: VenueRoot, zone: str) -> None:
        self.frontier = Frontier()
        self._intake = Intake(self.frontier, root)
        self._admission = self._intake.admission
        self._identity = identity
        self._root = root
        self.zone = zone
        self.zone_bound = False
        """Whether a role that bridges zones is not used: a courier on foot is in one zone at a time."""
        self._links: dict[int, Neighbour] = {}
        self._wants = Wants(self._needs_no_request)
        self._feeders = Feeders(self._intake.own)
        self._news = News(self.frontier, self._intake.own, identity.serial, self._feeders.hops)
        self._spreading = Spreading(self.frontier, self._links, self._intake.own, self._feeders, self._news)
        self._newly_fed: set[bytes] = set()
        """Held logs that nobody fed until the event at hand: most likely nobody around is fed them either."""
        self._progress = Progress(self.frontier)
        self._comparing = Comparing(self.frontier, self._links, self._intake, self._wants, self._progress)
        self._backing = Backing(self.frontier, self._intake.own, self._intake.contested_from)
        self._look_at = math.inf
        """When a want, a keepalive or a silent link may be due: never later than that, but it may be earlier."""

    # -- Interface -------------------------------------------------------------------------------------------------

    def handle(self, event: Event, now: float) -> list[Effect]:
        """Advance by one event. `now` is seconds on a monotonic clock of the caller's."""
        effects: list[Effect] = []
        match event:
            case Received(link, data):
                self._on_link(link, effects, lambda: self._receive(link, data, now, effects))
            case Tick():
                self._tick(now, effects)
            case OwnAppended() | Brought() | Compared() | SignatureFailed():
                self._take_from_here(event, effects)
            case LinkUp(link, peer):
                self._link_up(link, peer, now, effects)
            case LinkSlow(link):
                self._link_slow(link, now)
            case LinkDown(link):
                self._forget(link)
            case Located():
                self._located(event)
            case Stored(heights):
                effects += self._backing.stored(heights, self.links)
            case Moved(zone):
                self.zone = zone
                for link in list(self._links):
                    self._drop(link, "this device was carried to another zone", effects, blame_peer=False)
        if effects:
            if any(isinstance(effect, Revoked) for effect in effects):
                self._drop_revoked(effects)
            self._spreading.push(effects)
        self._ask(now, effects)
        self._tell_news(now, effects)
        self._comparing.go_on(now, effects, at_tick=isinstance(event, Tick))
        return effects

    def deadline(self) -> float:
        """When to send a :class:`Tick`; infinite where nothing will be due unless something else happens first."""
        return min(self._look_at, self._comparing.due_at, self._news.due_at)

    def wanted_bytes(self, link: int) -> int:
        """How many bytes of a link it takes until something can happen: fewer need not be brought as an event."""
        known = self._links.get(link)
        return 1 if known is None else known.session.wanted_bytes

    def restore(self, log_id: bytes, genesis: Genesis, branches: list[Branch], *, own: bool) -> list[Effect]:
        """Put back a log read from the store at start; it was checked when it was accepted."""
        effects: list[Effect] = []
        log = self.frontier.open_log(log_id, genesis)
        self._intake.opened(log)
        for branch in branches:
            # A copy, because the frontier thins out the tips that the caller checks stored runs against.
            self.frontier.restore_branch(log_id, replace(branch))
        if own:
            self._intake.own.add(log_id)
        self._intake.restored(log, effects)
        return effects

    def restore_usage(self, genesis: Genesis, run: Run) -> list[Effect]:
        """Count a restored run against its author's quota. Stored runs are never refused."""
        effects: list[Effect] = []
        self._admission.charge(genesis, run, effects)
        return effects

    def restore_control(self, run: Run) -> list[Effect]:
        """Look through a restored run of a control log for fork proofs and revocations."""
        effects: list[Effect] = []
        self._intake.read_control(run, effects)
        return effects

    def restore_statement(self, body: bytes) -> list[Effect]:
        """Put back a revocation that was kept apart from its entry, or raise a `PeerError` if it is none."""
        effects: list[Effect] = []
        self._intake.revoke(parse_statement(body, self._root), effects)
        return effects

    def restore_evidence(self, log_id: bytes, genesis: Genesis, entry: bytes) -> list[Effect]:
        """Put an entry back into its log that is left in a stored case only: perhaps nobody else has it any more."""
        effects: list[Effect] = []
        self._intake.offer(genesis, check_run(log_id, [entry]), effects)
        return effects

    def _take_from_here(self, event: OwnAppended | Brought | Compared | SignatureFailed, effects: list[Effect]) -> None:
        """Take in what comes from this device itself: its disk, its checks, and a person who stands beside it."""
        match event:
            case OwnAppended(run):
                self._intake.own_appended(run, effects)
            case Brought(genesis, run):
                self._intake.offer(genesis, run, effects)
            case Compared(token, entries):
                self._intake.compared(token, entries, effects)
            case SignatureFailed(log_id, seq):
                self._intake.contest(log_id, seq, effects)

    def _needs_no_request(self, log_id: bytes, target: Position, piece: bool) -> bool:
        return self.frontier.holds(log_id, target, piece) or self._admission.would_refuse(log_id, target)

    @property
    def quotas(self) -> Quotas:
        """Each device's quota usage at this node."""
        return self._admission.quotas

    @property
    def revocations(self) -> Revocations:
        """Who is out, by the authority's statements that were heard here."""
        return self._intake.revocations

    @property
    def contested_from(self) -> dict[bytes, int]:
        """From which seq on a log counts for nothing."""
        return self._intake.contested_from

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
        return self._wants.pending_logs()

    def status(self, now: float) -> NodeStatus:
        """What is held and what is not, who the peers are and how far each is, and who keeps this device's own logs."""
        links = [Linked(number, link.peer, link.zone, link.has) for number, link in self._links.items() if link.live]
        offers = (Offer(log_id, link, target) for log_id, link, target in self._wants.offers())
        return self._progress.status(links, offers, self._backing.own_logs(self.revocations), now)

    # -- Messages --------------------------------------------------------------------------------------------------

    def _on_link(self, number: int, effects: list[Effect], work: Callable[[], None]) -> None:
        if number not in self._links:
            return
        try:
            work()
        except PeerError as error:
            self._drop(number, str(error), effects)

    def _drop(self, number: int, reason: str, effects: list[Effect], *, blame_peer: bool = True) -> None:
        self._forget(number)
        effects.append(Send(number, encode_message(Bye(reason))))
        effects.append(Close(number, reason, blame_peer))

    def _link_up(self, number: int, peer: DeviceCertificate, now: float, effects: list[Effect]) -> None:
        session, digest = Session(self._root.venue_id), self.frontier.main_digest()
        self._backing.link_up(number, digest)
        self._links[number] = Neighbour(peer, session, now, now)
        self._look_at = min(self._look_at, now + KEEPALIVE_S)
        self._comparing.link_up(number, digest, leads=self._identity.serial <= peer.serial)
        if peer.serial in self.revocations:
            self._drop(number, _revoked(peer), effects)
        else:
            effects.append(Send(number, session.hello(plain_zone(self.zone), digest, self.frontier.aside_digest())))

    def _link_slow(self, number: int, now: float) -> None:
        if number in self._links:
            self._wants.link_slow(number, now)
            self._comparing.link_slow(number, now)

    def _drop_revoked(self, effects: list[Effect]) -> None:
        """The revoked set grew: no link to anybody in it is left open, and nothing more is served on it."""
        gone = {number for number, link in self._links.items() if link.peer.serial in self.revocations}
        effects[:] = [effect for effect in effects if not isinstance(effect, Serve) or effect.link not in gone]
        for number in sorted(gone):
            self._drop(number, _revoked(self._links[number].peer), effects)

    def _forget(self, number: int) -> None:
        if self._links.pop(number, None) is not None:
            self._feeders.link_down(number)
        self._progress.link_down(number)
        self._backing.link_down(number)
        self._comparing.link_down(number)
        self._wants.link_down(number)

    def _receive(self, number: int, data: bytes, now: float, effects: list[Effect]) -> None:
        link = self._links[number]
        link.heard = now
        for message in link.session.receive(data):
            self._on_message(number, link, message, now, effects)
            if number not in self._links:
                return

    def _on_message(self, number: int, link: Neighbour, message: Message, now: float, effects: list[Effect]) -> None:
        match message:
            case RunMessage():
                self._on_run(number, link, message, now, effects)
            case Hello(_, zone, digest, _, aside):
                roles = self._identity.roles - {Role.COURIER} if self.zone_bound else self._identity.roles
                if not accepts_zone(self.zone, roles, zone, link.peer.roles):
                    raise WrongZone(f"a {self.zone!r} node takes zone {zone!r} only from couriers and gateways")
                link.live, link.zone = True, zone
                effects.append(Met(number, link.peer))
                self._progress.met(number, now)
                effects += self._backing.met(number, link.peer, digest)
                self._comparing.met(number, digest, aside, now, effects)
            case Digest(digest, aside):
                self._comparing.heard(number, digest, aside, now, effects)
            case Buckets() | BucketLogs() | Tell() | FrontierPart():
                self._comparing.receive(number, message, effects)
            case Announce():
                self._comparing.announced(number, message)
                self._spreading.heard(number, message, effects)
            case Want():
                self._on_want(number, link, message, effects)
            case Missing(log_id, target):
                self._wants.failed(number, log_id, target)
                self._feeders.left(number, log_id)
            case Plan(log_id, entries, size):
                if log_id in link.unplanned:
                    link.unplanned.discard(log_id)
                    self._progress.planned(number, log_id, entries, size, now)
                    effects.append(PeerPlan(number, log_id, entries, size))
            case Quiet(log_id):
                link.fed.discard(log_id)
            case Kept():
                self._backing.heard(number, message, link.peer)
            case Bye(reason):
                self._forget(number)
                effects.append(Close(number, f"the peer said: {printable(reason)}", blame_peer=False))

    def _on_want(self, number: int, link: Neighbour, want: Want, effects: list[Effect]) -> None:
        log = self.frontier.logs.get(want.log_id)
        branch = None if log is None else self._branch_for(log, want.target)
        if log is None or branch is None:
            effects.append(Send(number, encode_message(Missing(want.log_id, want.target))))
            return
        link.serving += 1
        if link.serving > WANTS_IN_FLIGHT_PER_LINK_MAX:
            raise WantStorm(f"more than {WANTS_IN_FLIGHT_PER_LINK_MAX} wants open at once")
        first = branch.from_seq if not branch.attached else 0
        segments = tuple(log.path(branch, first, branch.head.seq))
        link.has[want.log_id] = branch.head
        self._spreading.feeds(number, want.log_id, effects)
        lane, hops = self._news.lane_of(log), self._feeders.hops(log.log_id)
        effects.append(Serve(number, want.log_id, segments, want.locator, lane, pushed=False, hops=hops))

    @staticmethod
    def _branch_for(log: LogState, target: Position) -> Branch | None:
        found = log.branch_of(target)
        if found is None and len(log.branches) == 1:
            (only,) = log.branches.values()
            found = only if only.head.seq >= target.seq else None
        return found

    def _located(self, event: Located) -> None:
        link = self._links.get(event.link)
        if link is None:
            return
        link.serving = max(0, link.serving - 1)
        for position in event.locator:
            if position == event.after:
                break
            # The peer holds this and our chain does not: a branch that we have not seen.
            self._wants.offer(event.link, event.log_id, position)
            break

    # -- Runs ------------------------------------------------------------------------------------------------------

    def _on_run(self, number: int, link: Neighbour, message: RunMessage, now: float, effects: list[Effect]) -> None:
        log_id = message.log_id
        entries = split_run(message.count, message.blob)
        log = self.frontier.logs.get(log_id)
        genesis = log.genesis if log is not None else self._genesis_of(log_id, entries)
        if genesis is None:
            # The start of this log was refused. If that was only because it was empty, request it again.
            run = check_run(log_id, entries, message.blob)
            self._wants.offer(number, log_id, Position(run.last_seq, run.tip_id))
            return
        if log_id not in link.asked and genesis.certificate.log_key != link.peer.log_key:
            raise UnwantedRun("a run that was neither asked for nor is its author's own")
        run = check_run(log_id, entries, message.blob)
        verify_tip(run, genesis.certificate.log_key)
        self._progress.arrived(number, log_id, message.count, len(message.blob), now)
        if log is None:
            verify_signature(genesis.entry, genesis.certificate.log_key)
        elif not self._feeders.is_fed(log_id):
            self._newly_fed.add(log_id)
        before = len(effects)
        if not self._intake.offer(genesis, run, effects):
            self._wants.progress(number, log_id, now)
            if run.last_seq and log_id in link.asked and log_id not in link.quieted:
                link.quieted.add(log_id)
                effects.append(Send(number, encode_message(Quiet(log_id))))
            return
        self._spreading.verified(run)
        tip = Position(run.last_seq, run.tip_id)
        link.has[log_id] = max(tip, link.has.get(log_id, tip))
        is_new = any(isinstance(effect, Accepted | ReadBack) for effect in effects[before:])
        self._wants.progress(number, log_id, now)
        self._spreading.arrived(number, run, message.hops, effects, is_new=is_new)

    def _genesis_of(self, log_id: bytes, entries: list[bytes]) -> Genesis | None:
        """Return the genesis of a log that is not held, or None if it was refused and is no longer in memory."""
        if entry_id(entries[0])[:LOG_ID_BYTES] != log_id:
            if self._admission.was_refused(log_id):
                return self.quotas.deferred(log_id)
            raise UnknownLogPiece("a piece of a log whose beginning is not held here")
        return parse_genesis(entries[0], self._root)

    # -- Own entries, news and time --------------------------------------------------------------------------------

    def _ask(self, now: float, effects: list[Effect]) -> None:
        if self._wants.may_ask:
            for ask in self._wants.next(now):
                self._spreading.want(ask.link, ask.log_id, ask.target, effects)
                self._look_at = min(self._look_at, now + WANT_RETRY_S)
        if self._feeders.unfed:
            self._spreading.find_feeders(effects)

    def _tell_news(self, now: float, effects: list[Effect]) -> None:
        if self._intake.new_heads:
            self._news.collect(self._intake.new_heads, self._links, now, self._newly_fed)
            self._intake.new_heads.clear()
            self._newly_fed.clear()
        if now >= self._news.due_at:
            for number, announce in list(self._news.due(self._links, now)):
                self._links[number].said = now
                effects.append(Send(number, encode_message(announce)))

    def _tick(self, now: float, effects: list[Effect]) -> None:
        """Do what is due. Whatever follows from it, and is asked for later in this event, has a moment of its own."""
        self._look_at = self._wants.expire(now)
        any_speaks = any(link.live and now >= link.said + KEEPALIVE_S for link in self._links.values())
        for number, link in list(self._links.items()):
            if now >= link.heard + LINK_SILENCE_S_MAX:
                self._drop(number, "nothing heard for too long", effects, blame_peer=False)
                continue
            if any_speaks and link.live and now >= link.said + KEEPALIVE_S - KEEPALIVE_EARLY_S:
                self._comparing.tell(number, now, effects)
            speaks_at = link.said + KEEPALIVE_S if link.live else math.inf
            self._look_at = min(self._look_at, speaks_at, link.heard + LINK_SILENCE_S_MAX)
