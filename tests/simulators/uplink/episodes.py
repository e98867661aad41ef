"""The faults. Each episode begins with one carrier per site, and repairs what it broke."""

import trio

from mesh.core.kinds import SELLING, Kind, Lane
from mesh.limits import ACK_BATCH_BURST_MAX
from mesh.payments.device.connection import Connection
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest
from tests.simulators.uplink.internet import FAST, SLOW
from tests.simulators.uplink.venue import MARKER_KIND, PORT, Violation, has_arrived, is_settled

TAKEOVER_S = 20
URGENT_S = 10
PROMPT_S = 3
"""The time in which a revocation crosses an idle, fast link."""
RECOVERY_S = 40
"""The time for a restart, a connection attempt that times out, and an election."""
IDLE_S = 100
IDLE_BYTES_PER_HOUR = {False: 1_000_000, True: 300_000}
LARGE_ENTRY_BYTES = 800
"""Fewer, larger entries make a backlog cheaper to simulate."""


def _carrier(site):
    return next(machine for machine in site if machine.is_carrying)


def _sells(machine):
    return bool(machine.certificate.roles & SELLING)


def _require_only(carrier, venue, earlier_requests):
    users = {machine.name for machine in venue.candidates(venue.main)} & (
        venue.ledger.requests - earlier_requests
    ).keys()
    if users != {carrier.name}:
        raise Violation(f"{sorted(users)} used the uplink, although {carrier.name} carries")


async def mistyped_address(venue, choices):
    """The correction can come only from the ledger, and devices may restart before it does."""
    await venue.publish_address(choices.pick("port", (7432, 7433)))
    await trio.sleep(5)
    await venue.expect_settled([venue.main, venue.camp], 5)
    restarted = choices.pick("restarted", (venue.machines, [_carrier(venue.main), *venue.camp]))
    for machine in restarted:
        await machine.stop(is_clean=True)
    for machine in restarted:
        await venue.start(machine)
    await venue.expect_revocation(venue.machines, RECOVERY_S)
    await venue.publish_address(PORT)


async def moved_ledger(venue, choices):
    """The new address is published before it works. Then the old one, which some devices' settings name, stops."""
    port = choices.pick("port", (7444, 7445))
    await venue.publish_address(port)
    await venue.expect_settled([venue.main, venue.camp], 5)
    venue.ledger.ports.add(port)
    await trio.sleep(venue.rng.uniform(0, 5))
    venue.ledger.ports.remove(PORT)
    await venue.expect_settled([venue.main, venue.camp], RECOVERY_S)
    venue.ledger.ports.add(PORT)


async def dead_carrier(venue, choices):
    """With or without sales, another device takes over."""
    carrier = _carrier(venue.main)
    others = [machine for machine in venue.main if machine is not carrier]
    await carrier.stop(is_clean=choices.happens("stops_cleanly", 0.5))
    if choices.happens("sells", 0.5):
        await venue.expect_settled([others], TAKEOVER_S)
    await venue.expect_revocation(others, TAKEOVER_S + PROMPT_S)
    await venue.start(carrier)


async def hung_carrier(venue, choices):
    """Its heartbeats still report a working uplink. The device that takes over must not give way to it again."""
    carrier = _carrier(venue.main)
    carrier.hangs = True
    bars = [one for one in venue.main if one is not carrier and _sells(one) and venue.can_upload(one)]
    if bars and choices.happens("checks", 0.5):
        await venue.expect_online_check(bars[-1], URGENT_S)
    await venue.expect_settled([venue.main], TAKEOVER_S)
    await trio.sleep(10)
    await venue.expect_settled([venue.main], 5)
    await carrier.stop(is_clean=False)
    await venue.start(carrier)


async def partition(venue, choices):
    """Each part hears the other's heartbeats through the ledger, and must keep its own carrier all the same."""
    parts = [venue.main[:1], venue.main[1:2]]
    choices.pick("part", parts).append(venue.main[2])
    venue.split(*parts, venue.camp)
    await venue.expect_one_carrier(parts, TAKEOVER_S + PROMPT_S)
    await trio.sleep(30)
    await venue.expect_revocation(venue.machines, PROMPT_S)
    venue.split(venue.main, venue.camp)


