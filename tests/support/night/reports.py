"""Night reports for the dashboard's tests, and a real server that shows them."""

import random
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from copy import replace
from xml.etree import ElementTree

import trio

from mesh.dashboard.feed import ReportFeed
from mesh.dashboard.page import render_page
from mesh.dashboard.server import DashboardServer, open_endpoint
from mesh.payments.views.night.report import (
    Case,
    CaseTap,
    Contact,
    Courier,
    CourierStop,
    DeviceMoney,
    Drawer,
    Gateway,
    Link,
    Loss,
    MoneyPlaces,
    NightFigures,
    NightReport,
    Observer,
    PendingUpdate,
    Presence,
    Problem,
    SellingDevice,
    Severity,
    TapLatency,
    ZoneBacklog,
)
from mesh.payments.views.night.stops import Reason
from mesh.payments.views.night.terms import DeviceState
from mesh.shell.net.network import Endpoint
from tests.support.deadline import DEADLINE_S

NOW_MS = 1_940_000_000_000
HOUR_MS = 3_600_000


def bar(name, zone, state=DeviceState.ACTIVE, missing_minor=0):
    is_silent, is_closed = state is DeviceState.SILENT, state is DeviceState.CLOSED
    contact = Contact("Phone 7", True, NOW_MS - HOUR_MS)
    presence = Presence(
        state is DeviceState.ACTIVE,
        NOW_MS - HOUR_MS * is_silent,
        zone,
        contact,
        is_connected=state is DeviceState.ACTIVE,
    )
    money = DeviceMoney(412_050, 0 if is_closed else 12_500, missing_minor)
    action = "Send someone there with a phone." if is_silent else None
    return SellingDevice(
        name, name, state, is_closed, NOW_MS if is_closed else None, 0, 0, False, presence, money, action, label=name
    )


def silence(device):
    text = f"{device.name} is silent since 23:10, with at least EUR 184.00 missing. Last reached by Phone 7 at 22:30."
    return Problem(
        "silent", Severity.BLOCKING, device.name, text, "Check its power, and send someone there with a phone.", 18_400
    )


