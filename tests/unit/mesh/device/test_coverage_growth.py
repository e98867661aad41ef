"""A restart applies the retained entries again, so entries that a season has thousands of must not be among them."""

from copy import replace

from mesh.core.kinds import Kind, Lane, Role
from mesh.device.coverage import Coverage
from mesh.payments.entries.courier_pickup import Pickup, encode_pickup
from mesh.payments.entries.sold_out import SoldOutSwitch
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.running.device import open_device
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue


async def test_pickups_switches_and_blocks_survive_a_restart_without_being_retained(tmp_path):
    venue, phone = Venue(), b"phone id"
    log = LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    log.append(Kind.CARRIED, encode_pickup(Pickup(phone, ((log.log_id, 1),))))
    log.append(Kind.SOLD_OUT, SoldOutSwitch(7, 1, is_sold_out=True).encode())
    log.append(Kind.WRISTBAND_BLOCK, (block := WristbandBlock(b"lost one", 5)).encode())
    store_logs(directory := venue.device("bar", Role.READER).write_directory(tmp_path / "bar"), log)
    for _ in range(2):
        async with open_device(directory, surroundings=replace(SYSTEM_RUNTIME, checkpoint_entries=1)) as device:
            assert device.views.sold_out.products() == {7}
            assert [visit[0] for visit in device.views.carried.visits()] == [phone]
            assert device.views.blocks.history(block.wristband) == {block: (log.log_id, 3)}
            assert [update.card for update in device.views.urgent_updates.all()] == [block.wristband]
            assert not list(Coverage(device.views).retained())
    assert not device.checkpoints.begun, "the second start had everything from the checkpoint"
