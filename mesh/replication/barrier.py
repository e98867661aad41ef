"""A sync barrier passes once two devices have exchanged the entries that they stored when it was created.

A :class:`Barrier` covers one link. A :class:`NamedBarrier` covers any path to a device: its request is flooded, and the
reply retraces the path. Each node passes a barrier with the sender of either before it acts on it, so the entries have
travelled ahead of them. Both are a `Want` for a reserved log id.
"""

import hashlib
import math
from collections.abc import Callable
from typing import Final

from mesh.core.entry import LOG_ID_BYTES, Position
from mesh.replication.messages import Digest, Want
from mesh.replication.survey import Survey, Surveyor

POLL_S: Final = 0.05
RETRY_S_MAX: Final = 4.0
SURVEY_STALE_S: Final = 3 * RETRY_S_MAX
NONCE_BYTES: Final = 16
RELAYED_MAX: Final = 1024
"""Requests that a node remembers. One that it has forgotten starts again with the next attempt."""
REQUEST: Final = (1).to_bytes(LOG_ID_BYTES, "big")
REPLY: Final = (2).to_bytes(LOG_ID_BYTES, "big")


class Barrier:
    """A barrier on one live link. It makes progress only while it is polled, so it needs no cancelling."""

    def __init__(self, surveyor: Surveyor, link: int, now: float) -> None:
        self._surveyor, self._link, self.started_at = surveyor, link, now
        self._first = self._latest = surveyor.request(link)
        self._previous: Survey | None = None
        self._version = surveyor.frontier.version
        self._surveyed_at, self._retry_at = now, math.inf
        self._requested_at = self._previous_requested_at = now
        self._unsent = math.inf
        self.has_passed = False

    @property
    def is_connected(self) -> bool:
        return self._link in self._surveyor.links

    @property
    def quarantine_differs(self) -> bool:
        """Once the barrier has passed: True if one end has refused entries of a quarantined log."""
        return self._completed.their_quarantine is not None

    @property
    def _completed(self) -> Survey:
        return self._latest if self._latest.is_done else self._previous or self._first

    def progress(self, now: float) -> object:
        """Return a value that changes when awaited entries arrive at either end, for detecting a stall."""
        frontier = self._surveyor.frontier
        confirmed = self._first.peer.confirmed
        to_receive = sum(frontier.missing_entries(log_id, head.seq) for log_id, head in self._first.theirs.items())
        known_as_of = self._requested_at if self._latest.is_done else self._previous_requested_at
        if not to_receive and now - known_as_of > SURVEY_STALE_S:
            # Surveys are queued behind a slow upload, so only the peer's keepalives show that it is arriving.
            return self._first.peer.digest, frontier.quarantine_digest()
        to_send = sum(max(0, seq - confirmed.get(log_id, -1)) for log_id, seq in self._first.ours.items())
        logs_to_send = self._first.ours.keys() & self._completed.ours
        return to_receive, to_send, logs_to_send, frontier.quarantine_digest(), self._completed.their_quarantine

    def poll(self, now: float, must_deliver: Callable[[bytes], bool] = lambda log_id: True) -> bool:
        """Return True once the barrier has passed. `must_deliver` selects the logs that the peer must receive."""
        if self.has_passed or not self._first.is_done:
            return self.has_passed
        if self._latest.is_done and self._retry_at == math.inf:
            # Surveys take precedence over entries, so leave a slow link time for those.
            self._retry_at = now + (now - self._surveyed_at) + min(RETRY_S_MAX, (now - self.started_at) / 4)
        surveyor, frontier = self._surveyor, self._surveyor.frontier
        if any(self._is_awaited(log_id, head) for log_id, head in reversed(self._first.theirs.items())):
            return False
        is_settled = surveyor.is_quarantine_settled([self._previous, self._latest] if self._previous else [self._first])
        if is_settled and all(self._is_delivered(log_id) for log_id in self._first.ours if must_deliver(log_id)):
            self.has_passed = True
            # The caller may exit now, while the peer waits for a barrier of its own.
            surveyor.send(self._link, Digest(frontier.main_digest(), frontier.quarantine_digest()))
        elif now >= self._retry_at and self.is_connected:
            self._survey_again(now)
        return self.has_passed

    def _survey_again(self, now: float) -> None:
        """Skip a turn while the peer is still requesting our logs, because each survey lists all that remain."""
        unsent = sum(log_id not in self._first.peer.has for log_id in self._first.ours)
        if not 0 < unsent < self._unsent:
            self._previous, self._latest = self._latest, self._surveyor.request(self._link)
            self._previous_requested_at = self._requested_at
            self._requested_at = now
        self._unsent, self._surveyed_at, self._retry_at = unsent, now, math.inf

    def _is_awaited(self, log_id: bytes, head: Position) -> bool:
        log = self._surveyor.frontier.logs.get(log_id)
        heads = () if log is None else log.heads()
        is_rival = len(heads) == 1 and heads[0].seq == head.seq and heads[0] != head
        is_unknown_fork = is_rival and self._surveyor.would_store(log_id, head)
        return is_unknown_fork or self._surveyor.lacks(log_id, head)

    def _is_delivered(self, log_id: bytes) -> bool:
        """Surveys omit quarantined logs, which the peer may refuse."""
        peer = self._first.peer
        return (
            peer.matched_version >= self._version
            or peer.confirmed.get(log_id, -1) >= self._first.ours[log_id]
            or (self._latest.is_done and log_id not in self._latest.ours)
        )