def double_spend(number):
    taps = CaseTap("Bar A", NOW_MS - HOUR_MS, "sale", 650), CaseTap("Forest bar", NOW_MS - HOUR_MS // 2, "sale", 800)
    return Case(f"{number:08x}", f"3f9a-{number:04x}", 650, None, taps)


def troubled_night():
    """Six readers: two offline, one dead, a clone, a short drawer and a failed uplink."""
    devices = [bar(name, "main") for name in ("Till", "Bar A", "Bar B")]
    devices += [
        bar(name, zone, DeviceState.SILENT, 18_400)
        for name, zone in (("Bar C", "main"), ("Forest bar", "forest"), ("Lake bar", "forest"))
    ]
    case = double_spend(1)
    block = PendingUpdate("block", case.wristband, True)
    problems = (
        *map(silence, devices[3:]),
        Problem(
            *("uplink_down", Severity.BLOCKING, "Gateway", "Gateway has not reached the ledger since 23:41."),
            *("Check its internet connection. Sales continue, and are forwarded afterwards.", 92_000),
        ),
        Problem(
            *("drawer_difference", Severity.WARNING, "Till", "The drawer of Till is EUR 40.00 short (Z report 1)."),
            *("Count it again, and compare it with 'tapmesh report'.", -4000),
        ),
        Problem(
            *("double_spend", Severity.WARNING, case.wristband),
            f"Wristband {case.wristband} was spent twice, at Bar A and Forest bar. EUR 6.50 is at risk.",
            *(f"Run 'tapmesh cases show {case.id}', then resolve the case.", 650),
        ),
    )
    pairs = ("Till", "Bar A", 0), ("Till", "Gateway", 0), ("Bar A", "Bar B", 12), ("Bar B", "Gateway", 0)
    return NightReport(
        *("Riverside", "EUR", 2, 1, False, "3 of 6 registers are silent", NOW_MS),
        observer=Observer("Gateway", "Gateway", True, NOW_MS - 4000),
        earlier_nights=(),
        problems=problems,
        devices=tuple(devices),
        gateways=(Gateway("Gateway", "Gateway", Presence(True, NOW_MS, "main"), False, NOW_MS - HOUR_MS, 214),),
        links=tuple(Link(*pair, NOW_MS) for pair in pairs),
        couriers=(Courier("Phone 7", "forest", NOW_MS - HOUR_MS, ("Forest bar", "Lake bar")),),
        money=MoneyPlaces(3_120_450, 55_200, 0, 92_000, 18_238_050),
        drawers=(Drawer("Till", "Till", 412_050, 1, 408_050, -4000), Drawer("Bar A", "Bar A", 9000, None, None, None)),
        losses=(Loss("loss", "double_spend", "A clone overspent its wristband.", 650, case.wristband, None),),
        nights=(NightFigures(1, False, 18_385_250, 21_505_700),),
        cases=(case,),
        latency=TapLatency(40_211, 59, 74, 108, 152, "Lake bar"),
        stops=(CourierStop("forest", None, Reason.URGENT, ("block", "revocation"), NOW_MS - HOUR_MS, None, 15_000),),
        backlogs=(
            ZoneBacklog("forest", ("Forest bar", "Lake bar"), (block, PendingUpdate("revocation", None, True))),
            ZoneBacklog("main", ("Bar C",), (replace(block, is_whole_zone=False),)),
        ),
    )


def complete_night():
    report = troubled_night()
    devices = tuple(bar(device.name, device.presence.zone, DeviceState.CLOSED) for device in report.devices)
    return replace(
        report,
        is_complete=True,
        verdict="All 6 registers are accounted for",
        problems=(),
        devices=devices,
        backlogs=(),
        stops=(),
    )


def festival_night(bar_name="Bar {}", zone_name="Field {}"):
    """200 readers in twelve zones, 40 of them silent, and 30 double spends."""
    report, chance = troubled_night(), random.Random(1)
    states = [DeviceState.SILENT] * 40 + [DeviceState.CLOSED] * 60 + [DeviceState.ACTIVE] * 100
    chance.shuffle(states)
    devices = [bar(bar_name.format(n + 1), zone_name.format(n % 12 + 1), state) for n, state in enumerate(states)]
    running = [device for device in devices if device.state is not DeviceState.SILENT]
    links = [
        Link(first.serial, second.serial, chance.choice([0] * 40 + [1500]), NOW_MS)
        for first in running
        for second in running
        if chance.random() < (0.12 if first.presence.zone == second.presence.zone else 0.0003)
    ]
    silent = [silence(device) for device in devices if device.state is DeviceState.SILENT]
    return replace(
        report,
        verdict="60 of 200 registers are accounted for",
        problems=(*silent, *report.problems[3:], *report.problems[5:] * 29),
        devices=tuple(devices),
        gateways=(Gateway("Gateway", "Gateway", Presence(True, NOW_MS, zone_name.format(4)), True, None, 0),),
        links=tuple(links),
        couriers=tuple(Courier(bar_name.format(n), zone_name.format(n % 3 + 1), NOW_MS, ("Bar 1",)) for n in range(7)),
        cases=tuple(map(double_spend, range(30))),
        drawers=tuple(Drawer(device.name, device.serial, 9000, None, None, None) for device in devices),
    )


def parse(report):
    return ElementTree.fromstring(f"<page>{render_page(report)}</page>")


def text_of(page, identifier):
    return "".join(page.find(f".//*[@id='{identifier}']").itertext())


@contextmanager
def serving(directory, read, listen=Endpoint("127.0.0.1", 0)) -> Iterator:  # noqa: B008
    """Run the dashboard's server in a thread, with `read` in place of a device. Yield its endpoint."""
    started = Future()

    async def serve():
        endpoint = await open_endpoint(directory, listen, print)
        with trio.CancelScope() as scope:
            started.set_result((endpoint, scope, trio.lowlevel.current_trio_token()))
            await DashboardServer(endpoint, ReportFeed(read)).run()

    thread = threading.Thread(target=trio.run, args=(serve,))
    thread.start()
    endpoint, scope, token = started.result(DEADLINE_S)
    try:
        yield endpoint
    finally:
        token.run_sync_soon(scope.cancel)
        thread.join()
