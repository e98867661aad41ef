"""Links between honest nodes survive relaying a log that forks directly after a bad signature."""

from pathlib import Path

import pytest
import trio

from mesh.core.kinds import Kind
from tests.support.factory import LogWriter
from tests.support.replication.hostile_peers import Scene, runs, scene


def rogue_log(at: Scene, *, forged: int) -> tuple[LogWriter, LogWriter, LogWriter]:
    """Build a log that ends with `forged` badly signed entries, and two branches that continue it."""
    log = LogWriter(at.attacker())
    for number in range(4):
        log.append(Kind.ABORT, b"entry %d" % number)
    for number in range(forged):
        log.append_forged(Kind.ABORT, b"forged %d" % number)
    one, other = log.fork(), log.fork()
    for number in range(3):
        one.append(Kind.ABORT, b"one story %d" % number)
        other.append(Kind.ABORT, b"another story %d" % number)
    return log, one, other


@pytest.mark.proves("B2")
@pytest.mark.parametrize("forged", [1, 3])
async def test_fork_above_bad_signatures_reaches_the_neighbour_and_closes_no_honest_link(
    tmp_path: Path, forged: int
) -> None:
    async with scene(tmp_path) as at:
        log, one, other = rogue_log(at, forged=forged)
        raw = await at.greeted(log.device)
        await raw.send_messages(runs(one))
        await raw.send_messages(runs(other))
        while len(_heads(at, log.log_id)) < 2:
            await trio.lowlevel.checkpoint()
        while at.neighbour.node.frontier.digest() != at.victim.node.frontier.digest():
            await trio.lowlevel.checkpoint()
        await at.expect_unharmed()


def _heads(at: Scene, log_id: bytes) -> list[bytes]:
    held = at.victim.node.frontier.logs.get(log_id)
    return [] if held is None else [head.id for head in held.heads()]
