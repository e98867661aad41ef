"""The heartbeats of a real device, on a virtual clock."""

from contextlib import asynccontextmanager
from copy import replace
from types import SimpleNamespace

import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import UPSTREAM_IDLE_S
from mesh.payments.device.heartbeat_schedule import INTERVAL_S_MIN
from mesh.payments.entries.end import EndBody
from mesh.payments.entries.heartbeat import ContactType, PeerLink, UplinkState
from mesh.payments.entries.release import THIS_RELEASE, UNSTATED
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest
from mesh.payments.running.device import open_device
from mesh.payments.service.heartbeats import HeartbeatWriter
from mesh.payments.service.status import StatusReporter
from mesh.payments.service.status_text import format_status
from mesh.replication.events import InSync, PeerReady
from reader.wristbands.online_checks import OnlineCheckTracker
from tests.support.devices.checkpoints import run_virtually, runtime
from tests.support.factory import Venue

VENUE = Venue()
BAR, PEER = VENUE.device("bar A", Role.READER), VENUE.device("bar B", Role.READER)


@asynccontextmanager
async def beating(directory, **options):
    async with (
        open_device(directory, zone="north", surroundings=runtime(10**6)) as device,
        trio.open_nursery() as tasks,
    ):
        tasks.start_soon(HeartbeatWriter(device, **options).run)
        yield device
        tasks.cancel_scope.cancel()


async def status_text(device):
    return "\n".join(format_status(await StatusReporter(device).report()))


def newest(device):
    return next((log.newest for log in device.views.heartbeats.logs()), None)


def test_failed_uplink_lost_peer_and_phone_are_reported_before_the_next_heartbeat_is_due(tmp_path):
    async def scenario():
        async with beating(BAR.write_directory(tmp_path / "bar")) as device:
            for number in range(200):
                device.devices.add(VENUE.device(f"other {number}", Role.READER).certificate)
            device.uplinks.append(uplink := SimpleNamespace(reached=True, remaining=lambda: 4))
            await device.append(Lane.MONEY, Kind.SALE, b"")
            await trio.sleep(100)
            assert newest(device).next_s == 80 + 2 * UPSTREAM_IDLE_S
            assert newest(device).uplink == UplinkState(None, 4)
            uplink.reached = False
            await trio.sleep(6)
            assert newest(device).uplink == UplinkState(3, 4)
            device.neighbours.on_link_ended(PEER.certificate, trio.current_time(), has_failed=True)
            await trio.sleep(6)
            assert [contact.type for contact in newest(device).contacts] == [ContactType.LOST]
            await trio.sleep(160)
            for new_heartbeats in (1, 0):
                before = device.entries_held
                device.neighbours.on_phone(bytes(8), trio.current_time())
                await trio.sleep(1)
                assert device.entries_held - before == new_heartbeats, "a phone that stays gets only one"

    run_virtually(scenario)


def test_uplink_that_works_again_is_reported_however_often_it_has_failed(tmp_path):
    async def scenario():
        async with beating(BAR.write_directory(tmp_path / "bar")) as device:
            for number in range(200):
                device.devices.add(VENUE.device(f"other {number}", Role.READER).certificate)
            device.uplinks.append(uplink := SimpleNamespace(reached=True, remaining=lambda: 0))
            await trio.sleep(700)
            device.neighbours.on_link_ended(PEER.certificate, trio.current_time(), has_failed=True)
            await trio.sleep(5)
            before = device.entries_held
            for _ in range(10):
                uplink.reached = False
                await trio.sleep(10)
                uplink.reached = True
                await trio.sleep(5)
                assert newest(device).has_uplink
            assert device.entries_held - before <= 6

    run_virtually(scenario)


def test_standby_and_the_links_of_a_carrier_are_reported_early(tmp_path):
    async def scenario():
        async with beating(BAR.write_directory(tmp_path / "bar")) as device:
            device.uplinks.append(SimpleNamespace(reached=True, remaining=lambda: 0))
            for number in range(200):
                device.devices.add(VENUE.device(f"other {number}", Role.READER).certificate)
            await trio.sleep(160)
            device.uplinks.clear()
            await trio.sleep(4)
            assert newest(device).uplink is None

            carrier = key_id(PEER.certificate.log_key)
            device.site.carriers.add(carrier)
            writer, left = HeartbeatWriter(device), replace(newest(device), links=(PeerLink(carrier, 0),))
            assert writer._is_outdated(left) and not writer._is_outdated(replace(left, links=(PeerLink(b"peer", 0),)))

    run_virtually(scenario)