async def slow_link(venue, choices):
    """The link slows down before or during a backlog in either direction. Urgent entries pass in both."""
    (machine,) = venue.camp
    is_upload = not venue.can_download_sales(machine) or choices.happens("uploads", 0.5)
    backlog, router = venue.make_log(500, entry_bytes=LARGE_ENTRY_BYTES), machine.router
    slows_at = router.transferred_bytes + choices.pick("slows_after_bytes", (0, 60_000, 130_000, 250_000))
    if is_upload:
        machine.receive(backlog)
    else:
        await venue.ledger.store(backlog)
    with trio.move_on_after(URGENT_S):
        while router.transferred_bytes < slows_at:  # noqa: ASYNC110
            await trio.sleep(0.01)
    router.bytes_per_s = SLOW
    for _ in range(2):
        await trio.sleep(venue.rng.uniform(0, 1))
        machine.receive(proof := venue.make_log(1, Lane.CONTROL))
        began = trio.current_time()
        await venue.expect_revocation([machine], URGENT_S)
        left_s = URGENT_S - (trio.current_time() - began)
        await venue.expect("a proof is uploaded", left_s, lambda proof=proof: venue.ledger.has(proof.log_id, 1))
    if _sells(machine):
        await venue.expect_online_check(machine, URGENT_S)
    router.bytes_per_s = FAST
    await venue.expect("the backlog arrives", 30, lambda: has_arrived([machine], backlog))
    await venue.expect("the backlog is uploaded", 30, lambda: venue.ledger.has(backlog.log_id, backlog.head_seq))


async def outage(venue, choices):
    """All devices of the site try in vain. When the link returns, only one of them uploads the backlog."""
    router, backlog = venue.main[0].router, venue.make_log(150, entry_bytes=LARGE_ENTRY_BYTES)
    router.is_up, router.bytes_per_s = False, 4 * SLOW
    choices.pick("seller", venue.main).receive(backlog)
    await trio.sleep(choices.draw("outage_s", lambda rng: rng.uniform(30, 40), 30))
    router.is_up, before = True, router.transferred_bytes
    await venue.expect("the backlog settles", RECOVERY_S, lambda: is_settled(venue.main, backlog))
    if (ratio := (router.transferred_bytes - before) / sum(map(len, backlog.entries))) > 1.8:
        raise Violation(f"the uplink carried {ratio:.1f} times the backlog")
    router.bytes_per_s = FAST


async def idle(venue, choices):
    """Only the carrier uses the link, and little of it. Revocations still arrive at once."""
    await trio.sleep(25)
    router, carrier = venue.main[0].router, _carrier(venue.main)
    before, requests = router.transferred_bytes, venue.ledger.requests.copy()
    await trio.sleep(IDLE_S)
    _require_only(carrier, venue, requests)
    per_hour = (router.transferred_bytes - before) * 3600 / IDLE_S
    venue.tell(f"idle: {per_hour:,.0f} bytes an hour")
    if per_hour > IDLE_BYTES_PER_HOUR[venue.is_metered]:
        raise Violation(f"the idle uplink carried {per_hour:,.0f} bytes an hour")
    await venue.expect_revocation(venue.machines, PROMPT_S)


async def busy(venue, choices):
    """Acknowledgements slow down to a batch in ten seconds, which is no reason to take over."""
    await trio.sleep(10)
    carrier, requests, sales = _carrier(venue.main), venue.ledger.requests.copy(), venue.make_log(0)
    for _ in range(ACK_BATCH_BURST_MAX + 45):
        sales.append(MARKER_KIND, b"")
        venue.main[0].receive(sales, sales.head_seq - 1)
        await trio.sleep(1.1)
    _require_only(carrier, venue, requests)


