"""Waiting for a child process's events, on idle and overloaded computers."""

import math

import pytest
import trio

from mesh.demo import patience
from mesh.demo.processes import WAIT_S_MAX, ChildProcess, DemoFailed, OutputLine, waiting_for


@pytest.fixture(autouse=True)
def cpu_share(monkeypatch):
    """Return a function that sets the share of a core that programs get. They begin with a whole one."""

    def set_share(share):
        async def measure():
            return share

        monkeypatch.setattr(patience, "measure_cpu_share", measure)

    set_share(1.0)
    return set_share


def till(*events, stderr=b""):
    return ChildProcess("Till", None, lambda *_: None, [OutputLine(0.0, one) for one in events], bytearray(stderr))


async def work_for(seconds):
    async with waiting_for("Till to start"):
        await trio.sleep(seconds)


async def test_first_event_since_the_mark_with_any_name_and_all_fields_is_returned(autojump_clock):
    events = [{"event": "red", "bar": 1}, {"event": "green", "bar": 2}, {"event": "green", "bar": 1}]
    line = await till(*events).expect("red", "green", to="finish a tap", since=1, bar=1)
    assert line.fields is events[2]


async def test_timeout_names_what_was_awaited_the_refusal_and_the_error_output(autojump_clock):
    child = till({"event": "refused", "reason": "sign in first"}, stderr=b"disk full\n")
    with pytest.raises(DemoFailed) as failure:
        await child.expect("drawer", to="open its cash drawer", float_minor=100)
    assert str(failure.value) == (
        "gave up waiting for Till to open its cash drawer; refused: sign in first; stderr: disk full"
    )


async def test_dead_program_fails_at_once(autojump_clock):
    child = till(stderr=b"disk full\n")
    child._ended = True
    with trio.fail_after(1), pytest.raises(DemoFailed, match="Till stopped before it could start; stderr: disk full"):
        await child.expect("ready", to="start")


async def test_heartbeats_do_not_prolong_a_wait(nursery, autojump_clock):
    child = till()

    async def beat():
        while True:
            child._record_line(b'{"event": "held"}')
            await trio.sleep(1)

    nursery.start_soon(beat)
    with trio.fail_after(WAIT_S_MAX + 1), pytest.raises(DemoFailed):
        await child.expect("ready", to="start")


async def test_load_stretches_a_wait_in_proportion(cpu_share, autojump_clock):
    cpu_share(1 / 9)
    await work_for(8 * WAIT_S_MAX)
    with pytest.raises(DemoFailed):
        await work_for(10 * WAIT_S_MAX)


async def test_wait_stops_stretching_when_the_load_ends(cpu_share, autojump_clock):
    cpu_share(1 / 9)
    with trio.fail_after(3 * WAIT_S_MAX), pytest.raises(DemoFailed):  # noqa: PT012 - the load ends during the wait
        async with waiting_for("Till to start"):
            await trio.sleep(WAIT_S_MAX)
            cpu_share(1.0)
            await trio.sleep_forever()


async def test_hang_ends_under_any_load(cpu_share, autojump_clock):
    cpu_share(0.0)
    with trio.fail_after(2 * WAIT_S_MAX / patience.CPU_SHARE_MIN), pytest.raises(DemoFailed):
        await work_for(math.inf)


@pytest.mark.parametrize(("share", "blames_load"), [(1.0, False), (0.1, True)])
async def test_only_a_long_wait_is_announced_and_only_once(cpu_share, share, blames_load, autojump_clock):
    cpu_share(share)
    shown = []
    token = patience.show_delay.set(shown.append)
    await work_for(patience.NOTICE_AFTER_S - 1)
    await work_for(3 * patience.NOTICE_AFTER_S)
    patience.show_delay.reset(token)
    (notice,) = shown
    assert "Till to start" in notice
    assert ("busy" in notice) == blames_load


async def test_error_in_a_wait_reaches_the_caller_unwrapped(autojump_clock):
    with pytest.raises(KeyError):
        async with waiting_for("Till to start"):
            raise KeyError