def test_relaying_phone_is_reported_as_a_working_uplink_until_its_time_ends(tmp_path):
    async def scenario():
        async with beating(BAR.write_directory(tmp_path / "bar")) as device:
            for number in range(200):
                device.devices.add(VENUE.device(f"other {number}", Role.READER).certificate)
            await device.append(Lane.MONEY, Kind.SALE, b"")
            await trio.sleep(100)
            device.site.on_relayed(trio.current_time() + 20)
            await trio.sleep(4)
            assert newest(device).is_relayed
            assert newest(device).uplink == UplinkState(None, 2), "the sale and its genesis"
            assert newest(device).next_s == 60 + 2 * UPSTREAM_IDLE_S
            assert "through a phone" in await status_text(device)
            assert "No connection" not in await status_text(device)
            await trio.sleep(20)
            assert not newest(device).is_relayed
            assert newest(device).uplink is None
            assert "No connection" in await status_text(device)

    run_virtually(scenario)


def test_new_phone_makes_a_bar_wait_for_online_checks_again(tmp_path):
    async def scenario():
        async with beating(BAR.write_directory(tmp_path / "bar")) as device:
            checks = OnlineCheckTracker()
            device.site.on_connected = checks.on_connected
            for is_new in (True, False):
                checks.add(CheckRequest(bytes(8), bytes(32), next(iter(Limit))), b"order", 0)
                checks.poll(None, 10**9, 0)
                device.site.on_relayed(trio.current_time() + 40)
                device.site.review(trio.current_time())
                assert checks.is_unresponsive(0) is not is_new

    run_virtually(scenario)


def test_metered_device_writes_a_quarter_of_the_heartbeats(tmp_path):
    async def scenario():
        async with beating(BAR.write_directory(tmp_path / "bar"), is_metered=True) as device:
            await trio.sleep(100)
            assert newest(device).next_s == 4 * INTERVAL_S_MIN
            assert [log.is_metered for log in device.views.heartbeats.logs()] == [True]

    run_virtually(scenario)


def test_heartbeats_do_not_reopen_a_closed_bar(tmp_path):
    async def scenario():
        directory = BAR.write_directory(tmp_path / "bar")
        async with beating(directory) as device:
            await device.append(Lane.CONTROL, Kind.END, EndBody(None, ()).encode())
            await trio.sleep(6)
            assert newest(device) is not None
            assert device.views.ends.ended(device.trust.counts)
        async with beating(directory) as replica:
            await trio.sleep(30)
            assert replica.views.ends.ended(replica.trust.counts)

    run_virtually(scenario)


def test_heartbeats_do_not_repeat_the_notice_that_a_peer_is_in_sync(tmp_path):
    async def scenario():
        async with beating(BAR.write_directory(tmp_path / "bar")) as device:
            notices = device.subscribe()
            device._apply_effect(PeerReady(1, PEER.certificate))
            counts = []
            for lane in (Lane.CONTROL, Lane.TELEMETRY, Lane.MONEY):
                await device.open_lane(lane)
                device._apply_effect(InSync(1))
                counts.append(notices.statistics().current_buffer_used)
            assert counts == [2, 2, 3]

    run_virtually(scenario)


def test_release_is_stated_with_the_first_heartbeat_and_again_when_the_ledgers_changes(tmp_path):
    async def scenario():
        async with beating(BAR.write_directory(tmp_path / "bar")) as device:
            await trio.sleep(60)
            assert [log.releases for log in device.views.heartbeats.logs()] == [(THIS_RELEASE, {})]
            for release in (UNSTATED, THIS_RELEASE):
                device.ledger_releases[bytes(4)] = release
                await trio.sleep(60)
                assert [log.releases.ledgers for log in device.views.heartbeats.logs()] == [{bytes(4): release}]

    run_virtually(scenario)
