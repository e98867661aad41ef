"""The join server (`tapmesh venue welcome`), which enrols devices that present a one-time code.

A connection carries four messages (formats.join): secret, assigned name and roles, signing request, and response.
Certificates are issued one at a time through ordinary enrolment. The registry is the only record that a code was used.
"""

import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import trio

from mesh import limits
from mesh.core.certificate import DeviceCertificate
from mesh.core.enrolment import EnrolmentRequest, parse_request
from mesh.core.join_messages import encode_refusal
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.office.hosted import LEDGER_DIRECTORY, MOVED_FILE, HostedState, read_hosted_state
from mesh.office.join_codes import JoinOffice, open_office, read_code_records
from mesh.office.venue import enrol, repeat_response
from mesh.payments.formats import join
from mesh.payments.join.ledger_transfer import send_ledger
from mesh.payments.join.protocols import JOIN_PROTOCOL
from mesh.payments.remedies import Refusal, option
from mesh.payments.running.clock import read_time_zone
from mesh.shell.identity.authority import Authority
from mesh.shell.join.discovery import announce_server
from mesh.shell.join.server import JoinAcceptor
from mesh.shell.join.stream import ConnectionLost, JoinStream, receive_confirmation, send_confirmation, server_context
from mesh.shell.net.listeners import open_dual_stack_listeners
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import replace_file
from mesh.shell.system.interrupts import receive_signals
from mesh.shell.system.output import Output
from mesh.shell.system.runtime import SYSTEM_RUNTIME

WELCOME_PORT: Final = 7401
_RESPONSE_S_MAX: Final = 600.0
"""Long enough to send a large event's bootstrap bundle over a poor network."""

type ReleaseLedger = Callable[[Path, str], Awaitable[Path]]
"""Ends an event's hosted ledger in favour of the named device, and returns its final backup."""


@dataclass(frozen=True, slots=True)
class JoinServerOptions:
    listen: Endpoint
    mdns: bool
    interface: str | None
    until_all_joined: bool
    release_ledger: ReleaseLedger | None = None


@dataclass(slots=True)
class JoinServer:
    """The state shared by all connections."""

    venue: Path
    office: JoinOffice
    output: Output
    acceptor: JoinAcceptor
    changed: trio.Event = field(default_factory=trio.Event)
    """Set when a request has been answered, or has failed."""
    answering: int = 0
    """The number of requests in progress. A code counts as used before its device has the response."""
    release_ledger: ReleaseLedger | None = None
    _issuing: trio.Lock = field(default_factory=trio.Lock)

    def waiting(self) -> list[str]:
        """Return the names that have a valid, unused code."""
        return [place.name for place in unused_codes(self.office.authority)]

    async def exchange(self, connection: JoinStream, secret: bytes, address: str) -> None:
        assignment = await self._check_code(connection, secret, address)
        await connection.send(join.encode_assignment(assignment))
        data = await connection.receive(bytes_max=limits.REQUEST_BYTES_MAX)
        request = parse_request(data)
        self.answering += 1
        try:
            await self._answer(connection, address, assignment, request)
        finally:
            self.answering -= 1
            self.changed.set()

    async def _answer(
        self, connection: JoinStream, address: str, assignment: join.DeviceAssignment, request: EnrolmentRequest
    ) -> None:
        try:
            async with self._issuing:
                holder = self._check_request(assignment, request)
                ledger = await self._take_ledger(assignment)
                if holder is None:
                    certificate, response = await enrol(self.venue, request, assignment.roles)
                else:
                    certificate, response = await repeat_response(self.venue, holder.name)
            if len(response) > limits.ENROLMENT_BYTES_MAX:
                raise LocalError("the bootstrap bundle is too large for an enrolment response")
        except LocalError as error:
            text = f"{assignment.name!r} at {address} was not enrolled: {error}"
            self.output.emit("refused", text, name=assignment.name, address=address, reason=str(error))
            await connection.send(encode_refusal(str(error)))
            return
        await connection.send(response, timeout_s=_RESPONSE_S_MAX)
        await connection.send(join.encode_clock(SYSTEM_RUNTIME.unix_ms(), read_time_zone(SYSTEM_RUNTIME)))
        if Role.SETTLEMENT in assignment.roles:
            await send_ledger(connection, ledger)
        if ledger is not None:
            await receive_confirmation(connection)
            replace_file(ledger.with_name(MOVED_FILE), b"")
            await send_confirmation(connection)
        self._emit_joined(certificate, address, first=holder is None)

    async def _take_ledger(self, assignment: join.DeviceAssignment) -> Path | None:
        """Return the office's own ledger if this device takes it over. Raises `LocalError` to refuse."""
        if Role.SETTLEMENT not in assignment.roles:
            return None
        state = read_hosted_state(self.venue / LEDGER_DIRECTORY)
        if state in {HostedState.ABSENT, HostedState.MOVED, HostedState.REMOVED}:
            return None
        if state is HostedState.COPIED:
            raise LocalError(
                "the office's ledger was restored or copied, and its original may still be running. "
                "In the office, choose 'Resume on this computer', and try again"
            )
        if self.release_ledger is None:
            raise LocalError("only 'tapmesh office' can hand over the ledger that it keeps. Start it, and try again")
        return await self.release_ledger(self.venue, assignment.name)

    async def _check_code(self, connection: JoinStream, secret: bytes, address: str) -> join.DeviceAssignment:
        """Return the assignment that a secret grants, or refuse. Unknown secrets are refused after a delay."""
        record = join.find_line(self.office.lines(), self.office.authority.root.venue_id, secret)
        # Read the registry only for known codes, so that a guess costs the server less than the attacker.
        reason = join.code_refusal(
            record, [] if record is None else self.office.authority.active_devices(), time.time()
        )
        if record is not None and reason is None:
            return record.place
        assert reason is not None
        if record is None:
            await self.acceptor.penalise_wrong_code(address)
        await connection.send(encode_refusal(reason))
        raise ConnectionLost(reason)

    def _check_request(self, assignment: join.DeviceAssignment, request: EnrolmentRequest) -> DeviceCertificate | None:
        """Return the certificate that this request already has, if any. Raises `LocalError` to refuse."""
        holder = join.find_name_holder(assignment, self.office.authority.active_devices())
        reason = join.request_refusal(assignment, request, holder)
        if reason is None and not self.acceptor.guard.may_answer(request.log_key):
            reason = (
                f"{assignment.name!r} requested its enrolment response too many times; restart 'tapmesh venue welcome' "
                "to allow another attempt"
            )
        if reason is not None:
            raise LocalError(reason)
        return holder

    def _emit_joined(self, certificate: DeviceCertificate, address: str, *, first: bool) -> None:
        event = "joined" if first else "answered_again"
        done = "joined" if first else "repeated its request"
        left = self.waiting()
        text = (
            f"{certificate.name!r} {done} from {address}, fingerprint {certificate.fingerprint}; {len(left)} remaining"
        )
        self.output.emit(
            event,
            text,
            name=certificate.name,
            address=address,
            fingerprint=certificate.fingerprint,
            serial=str(certificate.serial),
            waiting=len(left),
        )


