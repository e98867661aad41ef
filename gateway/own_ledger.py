"""Runs the settlement service inside a gateway that has both roles, with the same key, lock and status socket.

The gateway uploads to it over TLS like any other, so the ledger's rules and its acknowledgements are the same.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from ipaddress import ip_address

import trio

from gateway.forwarding.plan import LOOPBACK, GatewayPlan
from gateway.settlement.api.app import ServiceEvents, ServiceOptions, serve_ledger
from gateway.settlement.api.metrics import SettlementMetrics
from gateway.settlement.api.server import AddressTaken, listen
from gateway.settlement.api.shop import listen_for_shop
from gateway.settlement.api.status import describe_process
from gateway.settlement.opening import locate_ledger
from gateway.takeover import stop_if_superseded
from gateway.upstreams.settlement import SettlementAddress
from mesh.payments.service.program import Program
from mesh.shell.identity.keys import LINK_KEY_FILE
from mesh.shell.identity.restore_detection import AuthorityOrigin, detect_origin
from mesh.shell.net.network import Endpoint
from mesh.shell.system.log_levels import Level


@asynccontextmanager
async def run_own_ledger(
    program: Program, plan: GatewayPlan, shop_port: int | None, *, new_epoch: bool
) -> AsyncIterator[SettlementAddress]:
    """Serve the ledger for the duration of the block, which begins once it is open or on standby. Yield its address."""
    identity, opened = program.device.identity, trio.Event()
    store = locate_ledger(identity.directory, identity.root)
    listeners = await _listen(program, plan)
    host, port = listeners[0].socket.getsockname()[:2]
    url = f"https://{Endpoint(host, port)}"
    bound = ip_address(host)
    local = SettlementAddress((LOOPBACK if bound.version == 4 else "::1") if bound.is_unspecified else host, port)
    if not (bound.is_unspecified or bound.is_loopback):  # That address may expire with its DHCP lease.
        listeners += await listen(LOOPBACK, 0, "--ledger-listen")
        local = SettlementAddress(*listeners[-1].socket.getsockname())

    def on_active(port: int) -> None:
        program.emit("ledger", f"running the ledger on {url}", address=url, port=port)
        opened.set()

    def on_standby(port: int, reason: str, level: Level) -> None:
        text = f"the ledger on {url} is on standby: {reason}"
        program.emit("standby", text, address=url, port=port, reason=reason, level=level)
        opened.set()

    def on_may_sleep(text: str) -> None:
        program.emit("may_sleep", text, text=text)

    note = partial(_note, program)
    events = ServiceEvents(note, on_active=on_active, on_standby=on_standby, on_may_sleep=on_may_sleep)
    program.device.settlement = partial(describe_process, events.state, identity.certificate)
    metrics = SettlementMetrics(program.monitor, events.state, identity.certificate, store.kind, in_gateway=True)
    shop = None if shop_port is None else partial(listen_for_shop, shop_port, identity.directory, program.output)
    is_in_office = detect_origin(identity.directory / LINK_KEY_FILE) is AuthorityOrigin.HERE
    options = ServiceOptions(
        new_epoch=new_epoch,
        listen_for_shop=shop,
        mdns=program.options.mdns and program.options.network,
        interface=program.options.interface,
        guard=partial(stop_if_superseded, program.device) if is_in_office else None,
    )
    store.add_collectors(program.monitor)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve_ledger, identity, store, listeners, events, metrics, options)
        await opened.wait()
        yield local
        nursery.cancel_scope.cancel()


async def _listen(program: Program, plan: GatewayPlan) -> list[trio.SocketListener]:
    assert plan.ledger is not None, "the gateway runs a ledger"
    bind = partial(listen, plan.ledger.host, option="--ledger-listen", interface=program.options.interface)
    try:
        return await bind(plan.ledger.port)
    except AddressTaken:
        if not plan.has_default_port:
            raise
    listeners = await bind(0)
    _note(program, f"port {plan.ledger.port} is in use, so the ledger takes a free one; --ledger-listen sets it")
    return listeners


def _note(program: Program, text: str) -> None:
    program.emit("note", text, text=text)
