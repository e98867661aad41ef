"""The courier page of a member. No ledger acknowledges entries, so each member's summary shows what has arrived."""

from collections.abc import Sequence
from functools import partial
from typing import Final

import trio

from mesh.core.entry import decode_entry
from mesh.core.lineage import log_order
from mesh.courier.endpoints import Endpoints, is_allowed_host
from mesh.courier.exchange import DeviceState
from mesh.courier.messages import InventoryRequest
from mesh.courier.page import load_page
from mesh.courier.policy import Amount
from mesh.courier.snapshot import LogSnapshot, Tier
from mesh.errors import LocalError
from mesh.limits import ZONE_CHARS_MAX
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE
from mesh.node.keyring import MemberKeyring
from mesh.replication.frontier import LogState
from mesh.shell.net.network import Endpoint
from mesh.shell.system.output import Json
from mesh.shell.system.sockets import describe_errno

_PORTS: Final = range(65_536)


class MemberPolicy:
    """A `mesh.courier.policy.Policy` that sends control logs first, and each author's logs oldest first."""

    def __init__(self, host: IndexHost) -> None:
        self.keys = MemberKeyring(host)

    def classify(self, log: LogState, *, is_suspect: bool) -> LogSnapshot:
        tier = Tier.BACKLOG if log.genesis.lane is APPLICATION_LANE else Tier.URGENT
        return LogSnapshot(log, tier, is_suspect=is_suspect, order=log_order(log.genesis)[:2])

    def amount_at_risk(self, entries: Sequence[bytes]) -> Amount:
        return Amount(sum(decode_entry(entry).seq > 0 for entry in entries))


class _MemberEndpoints(Endpoints):
    """Each member is a zone of its own, named by its serial, because it may have no link to any other."""

    summary_bytes_max = 4 * 1024 * 1024  # Each run adds a log. This is room for 70,000.

    def __init__(self, host: IndexHost) -> None:
        self._host, self._policy = host, MemberPolicy(host)
        super().__init__(host, self._policy, load_page(__package__), {})
        self._zone = _zone_of(host.certificate.serial)

    def _describe_device(self) -> dict[str, Json]:
        node = self._device.node
        return super()._describe_device() | {
            "zone": self._zone,
            "can_seal": self._keys.can_encrypt,
            "revoked": [_zone_of(serial) for serial in node.revocations.serials()],
            "full": [log_id.hex() for log_id in node.frontier.stored_quarantined() if node.is_full(log_id)],
        }

    async def _plan_visit(self, request: InventoryRequest) -> dict[str, Json]:
        if problem := self._policy.keys.problem:
            self._host.errors.report("phones", problem)
        else:
            self._host.errors.clear("phones")
        snapshot, held_back = await self.chunks.snapshot(), self._host.node.waits.holdback
        logs = {log_id: log for log_id, log in snapshot.items() if log_id not in held_back}
        state = DeviceState(logs, self._zone, self._keys.can_encrypt, has_rotated=False, keeps_order=True)
        _, transfers = await self._plan_transfers(state, request)
        return transfers


def _zone_of(serial: int) -> str:
    return f"{serial:x}"[-ZONE_CHARS_MAX:]


async def serve_couriers(host: IndexHost, address: object, port: int) -> str:
    """Serve the page until the node closes, and return its URL."""
    if not isinstance(address, str) or port not in _PORTS or not is_allowed_host(str(Endpoint(address, port))):
        raise ValueError(f"{(address, port)!r} is not an IP address with a port from 0 to {_PORTS[-1]}")
    endpoints = _MemberEndpoints(host)
    try:
        listeners = await trio.open_tcp_listeners(port, host=address)
    except OSError as error:
        cause = describe_errno(error.errno) if error.errno and error.errno > 0 else error.strerror or error
        raise LocalError(f"cannot serve couriers at {Endpoint(address, port)}: {cause}") from error
    host.tasks.start_soon(partial(trio.serve_listeners, endpoints.handle_connection, listeners))
    return f"http://{Endpoint(address, listeners[0].socket.getsockname()[1])}/"