def unused_codes(authority: Authority) -> list[join.DeviceAssignment]:
    """Return the devices that have a valid, unused code."""
    issued, now_s = authority.active_devices(), time.time()
    records = read_code_records(authority)
    return [one.place for one in records if join.code_status(one, issued, now_s) is join.JoinCodeStatus.OPEN]


async def run_join_server(venue: Path, options: JoinServerOptions, output: Output) -> None:
    """Like :func:`serve_joins`, but also stop on a signal."""
    async with trio.open_nursery() as nursery:
        await nursery.start(_end_on_signal, nursery.cancel_scope)
        await serve_joins(venue, options, output)
        nursery.cancel_scope.cancel()


async def serve_joins(
    venue: Path,
    options: JoinServerOptions,
    output: Output,
    *,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until cancelled or, with `until_all_joined`, until no unused code remains. Reports its port."""
    office = open_office(venue)
    office.authority.require_up_to_date()
    acceptor = JoinAcceptor(server_context(office.authority.directory, [JOIN_PROTOCOL]), output.emit)
    server = JoinServer(venue, office, output, acceptor, release_ledger=options.release_ledger)
    listeners = await _listen(options.listen, options.interface)
    port: int = listeners[0].socket.getsockname()[1]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(acceptor.serve, listeners, server.exchange)
        if options.mdns:
            nursery.start_soon(_announce, office.welcome, listeners, port, options.interface, output)
        waiting = server.waiting()
        text = f"READY to enrol devices on port {port}. Waiting for: {', '.join(waiting) or 'none (no unused codes)'}"
        output.emit("ready", text, port=port, waiting=waiting)
        task_status.started(port)
        await _wait_until_done(server, all_joined=options.until_all_joined)
        nursery.cancel_scope.cancel()


async def _end_on_signal(scope: trio.CancelScope, *, task_status: trio.TaskStatus[None]) -> None:
    with receive_signals() as signals:
        task_status.started()
        async for _ in signals:
            scope.cancel()


async def _wait_until_done(server: JoinServer, *, all_joined: bool) -> None:
    while not all_joined or server.answering or server.waiting():
        await server.changed.wait()
        server.changed = trio.Event()


async def _announce(
    welcome: bytes, listeners: list[trio.SocketListener], port: int, interface: str | None, output: Output
) -> None:
    async with announce_server(welcome, listeners, interface) as problem:
        if problem is not None:
            text = (
                f"this office cannot be discovered automatically ({problem}): devices must join with --at "
                f"ADDRESS:{port}"
            )
            output.emit("note", text, text=text)
        await trio.sleep_forever()


async def _listen(listen: Endpoint, interface: str | None) -> list[trio.SocketListener]:
    try:
        return await open_dual_stack_listeners(listen.host, listen.port, interface)
    except OSError as error:
        problem = f"cannot listen on {listen} ({error.strerror}); no device was enrolled. Another office may be running"
        other = option("choose another address with --listen", "restart this one with another --join-port")
        raise Refusal(problem, " on this machine: stop it, or ", other) from error
