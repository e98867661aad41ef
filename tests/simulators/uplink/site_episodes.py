"""Scripted episodes about takeovers in a large site, and about phones. The phones claim to relay, but carry nothing."""

import math

import trio

from mesh.payments.device.connection import Connection
from tests.simulators.uplink.episodes import PROMPT_S, RECOVERY_S, TAKEOVER_S, URGENT_S
from tests.simulators.uplink.internet import FAST, SLOW
from tests.simulators.uplink.venue import POLL_S, Violation, is_settled


def _split_off_carrier(site):
    """Return the gateway, and the bars by rank."""
    gateway, *bars = site
    return gateway, sorted(bars, key=lambda bar: bar.certificate.serial)


async def _limit_attempts(bars, limit):
    trying = set()
    while len(trying) <= limit:
        await trio.sleep(POLL_S)
        trying |= {bar.name for bar in bars if bar.device.uplinks}
    raise Violation(f"{sorted(trying)} all tried to connect")


async def slow_takeover(venue, choices):
    """Over a congested link, neither slow checks nor the loss of the carrier make every bar connect."""
    gateway, bars = _split_off_carrier(venue.main)
    router = gateway.router
    latency_s = router.latency_s
    router.latency_s = 0.6
    router.bytes_per_s = SLOW
    async with trio.open_nursery() as nursery:
        if choices.happens("checks", 0.5):
            nursery.start_soon(_limit_attempts, bars, 2)
            for _ in range(3):
                await venue.expect_online_check(bars[-1], URGENT_S)
        else:
            nursery.start_soon(_limit_attempts, bars, 3)
            await gateway.stop(is_clean=True)
            await trio.sleep(TAKEOVER_S)
            await venue.expect_one_carrier([bars], RECOVERY_S)
            await venue.start(gateway)
        nursery.cancel_scope.cancel()
    router.latency_s = latency_s
    router.bytes_per_s = FAST


async def last_bar_takes_over(venue, choices):
    """Of the bars, only the one with the last turn has a route to the internet."""
    gateway, bars = _split_off_carrier(venue.main)
    for bar in bars[:-1]:
        bar.is_online = False
    gateway.hangs = True
    match choices.pick("cause", ("sale", "check", "vacancy")):
        case "sale":
            await venue.expect_settled([bars], TAKEOVER_S)
        case "check":
            await venue.expect_online_check(bars[0], TAKEOVER_S)
        case "vacancy":
            await gateway.stop(is_clean=True)
            await venue.expect_revocation(bars, TAKEOVER_S + PROMPT_S)
    await gateway.stop(is_clean=False)
    await venue.start(gateway)


async def _expect_site(venue, bars, seconds, *, needs_relay, reaches_ledger, lasting_s=0):
    def is_so():
        now_s = trio.current_time()
        states = {(bar.device.site.needs_relay(now_s), bar.device.site.reaches_ledger(now_s)) for bar in bars}
        return states == {(needs_relay, reaches_ledger)}

    promise = f"{needs_relay=} and {reaches_ledger=}"
    await venue.expect(promise, seconds, is_so)
    with trio.move_on_after(lasting_s):
        while is_so():  # noqa: ASYNC110
            await trio.sleep(POLL_S)
        raise Violation(f"not for {lasting_s} s: {promise}")


async def phones_during_an_outage(venue, choices):
    """Phones at two bars put neither each other nor the gateway on standby, and count only while entries settle."""
    gateway, bars = _split_off_carrier(venue.main)
    await _expect_site(venue, bars, 0, needs_relay=False, reaches_ledger=True)
    gateway.router.is_up = False
    await _expect_site(venue, bars, RECOVERY_S, needs_relay=True, reaches_ledger=False)
    for bar in bars[:2]:
        bar.device.site.on_relayed(math.inf)
    await _expect_site(venue, venue.main, 5, needs_relay=True, reaches_ledger=True, lasting_s=RECOVERY_S)
    await venue.expect_connection(venue.main, Connection.ONLINE, 0)
    gateway.receive(sale := venue.make_log(1))
    await _expect_site(venue, venue.main, RECOVERY_S, needs_relay=True, reaches_ledger=False)
    gateway.router.is_up = True
    await venue.expect("the sale settles", TAKEOVER_S, lambda: is_settled(bars, sale))
    await _expect_site(venue, bars, 5, needs_relay=False, reaches_ledger=True, lasting_s=TAKEOVER_S)


async def hung_path_needs_a_phone(venue, choices):
    """Bars without an uplink notice that their gateway or office hangs, and that it works again."""
    path, bars = _split_off_carrier(venue.main)
    await _expect_site(venue, bars, 0, needs_relay=False, reaches_ledger=True)
    path.hangs = True
    bars[0].receive(sale := venue.make_log(1))
    await _expect_site(venue, bars, URGENT_S + PROMPT_S, needs_relay=True, reaches_ledger=False, lasting_s=100)
    await venue.expect_connection(bars, Connection.NO_LEDGER, 0)
    await path.stop(is_clean=True)
    await venue.start(path)
    await venue.expect("the sale settles", RECOVERY_S, lambda: is_settled(bars, sale))
    await _expect_site(venue, bars, URGENT_S, needs_relay=False, reaches_ledger=True)
