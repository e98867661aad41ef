"""The settlement service's listener: mutual TLS 1.3, one task per connection, and connection limits."""

from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import nullcontext, suppress
from http import HTTPStatus
from typing import Final

import trio

from gateway.settlement.api.admission import RequestAdmission
from gateway.settlement.api.service import SettlementService, error_response, revoked_message
from gateway.settlement.storage.contacts import ContactLog
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.errors import LocalError, PeerError
from mesh.limits import HANDSHAKE_S_MAX, SETTLEMENT_CONNECTIONS_PER_DEVICE_MAX, UPSTREAM_BATCH_BYTES_MAX
from mesh.shell.identity.keys import Identity
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.net.listeners import open_dual_stack_listeners
from mesh.shell.net.tls import HandshakeRefused, handshake, server_context
from mesh.shell.system.process import raise_descriptor_limit
from mesh.web.connection_limit import ConnectionLimit, Slot
from mesh.web.http import Request, Response, serve_connection

SETTLEMENT_HANDSHAKES_MAX: Final = 512
"""Unauthenticated connections. After a restart of the service, all devices of a venue connect at once."""
_DESCRIPTORS_WANTED: Final = 16_384
_CLOSE_S: Final = 2.0


class AddressTaken(LocalError):
    """The listening address cannot be bound."""


def require_settlement(identity: Identity) -> None:
    """Raise `LocalError` unless this device may sign acknowledgements."""
    certificate = identity.certificate
    if Role.SETTLEMENT not in certificate.roles:
        roles = ", ".join(sorted(role.value for role in certificate.roles)) or "none"
        raise LocalError(
            f"{certificate.name!r} is not enrolled as settlement (its roles: {roles}), so devices would reject its "
            f"acknowledgements. Nothing was started: enrol a device with --role settlement and use its directory"
        )


async def listen(
    host: str, port: int, option: str = "--listen (or --shop)", *, interface: str | None = None
) -> list[trio.SocketListener]:
    """Bind the address, or raise :class:`AddressTaken`. Port 0 selects a free port."""
    try:
        return await open_dual_stack_listeners(host, port, interface)
    except OSError as error:
        raise AddressTaken(
            f"cannot listen on {host}:{port} ({error.strerror or error}). Nothing was started; every sale stays on the "
            f"devices until a service runs. Free the port, or choose another with {option}"
        ) from error


async def serve(
    service: SettlementService,
    identity: Identity,
    listeners: list[trio.SocketListener],
    contacts: ContactLog,
    report: Callable[[str], None],
    *,
    task_status: trio.TaskStatus[Callable[[], int]],
) -> None:
    """Serve until cancelled. `report` receives a message for each refused connection.

    `task_status` receives a function that counts the connected devices.
    """
    context = server_context(identity)
    admission = RequestAdmission()
    connected: defaultdict[int, deque[trio.CancelScope]] = defaultdict(deque)
    limits = defaultdict[int, ConnectionLimit](lambda: ConnectionLimit(SETTLEMENT_CONNECTIONS_PER_DEVICE_MAX))
    handshakes = ConnectionLimit(min(SETTLEMENT_HANDSHAKES_MAX, raise_descriptor_limit(_DESCRIPTORS_WANTED) // 3))

    def disconnect(serials: frozenset[int]) -> None:
        for scope in [scope for serial in serials for scope in connected[serial]]:
            scope.cancel()

    def count_connected() -> int:
        return sum(map(bool, connected.values()))

    async def authenticate(stream: trio.SSLStream[trio.SocketStream]) -> DeviceCertificate:
        """Return the peer's certificate. A flood evicts the oldest handshakes, so descriptors cannot run out."""
        try:
            with handshakes.slot(HANDSHAKE_S_MAX):
                return await handshake(stream, identity.root)
        except trio.TooSlowError:
            raise HandshakeRefused("TLS handshake timed out") from None

    async def serve_peer(stream: trio.SSLStream[trio.SocketStream], peer: DeviceCertificate) -> None:
        with trio.CancelScope() as scope:
            connected[peer.serial].append(scope)
            try:
                if peer.serial in service.revoked:
                    report(revoked_message(peer))
                    scope.deadline = trio.current_time() + _CLOSE_S  # Long enough to send the 403 response.
                with limits[peer.serial].slot() as slot:
                    await _serve_requests(service, admission, contacts, stream, peer, slot=slot)
            finally:
                connected[peer.serial].remove(scope)

    async def handle_connection(socket: trio.SocketStream) -> None:
        stream = trio.SSLStream(socket, context, server_side=True, https_compatible=True)
        with ConnectionGuard(report):
            try:
                await serve_peer(stream, await authenticate(stream))
            finally:
                with trio.move_on_after(_CLOSE_S), suppress(trio.BrokenResourceError):
                    await stream.aclose()

    service.on_revoked = disconnect
    async with trio.open_nursery() as nursery:
        nursery.start_soon(service.verify_signatures)
        task_status.started(count_connected)
        await trio.serve_listeners(handle_connection, listeners, handler_nursery=nursery)


async def _serve_requests(
    service: SettlementService,
    admission: RequestAdmission,
    contacts: ContactLog,
    stream: trio.SSLStream[trio.SocketStream],
    peer: DeviceCertificate,
    *,
    slot: Slot,
) -> None:
    async def handle(request: Request) -> Response:
        if peer.roles != {Role.MANAGER} and peer.serial not in service.revoked:
            contacts.record(peer.serial)
        # These take long without using the ledger's thread, and must not hold a turn that an upload is waiting for.
        turn = nullcontext() if request.path in {"/v1/ledger", "/v1/wait"} else admission.turn(peer.serial)
        try:
            async with turn:
                return await service.handle(request, peer)
        except PeerError as error:
            return error_response(HTTPStatus.BAD_REQUEST, str(error))

    await serve_connection(
        stream,
        handle,
        error_response,
        body_bytes_max=UPSTREAM_BATCH_BYTES_MAX,
        reserve=lambda _, body_bytes: admission.reserve_body(peer.serial, body_bytes),
        slot=slot,
    )
