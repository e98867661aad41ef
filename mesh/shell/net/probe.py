"""The link test of `tapmesh doctor`: a TLS handshake, hellos, and more than a full TLS record in each direction.

The test uses ordinary wire messages: requests for a nonexistent log, each answered with `missing`. The peer
recognises a probe by ALPN and answers it apart from its links. A second handshake checks the ALPN name of links.
"""

import socket
import ssl
import threading
import time
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate, parse_device_certificate
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position
from mesh.core.kinds import Role
from mesh.core.zone import accepts_zone, plain_zone
from mesh.errors import PeerError
from mesh.limits import DIAL_S_MAX, HANDSHAKE_S_MAX
from mesh.replication.close_reasons import NO_ROOM, parse_bye
from mesh.replication.messages import Bye, Hello, Message, Missing, Want, encode_message
from mesh.replication.session import Session
from mesh.shell.identity.keys import Identity
from mesh.shell.net.tls import LINK_PROTOCOL, PROBE_PROTOCOL, NoCommonProtocol, client_context

PROBE_S_MAX: Final = 60.0
PROBE_BYTES_MAX: Final = 128 * 1024
"""The responder's limit on received bytes."""
_WANT: Final = Want(bytes(LOG_ID_BYTES), Position(0, bytes(ID_BYTES)), ())
_ANY_ZONE: Final = b"\xff" * ID_BYTES
"""In place of a digest in the responder's hello: it links to any zone."""
_WANTS_PER_ROUND: Final = 75
_ROUNDS: Final = 4
"""A round is three full packets each way, which a slow link carries within the peer's silence timeout."""
_PADDING: Final = ["-" * 250] * 12
"""Unused ALPN names that fill the first packets, so that even an unfinished handshake tests the path's MTU."""
_LARGE_PACKETS_LOST: Final = "small packets arrive, but full-size packets do not"
_FINISHED: Final = "this was a link test"


class ProbeVerdict(Enum):
    OK = "ok"
    PARTIAL = "partial"
    UNREACHABLE = "unreachable"
    OTHER_PROGRAM = "other_program"
    OTHER_EVENT = "other_event"
    OTHER_ZONE = "other_zone"
    OWN_IDENTITY = "own_identity"
    OUTDATED = "outdated"
    REFUSED = "refused"
    STALLED = "stalled"


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """A verdict, and its cause in words."""

    verdict: ProbeVerdict
    detail: str

    @property
    def is_usable(self) -> bool:
        """True if nothing was found that prevents a link."""
        return self.verdict in {ProbeVerdict.OK, ProbeVerdict.PARTIAL}


async def answer_probe(stream: trio.abc.Stream, venue_id: bytes, zone: str, *, zone_bound: bool = False) -> None:
    """Answer an authenticated probe until it ends or exceeds its bounds."""
    session, received = Session(venue_id), 0
    with trio.move_on_after(PROBE_S_MAX), suppress(trio.BrokenResourceError, trio.ClosedResourceError):
        await stream.send_all(session.hello(plain_zone(zone), bytes(ID_BYTES) if zone_bound else _ANY_ZONE))
        while received < PROBE_BYTES_MAX and (data := await stream.receive_some()):
            received += len(data)
            wants = [message for message in session.receive(bytes(data)) if isinstance(message, Want)]
            await stream.send_all(b"".join(encode_message(Missing(want.log_id, want.target)) for want in wants))


class _NoRoom(PeerError):
    """The peer is at its connection limit."""