EPISODES = (mistyped_address, moved_ledger, dead_carrier, hung_carrier, partition, slow_link, outage, idle, busy)


# -- Episodes that need a certain layout, and so run only in scripts -----------------------------------------------


async def cleared_address(venue, choices):
    """Devices restart while the configuration has no address. The next one can come only from the ledger."""
    await venue.publish_address(None)
    await trio.sleep(5)
    for machine in venue.machines:
        await machine.stop(is_clean=True)
    for machine in venue.machines:
        await venue.start(machine)
    await venue.expect_revocation(venue.machines, RECOVERY_S)
    await venue.publish_address(PORT)


async def check_at_offline_bar(venue, choices):
    """The carrier hangs, and the bar that asks has no route to the internet. The third device has one."""
    carrier = _carrier(venue.main)
    bar, spare = sorted((one for one in venue.main if one is not carrier), key=_sells, reverse=True)
    carrier.hangs, bar.is_online, spare.is_online = True, False, True
    await venue.expect_online_check(bar, URGENT_S)
    await carrier.stop(is_clean=False)
    await venue.start(carrier)


async def unanswerable_check(venue, choices):
    """A courier brings a check in another device's name, which the ledger ignores. Nobody takes over."""
    await trio.sleep(10)
    carrier, requests, log = _carrier(venue.main), venue.ledger.requests.copy(), venue.make_log(0, Lane.CONTROL)
    approval = Approval(bytes(8), bytes(16), bytes(4), bytes(4), 0, 100)
    check = CheckRequest(approval.card, approval.subject, next(iter(Limit)))
    log.append(Kind.CHECK_REQUEST, check.encode())
    carrier.receive(log)
    await trio.sleep(TAKEOVER_S)
    assert not carrier.device.views.checks.has_response(check.card, check.record_hash)
    _require_only(carrier, venue, requests)


async def single_path(venue, choices):
    """Only an office, or else the carrier, has a route. The others' status follows its outage and its recovery."""
    carrier = next((one for one in venue.main if one.is_office), _carrier(venue.main))
    others = [machine for machine in venue.main if machine is not carrier]
    for machine in others:
        await machine.stop(is_clean=True)
        machine.is_online = False
        await venue.start(machine)
    await venue.expect_settled([venue.main], RECOVERY_S)

    async def require_status(expected, remaining=None):
        for machine in others:
            (status,) = await machine.device.upstreams()
            if status.standby != expected or remaining not in {None, status.remaining}:
                raise Violation(f"{machine.name} reports {status!r}")

    carrier.router.is_up = False
    carrier.receive(sale := venue.make_log(1))
    await trio.sleep(RECOVERY_S)
    await require_status(None)
    await venue.expect_connection(venue.main, Connection.NO_LEDGER, 0)
    carrier.router.is_up = True
    await venue.expect("the sale settles", RECOVERY_S, lambda: is_settled(venue.main, sale))
    await trio.sleep(TAKEOVER_S)
    await require_status(carrier.name, remaining=0)
    await venue.expect_connection(venue.main, Connection.ONLINE, 0)
    # A late response makes the carrier a suspect, and no acknowledgement follows to clear it.
    latency_s, carrier.router.latency_s = carrier.router.latency_s, 1.5
    await venue.expect_online_check(next(filter(_sells, others)), RECOVERY_S)
    carrier.router.latency_s = latency_s
    await trio.sleep(URGENT_S)
    await require_status(carrier.name)
    await venue.expect_connection(venue.main, Connection.ONLINE, 0)


async def cancelled_resend(venue, choices):
    """Of two carriers, one gives way, even if an order to resend was cancelled on both."""
    parts = [venue.main[:1], venue.main[1:]]
    venue.split(*parts, venue.camp)
    await venue.expect_one_carrier(parts, RECOVERY_S)
    for part in parts:
        with trio.CancelScope(deadline=trio.current_time()):
            await _carrier(part).device.uplinks[0].resend()
    venue.split(venue.main, venue.camp)
