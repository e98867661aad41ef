"""The join server (`tapmesh venue welcome`), which enrols devices that present a one-time code.

A connection carries four messages (formats.join): secret, assigned name and roles, signing request, and response.
Certificates are issued one at a time through ordinary enrolment. The registry is the only record that a code was used.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, TypeAlias

import trio

from mesh import limits
from mesh.core.certificate import DeviceCertificate
from mesh.core.enrolment import EnrolmentRequest, parse_request
from mesh.core.kinds import Role
from mesh.errors import LocalError, PeerError, StorageError
from mesh.office.hosted import LEDGER_DIRECTORY, MOVED_FILE, HostedState, read_hosted_state
from mesh.office.join_codes import WELCOME_FILE, WELCOME_KEY_FILE, JoinOffice, open_office, read_code_records
from mesh.office.venue import enrol, repeat_response
from mesh.payments.formats import join
from mesh.payments.formats.join_guard import GuardAction, JoinGuard
from mesh.payments.join.discovery import announce_office
from mesh.payments.join.ledger_transfer import receive_confirmation, send_confirmation, send_ledger
from mesh.payments.join.stream import ConnectionLost, JoinStream, office_context
from mesh.payments.remedies import Refusal, option
from mesh.payments.running.clock import read_time_zone
from mesh.shell.identity.authority import Authority
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.net.listeners import open_dual_stack_listeners
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import replace_file
from mesh.shell.system.interrupts import receive_signals
from mesh.shell.system.output import Output
from mesh.shell.system.runtime import SYSTEM_RUNTIME

WELCOME_PORT: Final = 7401
_RESPONSE_S_MAX: Final = 600.0
"""Long enough to send a large event's bootstrap bundle over a poor network."""

ReleaseLedger: TypeAlias = Callable[[Path, str], Awaitable[Path]]
"""Ends an event's hosted ledger in favour of the named device, and returns its final backup."""


class TooManyWrongCodes(LocalError):
    """The server stops because of a suspected brute-force attack."""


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
    guard: JoinGuard = field(default_factory=JoinGuard)
    changed: trio.Event = field(default_factory=trio.Event)
    """Set when a request has been answered, or has failed."""
    answering: int = 0
    """The number of requests in progress. A code counts as used before its device has the response."""
    release_ledger: ReleaseLedger | None = None
    _issuing: trio.Lock = field(default_factory=trio.Lock)

    async def serve(self, stream: trio.SSLStream[trio.SocketStream]) -> None:
        address: str = stream.transport_stream.socket.getpeername()[0]
        connection = JoinStream(stream)
        try:
            if self.guard.admit(address):
                try:
                    await connection.open()
                    await self._join(connection, address)
                finally:
                    self.guard.leave(address)
        except PeerError as error:
            text = f"a join attempt from {address} failed: {error}"
            self.output.emit("failed", text, address=address, reason=str(error))
        finally:
            await connection.aclose()

    def waiting(self) -> list[str]:
        """Return the names that have a valid, unused code."""
        return [place.name for place in unused_codes(self.office.authority)]

    async def _join(self, connection: JoinStream, address: str) -> None:
        data = await connection.receive(bytes_max=limits.JOIN_ASK_BYTES_MAX, timeout_s=limits.JOIN_STEP_S_MAX)
        assignment = await self._check_code(connection, join.parse_secret(data), address)
        await connection.send(join.encode_assignment(assignment), timeout_s=limits.JOIN_STEP_S_MAX)
        data = await connection.receive(bytes_max=limits.REQUEST_BYTES_MAX, timeout_s=limits.JOIN_STEP_S_MAX)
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
                ledger = await self._take_ledger(connection, assignment)
                if holder is None:
                    certificate, response = await enrol(self.venue, request, assignment.roles)
                else:
                    certificate, response = await repeat_response(self.venue, holder.name)
            if len(response) > limits.ENROLMENT_BYTES_MAX:
                raise LocalError("the bootstrap bundle is too large for an enrolment response")
        except LocalError as error:
            text = f"{assignment.name!r} at {address} was not enrolled: {error}"
            self.output.emit("refused", text, name=assignment.name, address=address, reason=str(error))
            await connection.send(join.encode_refusal(str(error)), timeout_s=limits.JOIN_STEP_S_MAX)
            return
        await connection.send(response, timeout_s=_RESPONSE_S_MAX)
        if connection.carries_clock:
            clock = join.encode_clock(SYSTEM_RUNTIME.unix_ms(), read_time_zone(SYSTEM_RUNTIME))
            await connection.send(clock, timeout_s=limits.JOIN_STEP_S_MAX)
        if connection.carries_ledger and Role.SETTLEMENT in assignment.roles:
            await send_ledger(connection, ledger)
        if ledger is not None:
            await receive_confirmation(connection)
            replace_file(ledger.with_name(MOVED_FILE), b"")
            await send_confirmation(connection)
        self._emit_joined(certificate, address, first=holder is None)

    async def _take_ledger(self, connection: JoinStream, assignment: join.DeviceAssignment) -> Path | None:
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
        if not connection.carries_ledger:
            raise LocalError("this version of tapmesh cannot take over the office's ledger. Upgrade it, and try again")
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
            verdict = self.guard.wrong_code(address)
            text = f"WRONG CODE from {address}, {self.guard.wrong} so far: {verdict.value}"
            self.output.emit("wrong_code", text, address=address, wrong=self.guard.wrong, verdict=verdict.name)
            if verdict is GuardAction.CLOSE:
                raise TooManyWrongCodes(
                    f"somebody on this network is guessing codes: {self.guard.wrong} wrong codes. No guess succeeded. "
                    "Join the remaining devices on another network, or enrol them by file"
                )
            await trio.sleep(limits.JOIN_WRONG_CODE_PAUSE_S)
        await connection.send(join.encode_refusal(reason), timeout_s=limits.JOIN_STEP_S_MAX)
        raise ConnectionLost(reason)

    def _check_request(self, assignment: join.DeviceAssignment, request: EnrolmentRequest) -> DeviceCertificate | None:
        """Return the certificate that this request already has, if any. Raises `LocalError` to refuse."""
        holder = join.find_name_holder(assignment, self.office.authority.active_devices())
        reason = join.request_refusal(assignment, request, holder)
        if reason is None and not self.guard.may_answer(request.log_key):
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
    server = JoinServer(venue, office, output, release_ledger=options.release_ledger)
    context = office_context(office.authority.directory / WELCOME_FILE, office.authority.directory / WELCOME_KEY_FILE)
    listeners = await _listen(options.listen, options.interface)
    port: int = listeners[0].socket.getsockname()[1]
    async with trio.open_nursery() as nursery:

        async def accept(stream: trio.SocketStream) -> None:
            with ConnectionGuard(
                lambda text: output.emit("note", text, text=text), propagate=(StorageError, TooManyWrongCodes)
            ):
                await server.serve(trio.SSLStream(stream, context, server_side=True))

        nursery.start_soon(trio.serve_listeners, accept, listeners)
        if options.mdns:
            hosts = [listener.socket.getsockname()[0] for listener in listeners]
            nursery.start_soon(_announce, office.welcome, hosts, port, options.interface, output)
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


async def _announce(welcome: bytes, hosts: list[str], port: int, interface: str | None, output: Output) -> None:
    async with announce_office(welcome, hosts, port, interface) as problem:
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
