"""How it stands with a gateway's upstreams, as it says when `status` is typed: all together, and each by name."""

from __future__ import annotations

from dataclasses import asdict

from gateway.forwarding.manager import UpstreamManager
from mesh.shell.service.program import Program


async def report_status(program: Program, upstreams: UpstreamManager) -> None:
    """One event with the sums, and with each upstream."""
    found, held = await upstreams.statuses(), program.device.entries_held
    tallies = [sender.counters for sender in upstreams.senders.values()]
    reached, remaining = all(one.reached for one in found), sum(one.remaining for one in found)
    refused = [text for one in found for text in one.refused]
    sent = sum(tally.sent for tally in tallies) + sum(teller.delivered_count for teller in upstreams.workers.values())
    stored, published = sum(tally.stored for tally in tallies), sum(tally.published for tally in tallies)
    text = (
        f"upstream {_reached(is_so=reached)}; {held} entries held, {remaining} to forward, {sent} sent, {stored} of "
        f"them new, {published} receipts published, {len(refused)} {'logs ' if tallies else ''}refused"
    )
    program.emit(
        "status",
        "\n  ".join([text, *(map(str, found) if len(found) > 1 else ())]),
        reached=reached,
        entries=held,
        remaining=remaining,
        sent=sent,
        stored=stored,
        published=published,
        links=len(program.network.links),
        refused=refused,
        upstreams=[asdict(one) for one in found],
    )


def _reached(*, is_so: bool) -> str:
    return "reached" if is_so else "not reached"
