"""Adversaries that violate the wire protocol or attack their own signer.

A device must disconnect from a peer that violates the protocol, since nothing else bounds that peer's input. A few
seconds after each violation, the adversary checks the link itself rather than the victim's state, and records it in
`GroundTruth.tolerated_violations` if it is still open.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from mesh.core import entry
from mesh.core.chain import NONCE_BYTES, encode_genesis
from mesh.core.issuance import issue_device
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.signing import RefusedToSign
from mesh.limits import LINK_SILENCE_S_MAX, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.replication.events import Serve
from mesh.replication.frontier import Segment
from mesh.replication.messages import Hello, Want, encode_message
from mesh.testing.adversaries.base import AdversaryProcess
from mesh.testing.scenario import Adversary
from mesh.testing.virtual.authority import make_impostor_authority
from mesh.testing.virtual.network import ConnectionEnd

ATTACK_INTERVAL_S: Final = (1.0, 4.0)
BAD_HELLO_PROBABILITY: Final = 0.4
GRACE_S: Final = 0.8 * LINK_SILENCE_S_MAX
"""Long enough for delivery over any working link, but before the idle timeout would close the link anyway."""
LARGE_FRAME_BYTES: Final = 100_000
UNKNOWN_KIND: Final = 4711
FORK_ATTEMPT_INTERVAL_S: Final = (2.0, 8.0)


class RuleBreaker(AdversaryProcess):
    """Commits one protocol violation per link at a time, and reconnects after being disconnected.

    Each attack returns a description of the violation, or "" if the victim need not disconnect.
    """

    kind = Adversary.RULE_BREAKER

    def setup(self) -> None:
        self._bad_hellos: dict[int, bytes] = {}
        """Bytes to send instead of `Hello`, by link. The link is muted afterwards."""
        self._mute: set[int] = set()
        self._awaiting_reaction: set[int] = set()
        """Links with a pending violation. A second one could mask the victim's tolerance of the first."""
        self._unsolicited: dict[int, bytes] = {}
        """The id of the log last sent unsolicited, by link."""
        self._requested: set[tuple[int, bytes | None]] = set()
        """The (link, log id) pairs that peers have requested."""
        self._attacks: tuple[Callable[[ConnectionEnd], str], ...] = (
            self._send_broken_chain,
            self._send_gap,
            self._send_unsigned_tip,
            self._send_non_canonical,
            self._send_trailing_byte,
            self._send_foreign_log,
            self._send_request_storm,
            self._send_unsolicited_batch,
        )

    def start(self) -> None:
        super().start()
        self.repeat(ATTACK_INTERVAL_S, self._attack)

    def _attack(self) -> None:
        links = [number for number in self.live_links() if number not in self._mute | self._awaiting_reaction]
        if links:
            end = self.links[self.attack_rng.choice(links)].end
            self._awaiting_reaction.add(end.number)
            violation = self.attack_rng.choice(self._attacks)(end)
            if violation:
                self._expect_disconnect(end, violation)
            else:
                self._awaiting_reaction.discard(end.number)

    def _expect_disconnect(self, end: ConnectionEnd, violation: str) -> None:
        """Record a tolerated violation if the link is still open after the grace period."""
        self.count_attack()

        def check_link() -> None:
            link = self.links.get(end.number)
            if end.in_flight or (link is not None and link.outbox.frames):
                # The violation may still be queued behind a request storm on a slow link.
                self.world.clock.after(GRACE_S, check_link)
                return
            self._awaiting_reaction.discard(end.number)
            victim = self.simulation.devices[end.other.owner]
            link_failed = end.silent or end.connection.broken or not end.up or not end.other.up
            asked_meanwhile = (end.number, self._unsolicited.get(end.number)) in self._requested
            if victim.is_honest and not link_failed and not asked_meanwhile:
                self.simulation.truth.tolerated_violations.append((victim.name, self.name, violation))

        self.world.clock.after(GRACE_S, check_link)

    # -- Invalid hellos --------------------------------------------------------------------------------------------

    def link_up(self, end: ConnectionEnd) -> None:
        if self.attack_rng.random() < BAD_HELLO_PROBABILITY and not self.simulation.is_healed:
            violation, hello = self._make_bad_hello()
            if violation:
                self._bad_hellos[end.number] = hello
                self._expect_disconnect(end, violation)
        super().link_up(end)

    def _make_bad_hello(self) -> tuple[str, bytes]:
        empty_digest = bytes(entry.ID_BYTES)
        match self.attack_rng.randrange(3):
            case 0:
                other = Hello(self.attack_rng.randbytes(len(self.root.venue_id)), self.node.zone, empty_digest)
                return "sent a hello for another venue", encode_message(other)
            case 1:
                return "sent an oversized first frame", LARGE_FRAME_BYTES.to_bytes(4, "big") + bytes(64)
            case _:
                return "", b""

    def _send(self, number: int, data: bytes) -> None:
        opening = self._bad_hellos.pop(number, None)
        if opening is not None:
            self._mute.add(number)
            super()._send(number, opening)
        elif number not in self._mute:
            super()._send(number, data)

    # -- Invalid batches -------------------------------------------------------------------------------------------

    def _fresh_log(self, entries: int = 4) -> list[bytes]:
        genesis = encode_genesis(
            self.enrolled.certificate.der, self.attack_rng.randbytes(NONCE_BYTES), Lane.TELEMETRY, []
        )
        return self.sign_chain(None, b"", [(Kind.GENESIS, genesis), *(self._filler() for _ in range(entries - 1))])

    def _filler(self) -> tuple[Kind, bytes]:
        """Return an entry that no view can decode."""
        return Kind.VENUE_CHANGE, self.attack_rng.randbytes(24)

    def _push(self, end: ConnectionEnd, entries: list[bytes]) -> None:
        self.push(end.number, entry.entry_id(entries[0])[: entry.LOG_ID_BYTES], entries)

    def _send_broken_chain(self, end: ConnectionEnd) -> str:
        entries = self._fresh_log()
        before = entry.Position(1, entry.entry_id(entries[1]))
        (entries[2],) = self.sign_chain(before, entry.entry_id(entries[0])[: entry.LOG_ID_BYTES], [self._filler()])
        self._push(end, entries)
        return "sent a batch with a broken hash chain"

    def _send_gap(self, end: ConnectionEnd) -> str:
        entries = self._fresh_log()
        self._push(end, [*entries[:2], entries[3]])
        return "sent a batch with a gap"

    def _send_unsigned_tip(self, end: ConnectionEnd) -> str:
        entries = self._fresh_log()
        entries[-1] = entries[-1][: -entry.SIGNATURE_BYTES] + self.attack_rng.randbytes(entry.SIGNATURE_BYTES)
        self._push(end, entries)
        return "sent a batch whose last signature is invalid"

    def _send_non_canonical(self, end: ConnectionEnd) -> str:
        """Send an entry whose version is encoded in two bytes instead of one: the same value with a different id."""
        entries = self._fresh_log()
        log_id, prev = entry.entry_id(entries[0])[: entry.LOG_ID_BYTES], entry.entry_id(entries[-1])
        payload = entry.encode_payload(
            log_id=log_id, seq=4, prev=prev, time_ms=self.wall_ms(), kind=UNKNOWN_KIND, body=b"long"
        )
        self._push(end, [*entries, self._signed(payload[:1] + b"\x18" + payload[1:])])
        return "sent a non-canonical entry"

    def _send_trailing_byte(self, end: ConnectionEnd) -> str:
        entries = self._fresh_log(2)
        log_id, prev = entry.entry_id(entries[0])[: entry.LOG_ID_BYTES], entry.entry_id(entries[-1])
        payload = entry.encode_payload(
            log_id=log_id, seq=2, prev=prev, time_ms=self.wall_ms(), kind=UNKNOWN_KIND, body=b"more"
        )
        self._push(end, [*entries, self._signed(payload + b"\x00")])
        return "sent an entry with a trailing byte"

    def _signed(self, payload: bytes) -> bytes:
        return payload + self.enrolled.sign_raw(entry.SIGNATURE_DOMAIN + payload)

    def _send_foreign_log(self, end: ConnectionEnd) -> str:
        """Send a log whose author has a till certificate from an impostor authority with the same venue name."""
        key, root = make_impostor_authority(self.simulation.authority.name)
        own = self.enrolled.certificate
        certificate = issue_device(
            key,
            root,
            name="stranger",
            link_key=self.enrolled.link_key.public_key().public_bytes_raw(),
            log_key=own.log_key,
            roles=frozenset({Role.TILL, Role.READER}),
            serial=1 + self.attack_rng.getrandbits(64),
        )
        genesis = encode_genesis(certificate.der, self.attack_rng.randbytes(NONCE_BYTES), Lane.MONEY, [])
        self._push(end, self.sign_chain(None, b"", [(Kind.GENESIS, genesis), self._filler()]))
        return "sent a log whose author was enrolled by another authority"

    # -- Request storms and unsolicited batches --------------------------------------------------------------------

    def _send_request_storm(self, end: ConnectionEnd) -> str:
        log = max(self.node.frontier.logs.values(), key=lambda log: (max(log.heads()).seq, log.log_id))
        requests = [encode_message(Want(log.log_id, max(log.heads()), ()))] * (3 * WANTS_IN_FLIGHT_PER_LINK_MAX)
        self._send(end.number, b"".join(requests))
        self.count_attack()
        return ""  # Only the victim knows how many requests were in flight at once.

    def _serve(self, number: int, effect: Serve) -> None:
        if not effect.pushed:
            self._requested.add((number, effect.log_id))
        super()._serve(number, effect)

    def _send_unsolicited_batch(self, end: ConnectionEnd) -> str:
        """Send the start of another device's log that the peer has not requested."""
        others = [
            log.log_id
            for log in self.storage.replica.logs()
            if (end.number, log.log_id) not in self._requested and 0 in {branch.number for branch in log.branches}
        ]
        if not others:
            return ""
        log_id = self.attack_rng.choice(sorted(others))
        entries = self.storage.replica.read_entries(log_id, Segment(0, 0, 0))
        self.push(end.number, log_id, entries)
        self._unsolicited[end.number] = log_id
        return "sent an unsolicited batch"


class CompromisedHost(AdversaryProcess):
    """A device whose program is compromised but whose key is behind a signer with fork protection.

    The program repeatedly requests a second signature for the latest seq and would publish the result. The signer must
    refuse, so the device never forks and must not be accused.
    """

    kind = Adversary.PUPPET
    publishes_fork_proofs = True

    def start(self) -> None:
        super().start()
        self.repeat(FORK_ATTEMPT_INTERVAL_S, self._try_to_fork)

    def _try_to_fork(self) -> None:
        links, money = self.live_links(), self.money_head()
        if self._appending or not links or money is None or money[1].seq == 0:
            return
        log_id, head = money
        chain = self.storage.own.read_entries(log_id, Segment(0, 0, head.seq - 1))
        prev = entry.entry_id(chain[-1]) if chain else entry.NO_PREV
        self.count_attack()
        try:
            rival = self.signer.sign_entry(
                log_id=log_id,
                seq=head.seq,
                prev=prev,
                time_ms=self.wall_ms(),
                kind=int(Kind.VENUE_CHANGE),
                body=self.attack_rng.randbytes(24),
            )
        except RefusedToSign:
            return
        for number in links:
            self.world.clock.after(0, partial(self.push, number, log_id, [*chain, rival]))
