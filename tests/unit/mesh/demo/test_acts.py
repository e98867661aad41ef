"""The clone demo's taps, at a reader whose storage seems too slow."""

import itertools
import json
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from mesh.demo.acts import CloneDemo
from mesh.demo.processes import ChildProcess, DemoFailed
from mesh.demo.stage import Stage
from reader.wristbands.refusal import DeclineReason

TOO_SLOW = {"event": "red", "reason": DeclineReason.CANNOT_SAVE.value}
BLOCKED = {"event": "red", "reason": "held"}
APPROVED = {"event": "green"}


@pytest.fixture(autouse=True)
def idle_computer(monkeypatch):
    async def measure():
        return 1.0

    monkeypatch.setattr("mesh.demo.patience.measure_cpu_share", measure)


async def sell(verdicts, nursery):
    """Sell at a reader that gives one of `verdicts` per tap. Return the last one, and what was typed."""
    verdicts, typed = iter(verdicts), []

    async def send_all(data):
        typed.append(data)

    async def respond():
        await trio.sleep(1)
        reader._record_line(json.dumps(next(verdicts)).encode())

    @asynccontextmanager
    async def present(*_):
        nursery.start_soon(respond)
        yield

    reader = ChildProcess("Bar A", SimpleNamespace(stdin=SimpleNamespace(send_all=send_all)), lambda *_: None)
    launcher = SimpleNamespace(site=Path(), children={"Bar A": reader}, present=present)
    demo = CloneDemo(launcher, Stage(), 1, None, keyed=False)
    line = await demo.try_tap("Bar A", demo.original, "sale", 650)
    return line.fields, typed


@pytest.mark.parametrize("verdict", [APPROVED, BLOCKED])
async def test_order_is_entered_again_until_the_reader_decides(verdict, nursery, autojump_clock):
    assert await sell([TOO_SLOW, TOO_SLOW, verdict], nursery) == (verdict, 3 * [b"sale 6.50\n"])


async def test_storage_that_never_recovers_ends_the_demo(nursery, autojump_clock):
    with pytest.raises(DemoFailed, match="Bar A to take a payment"):
        await sell(itertools.repeat(TOO_SLOW), nursery)
