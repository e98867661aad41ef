"""The public endpoint's shares of processor time. Virtual time stands in for it."""

from collections import Counter
from contextlib import ExitStack

import pytest
import trio

from gateway.phone_uplink.admission import OVERALL_BURST_S, REQUESTS_PER_DEVICE_MAX, PhoneAdmission, RateLimited

HONEST = 0


async def flood(serials, round_s):
    """Return the time that each device got in 1,000 s, beside an honest phone that wants 10 ms every 5 s."""
    admission = PhoneAdmission(trio.current_time)
    used_s = Counter()

    async def send_rounds(serial, cost_s, pause_s):
        while True:
            try:
                with admission.admit(serial, "/round"):
                    async with admission.turn(serial):
                        await trio.sleep(cost_s)
                used_s[serial] += cost_s
            except RateLimited:
                assert serial != HONEST
            await trio.sleep(pause_s)

    with trio.move_on_after(1000):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(send_rounds, HONEST, 0.01, 5)
            for serial in serials:
                nursery.start_soon(send_rounds, serial, round_s, 1)
    return used_s


async def test_one_poster_yields_a_tenth_of_the_processor(autojump_clock):
    used_s = await flood([1, 1], round_s=0.5)
    assert 95 < used_s[1] < 105
    assert used_s[HONEST] > 1.7


async def test_many_posters_yield_a_quarter_and_only_slow_the_others(autojump_clock):
    used_s = await flood(range(1, 6), round_s=0.5)
    assert 245 < used_s.total() - OVERALL_BURST_S < 254
    assert used_s[HONEST] > 0.66  # At worst it waits for five rounds and their pauses, which is 10 s.


async def test_long_polls_exhaust_only_their_own_device_and_route():
    admission = PhoneAdmission()
    with ExitStack() as polls:
        for _ in range(REQUESTS_PER_DEVICE_MAX):
            polls.enter_context(admission.admit(1, "/wait"))
        with pytest.raises(RateLimited):
            polls.enter_context(admission.admit(1, "/wait"))
        polls.enter_context(admission.admit(1, "/round"))
        polls.enter_context(admission.admit(2, "/wait"))
    with admission.admit(1, "/wait"):
        await trio.lowlevel.checkpoint()


async def test_request_learns_how_long_it_waited_in_line(autojump_clock):
    admission = PhoneAdmission(trio.current_time)
    async with admission.turn(1) as queued_s:
        await trio.sleep(2 * OVERALL_BURST_S)
    assert queued_s == 0
    assert await admission.pay_for_request(2, 0) == pytest.approx(4 * OVERALL_BURST_S)
