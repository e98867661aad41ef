"""Forwarding beside other work: a reader on a phone's hotspot, a courier, a node that keeps copies."""

from __future__ import annotations

from collections.abc import Awaitable, Sequence

import trio

from gateway.forwarding.manager import open_upstreams
from gateway.forwarding.notices import UpstreamReporter
from gateway.upstreams.addresses import AnyAddress, parse_upstreams
from mesh.shell.service.program import Program


def forward_beside(program: Program, upstreams: Sequence[str]) -> Awaitable[None]:
    """Forward for as long as the program runs. No coroutine, so that a bad address ends it before it says READY."""
    return _forward(program, parse_upstreams(upstreams))


async def _forward(program: Program, addresses: Sequence[AnyAddress]) -> None:
    async with open_upstreams(
        program.device, addresses, UpstreamReporter(program, len(addresses), is_aside=True).report
    ):
        await trio.sleep_forever()
