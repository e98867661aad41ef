"""The authority's side of joining with a code (docs/spec/join.md).

An invitation is a server with a certificate and a secret of its own. Neither is kept, so its code ends with it.
"""

import hmac
import secrets
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import trio

from mesh.core.codec import encode
from mesh.core.enrolment import EnrolmentRequest, parse_request
from mesh.core.join_code import SECRET_BYTES, JoinCode, welcome_pin
from mesh.core.join_messages import JOIN_VERSION, JoinRefused, encode_refusal
from mesh.errors import LocalError
from mesh.limits import REQUEST_BYTES_MAX
from mesh.node.approvals import overwrite_file
from mesh.node.calls import Calls, MakeCalls
from mesh.node.events import Invitation
from mesh.node.last_errors import LOGGER
from mesh.node.opening import ALL_INTERFACES
from mesh.shell.identity.authority import Authority as Registry
from mesh.shell.join.discovery import announce_server
from mesh.shell.join.server import JoinAcceptor
from mesh.shell.join.stream import JoinStream, receive_confirmation, server_context
from mesh.shell.join.welcome import ensure_welcome
from mesh.shell.net.listeners import open_dual_stack_listeners
from mesh.shell.net.network import Endpoint

MEMBER_PROTOCOL: Final = "tapmesh-member/1"


def unconfirmed_marker(registry: Registry, log_key: bytes) -> Path:
    """Return the file that exists while an invited member may lack its approval, and so may be invited again."""
    return registry.directory / f"{log_key.hex()}.unconfirmed"


class InvitationServer:
    """Admits one member. `approve` turns its request into an approval, or raises `LocalError`."""

    def __init__(self, registry: Registry, name: str, approve: Callable[[EnrolmentRequest], bytes]) -> None:
        self._registry = registry
        self._name = name
        self._approve = approve
        self._secret = secrets.token_bytes(SECRET_BYTES)
        with TemporaryDirectory(dir=registry.directory) as directory:
            self._welcome = ensure_welcome(Path(directory), registry.root.venue_id)
            context = server_context(Path(directory), [MEMBER_PROTOCOL])
        self._acceptor = JoinAcceptor(context, lambda _event, text, /, **_fields: LOGGER.warning("%s", text))
        self._approving = trio.Lock()
        self._approved: EnrolmentRequest | None = None
        self._has_joined = False
        self._serving = trio.CancelScope()
        self._ended = trio.Event()

    @asynccontextmanager
    async def open(
        self, listen: Endpoint, make_calls: MakeCalls, *, discover: bool, expires_s: float
    ) -> AsyncIterator[tuple[Invitation, Calls]]:
        """Serve until the member has joined, the code has expired or the block ends."""
        code = JoinCode(await trio.to_thread.run_sync(welcome_pin, self._welcome), self._secret)
        failure: BaseException | None = None
        async with trio.open_nursery() as nursery:
            try:
                port = await nursery.start(partial(self._serve, listen, discover=discover))
                self._serving.deadline = trio.current_time() + expires_s
                yield Invitation(str(code), port), make_calls(self._name)
            except (Exception, KeyboardInterrupt, SystemExit) as error:  # noqa: BLE001
                failure = error  # Raised below, where no nursery wraps it in a group.
            nursery.cancel_scope.cancel()
        if failure is not None:
            raise failure

    async def wait_joined(self) -> None:
        await self._ended.wait()
        if self._approved is None:
            raise TimeoutError(f"the invitation of {self._name!r} expired unused")
        if not self._has_joined:
            raise TimeoutError(
                f"{self._name!r} was approved but never confirmed; if it has not joined, invite it again"
            )

    async def _serve(self, listen: Endpoint, *, discover: bool, task_status: trio.TaskStatus[int]) -> None:
        interface = None if listen.host == ALL_INTERFACES else listen.host
        try:
            listeners = await open_dual_stack_listeners(listen.host, listen.port, interface)
        except OSError as error:
            raise LocalError(f"cannot listen on {listen}: {error.strerror}") from error
        async with AsyncExitStack() as stack:
            for listener in listeners:
                stack.enter_context(listener.socket)
            if discover:
                problem = await stack.enter_async_context(announce_server(self._welcome, listeners, interface))
                if problem is not None:
                    LOGGER.warning("%s must join by address, because mDNS failed: %s", self._name, problem)
            task_status.started(listeners[0].socket.getsockname()[1])
            with self._serving:
                await self._acceptor.serve(listeners, self._exchange)
        self._ended.set()

    async def _exchange(self, stream: JoinStream, secret: bytes, address: str) -> None:
        if not hmac.compare_digest(secret, self._secret):
            await self._acceptor.penalise_wrong_code(address)
            await stream.send(encode_refusal("the code is wrong; type it again"))
            return
        await stream.send(encode([JOIN_VERSION, self._name]))
        request = parse_request(await stream.receive(bytes_max=REQUEST_BYTES_MAX))
        try:
            async with self._approving:
                approval = await trio.to_thread.run_sync(self._answer, request)
        except LocalError as error:
            await stream.send(encode_refusal(str(error)))
            raise JoinRefused(str(error)) from error
        await stream.send(approval)
        await receive_confirmation(stream)
        unconfirmed_marker(self._registry, request.log_key).unlink(missing_ok=True)
        self._has_joined = True
        self._serving.cancel()

    def _answer(self, request: EnrolmentRequest) -> bytes:
        if request.name != self._name:
            raise LocalError(f"this code is for {self._name!r}, not for {request.name!r}")
        if self._approved not in {None, request}:
            raise LocalError("this code was already used with another directory")
        overwrite_file(unconfirmed_marker(self._registry, request.log_key), b"")
        approval = self._approve(request)
        self._approved = request
        return approval
