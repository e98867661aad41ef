"""Waits for a node's peers, and lets them finish their own waits before it closes."""

import math
import secrets
from collections.abc import Collection
from typing import Final

import trio

from mesh.node.host import IndexHost
from mesh.replication.barrier import NONCE_BYTES, POLL_S, RETRY_S_MAX, Barrier, NamedBarrier, hash_name

_CONFIRMATION_POLL_S: Final = 0.1
_LINGER_S_MAX: Final = 2.0


async def wait_replicated(host: IndexHost) -> None:
    """See `Node.wait_replicated`. It polls, because the state machine has no effect for a confirmation."""
    node = host.node
    heads = {log.log_id: log.head_seq for log in node.own_replicas()}
    await trio.lowlevel.checkpoint()
    while any(  # noqa: ASYNC110
        log.kept_by_one < heads.get(log.log_id, -1) and log.log_id not in node.untrusted_from
        for log in node.own_replicas()
    ):
        await trio.sleep(_CONFIRMATION_POLL_S)
    host.linger_until = max(host.linger_until, trio.current_time())


async def linger(host: IndexHost) -> None:
    """Delay a close that follows a wait. Peers that run the same program are probably about to finish theirs."""
    with trio.move_on_at(host.linger_until + _LINGER_S_MAX):
        while host.node.links and (  # noqa: ASYNC110
            trio.current_time() < host.linger_until
            or host.node.pending_logs
            or host.node.waits.barriers.due_at < math.inf
        ):
            await trio.sleep(POLL_S)
        if host.node.links:
            await host.make_durable(hurry=True)
            await trio.sleep(POLL_S)  # Sends the confirmations.


async def wait_synced(host: IndexHost, names: Collection[str]) -> None:
    """See `Node.wait_synced`."""
    node, nonce = host.node, secrets.token_bytes(NONCE_BYTES)
    tokens = {nonce + hash_name(name) for name in names if name != host.certificate.name}
    named = {token: NamedBarrier(node.waits.surveyor, token) for token in tokens}
    node.waits.barriers.own |= named
    started_at = trio.current_time()
    try:
        await _pass_barriers(host, named.values())
    finally:
        for token in tokens:
            del node.waits.barriers.own[token]
    now = trio.current_time()
    host.linger_until = now + min(now - started_at, _LINGER_S_MAX)
    await wait_readable(host)


async def wait_readable(host: IndexHost) -> None:
    """Wait until the logs that have arrived are no longer held back."""
    for log_id in list(host.node.waits.holdback):
        while log_id in host.node.waits.holdback:  # noqa: ASYNC110
            await trio.sleep(POLL_S)


async def _pass_barriers(host: IndexHost, named: Collection[NamedBarrier]) -> None:
    direct: dict[int, Barrier] = {}
    retry_at = started_at = trio.current_time()
    has_enough_peers = False  # At a hub, new peers never stop arriving.
    while not has_enough_peers or any(barrier.is_connected and not barrier.has_passed for barrier in direct.values()):
        now = trio.current_time()
        for link, peer in host.node.links.items():
            earlier = direct.get(peer.serial)
            if not (has_enough_peers if earlier is None else earlier.has_passed or earlier.is_connected):
                direct[peer.serial] = Barrier(host.node.waits.surveyor, link, now)
        if direct and now >= retry_at:
            retry_at = now + min(RETRY_S_MAX, max(10 * POLL_S, now - started_at))
            for member in named:
                member.retry()
        for member in named:
            member.advance(now)
        passed = [barrier.poll(now) for barrier in direct.values()]
        has_enough_peers = any(passed) and all(member.has_passed for member in named)
        host.tick_if_due()
        await trio.sleep(POLL_S)  # Also after the last poll, whose frames must be sent before the program exits.