class _Connection:
    """A blocking TLS client that, unlike `SSLSocket`, holds back its certificate until the first read or write."""

    def __init__(self, transport: socket.socket, context: ssl.SSLContext) -> None:
        self._transport, self._incoming, self._outgoing = transport, ssl.MemoryBIO(), ssl.MemoryBIO()
        self._deadline = time.monotonic() + PROBE_S_MAX
        self.tls = context.wrap_bio(self._incoming, self._outgoing)
        self._retry(self.tls.do_handshake)

    def send(self, *messages: Message) -> None:
        self.tls.write(b"".join(map(encode_message, messages)))
        self._transport.sendall(self._outgoing.read())

    def read(self) -> bytes:
        return self._retry(self.tls.read)

    def messages(self, session: Session) -> Iterator[Message]:
        """Yield what the peer sends; a bye or the end of the stream raises `PeerError`."""
        while data := self.read():
            for message in session.receive(data):
                if isinstance(message, Bye):
                    reason = parse_bye(message.reason)
                    raise _NoRoom if reason.cause in NO_ROOM else PeerError(reason.text)
                yield message
        raise PeerError("it closed the connection")

    def _retry[Result](self, operation: Callable[[], Result]) -> Result:
        while time.monotonic() < self._deadline:
            with suppress(ssl.SSLWantReadError):
                return operation()
            if self._outgoing.pending:
                self._transport.sendall(self._outgoing.read())
            if not (data := self._transport.recv(PROBE_BYTES_MAX)):
                raise ConnectionError("it closed the connection")
            self._incoming.write(data)
        raise TimeoutError