class NamedBarrier:
    """One node's part of a barrier with a named device. `token` is a nonce followed by :func:`hash_name`."""

    def __init__(self, surveyor: Surveyor, token: bytes) -> None:
        self._surveyor, self.token = surveyor, token
        self.has_passed = False
        self._attempt = self._handled_attempt = 0
        self._requester: int | None = None
        self._upstream: Barrier | None = None
        """With the requester. The origin has none."""
        self._downstream: dict[int, Barrier] = {}
        """With the named device, and with peers that have replied."""

    def retry(self) -> None:
        """Flood the request from here, unless the device is connected directly."""
        self._attempt += 1

    def on_request(self, link: int, attempt: int, now: float) -> None:
        if attempt > self._attempt:
            self._attempt, self._requester = attempt, link
            if self._upstream is None or not (self._upstream.has_passed or self._upstream.is_connected):
                self._upstream = Barrier(self._surveyor, link, now)

    def add_route(self, link: int, now: float) -> None:
        if link not in self._downstream:
            self._downstream[link] = Barrier(self._surveyor, link, now)

    def advance(self, now: float) -> bool:
        """Take the next steps. Return False if there are none until a message arrives or a peer connects."""
        if self._upstream is not None and not self._upstream.poll(now):
            return self._upstream.is_connected
        links = self._surveyor.live_links()
        if not self.has_passed:
            for link, state in links.items():
                if self.token.endswith(hash_name(state.peer.name)):
                    self.add_route(link, now)
            self.has_passed = any(barrier.poll(now) for barrier in self._downstream.values())
        self._downstream = {link: b for link, b in self._downstream.items() if link in links and not self.has_passed}
        if self._handled_attempt < self._attempt and not self._downstream:
            self._handled_attempt = self._attempt
            for link in () if self.has_passed else sorted(links.keys() - {self._requester}):
                self._surveyor.send(link, Want(REQUEST, Position(self._attempt, self.token), ()))
        if self.has_passed and self._requester is not None:
            self._surveyor.send(self._requester, Want(REPLY, Position(0, self.token), ()))
            self._requester = None
        return bool(self._downstream)


def hash_name(name: str) -> bytes:
    return hashlib.sha256(name.encode()).digest()[NONCE_BYTES:]


class BarrierRelay:
    """Dispatches requests and replies to a node's named barriers, and advances those of other devices."""

    def __init__(self, surveyor: Surveyor) -> None:
        self._surveyor = surveyor
        self.own: dict[bytes, NamedBarrier] = {}
        """By token: the barriers that originate here. Their creator advances and removes them."""
        self._relayed: dict[bytes, NamedBarrier] = {}
        self._active: dict[bytes, NamedBarrier] = {}
        self.due_at = math.inf

    def on_hello(self, name: str, now: float) -> None:
        """Resume the barriers with a device, whose turn at a hub may come while the requester is disconnected."""
        suffix = hash_name(name)
        for token in (token for token in self._relayed if token.endswith(suffix)):
            self._activate(token, now)

    def on_want(self, link: int, want: Want, now: float) -> None:
        attempt, token = want.target.seq, want.target.id
        if want.log_id == REQUEST and token not in self.own:
            self._relayed[token] = self._relayed.pop(token, NamedBarrier(self._surveyor, token))
            self._relayed[token].on_request(link, attempt, now)
            if len(self._relayed) > RELAYED_MAX:
                self._active.pop(self._relayed.pop(next(iter(self._relayed))).token, None)
        elif want.log_id == REPLY and (barrier := self.own.get(token) or self._relayed.get(token)):
            barrier.add_route(link, now)
        if token in self._relayed:
            self._activate(token, now)

    def _activate(self, token: bytes, now: float) -> None:
        self._active[token], self.due_at = self._relayed[token], min(self.due_at, now + POLL_S)

    def advance(self, now: float) -> None:
        self._active = {token: barrier for token, barrier in self._active.items() if barrier.advance(now)}
        self.due_at = now + POLL_S if self._active else math.inf