@dataclass(frozen=True, slots=True)
class Prober:
    """Tests addresses on behalf of one device. Safe to use from several threads."""

    identity: Identity
    zone: str | None
    """The device's zone; None if it is unknown and cannot be checked."""
    revoked: Container[int] = ()
    may_be_linked: Callable[[DeviceCertificate], bool] = field(default=lambda peer: False)
    """Returns True if the device's running program may have a link to this peer."""
    timeout_s: float = HANDSHAKE_S_MAX
    zone_bound: bool = False
    """True if the device keeps zones separate."""
    _locks: dict[int, threading.Lock] = field(default_factory=dict)
    """By serial number: simultaneous probes of one peer would replace each other."""

    def probe(self, host: str, port: int) -> ProbeResult:
        """Test one address. Network failures are results, not exceptions."""
        with suppress(TimeoutError):
            return self._attempt(host, port, _PADDING)
        try:
            result = self._attempt(host, port, [])
        except TimeoutError:
            detail = "the port is open, but the handshake timed out (another program, or large packets are lost)"
            return ProbeResult(ProbeVerdict.STALLED, detail)
        return (
            ProbeResult(ProbeVerdict.STALLED, _LARGE_PACKETS_LOST) if result.verdict is ProbeVerdict.PARTIAL else result
        )

    def _attempt(self, host: str, port: int, padding: list[str]) -> ProbeResult:
        """Connect once; raise `TimeoutError` if the handshake stalls."""
        context = client_context(self.identity)
        context.set_alpn_protocols([PROBE_PROTOCOL, *padding])
        try:
            transport = socket.create_connection((host, port), timeout=DIAL_S_MAX)
        except (OSError, UnicodeError) as error:
            return ProbeResult(
                ProbeVerdict.UNREACHABLE, f"cannot be reached ({getattr(error, 'strerror', '') or error})"
            )
        with transport:
            transport.settimeout(self.timeout_s)
            try:
                connection = _Connection(transport, context)
                peer = parse_device_certificate(connection.tls.getpeercert(binary_form=True) or b"", self.identity.root)
            except TimeoutError:
                raise
            except ssl.SSLCertVerificationError, PeerError:
                return ProbeResult(
                    ProbeVerdict.OTHER_EVENT, "its certificate belongs to another event or another program"
                )
            except OSError as error:
                detail = f"another program is listening there, not a mesh node ({getattr(error, 'reason', error)})"
                return ProbeResult(ProbeVerdict.OTHER_PROGRAM, detail)
            with self._locks.setdefault(peer.serial, threading.Lock()):
                result = self._test_peer(connection, peer)
        if result.verdict in {ProbeVerdict.OK, ProbeVerdict.OTHER_ZONE} and self._declines_links(host, port):
            return ProbeResult(ProbeVerdict.OUTDATED, str(NoCommonProtocol(peer)))
        return result

    def _declines_links(self, host: str, port: int) -> bool:
        """Begin a link's handshake. Leaving before our instance id replaces no link, and the peer reports nothing."""
        context = client_context(self.identity)
        context.set_alpn_protocols([LINK_PROTOCOL])
        with suppress(OSError), socket.create_connection((host, port), timeout=self.timeout_s) as transport:
            connection = _Connection(transport, context)
            if connection.tls.selected_alpn_protocol() is None:
                return True
            connection.read()
        return False

    def _test_peer(self, connection: _Connection, peer: DeviceCertificate) -> ProbeResult:
        knows_probes = connection.tls.selected_alpn_protocol() == PROBE_PROTOCOL
        if (result := self._check_certificate(peer)) is not None:
            if knows_probes:
                with suppress(OSError):
                    connection.send(Bye(_FINISHED))
            return result
        if not knows_probes:
            return ProbeResult(ProbeVerdict.OUTDATED, str(NoCommonProtocol(peer)))
        try:
            return self._exchange(connection, peer)
        except TimeoutError:
            return ProbeResult(ProbeVerdict.STALLED, f"{peer.name} stopped responding: {_LARGE_PACKETS_LOST}")
        except _NoRoom:
            detail = f"{peer.name} is at its connection limit: only the handshake was tested"
            return ProbeResult(ProbeVerdict.PARTIAL, detail)
        except (PeerError, OSError) as error:
            return ProbeResult(ProbeVerdict.REFUSED, f"{peer.name} closed the connection: {error}")

    def _check_certificate(self, peer: DeviceCertificate) -> ProbeResult | None:
        if peer.serial == self.identity.certificate.serial:
            return ProbeResult(ProbeVerdict.OWN_IDENTITY, "it has the same identity as this device")
        if peer.serial in self.revoked:
            return ProbeResult(ProbeVerdict.REFUSED, f"{peer.name} was revoked")
        if peer.roles == {Role.SETTLEMENT}:
            return ProbeResult(
                ProbeVerdict.OTHER_PROGRAM, f"{peer.name} is a settlement service: set it as `upstream`, not as `peer`"
            )
        return None

    def _exchange(self, connection: _Connection, peer: DeviceCertificate) -> ProbeResult:
        messages = connection.messages(Session(self.identity.root.venue_id))
        hello = next(messages)
        assert isinstance(hello, Hello), "the first message of a session must be Hello"
        own_roles = self.identity.certificate.roles
        zone = hello.zone if self.zone is None or own_roles == {Role.MANAGER} else self.zone
        is_separate = self.zone_bound or hello.digest != _ANY_ZONE
        # Between separate zones a courier is in one at a time, and the office is in all.
        may_cross = accepts_zone(zone, own_roles - {Role.COURIER}, hello.zone, peer.roles - {Role.COURIER})
        if is_separate and not may_cross and peer.roles != {Role.MANAGER} and not self.may_be_linked(peer):
            connection.send(Bye(_FINISHED))
            detail = f"{peer.name} is in another zone, {hello.zone!r}; this device is in {zone!r}"
            return ProbeResult(ProbeVerdict.OTHER_ZONE, detail)
        # The peer's digest is not echoed: it would conclude that this device has a replica of its sales.
        connection.send(
            Hello(hello.venue_id, plain_zone(zone), bytes(ID_BYTES), quarantine_digest=hello.quarantine_digest)
        )
        responses = (message for message in messages if isinstance(message, Missing))
        for _ in range(_ROUNDS):
            connection.send(*[_WANT] * _WANTS_PER_ROUND)
            for _ in range(_WANTS_PER_ROUND):
                next(responses)
        connection.send(Bye(_FINISHED))
        return ProbeResult(ProbeVerdict.OK, f"{peer.name} passed the connection test")
