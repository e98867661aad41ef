"""Devices that forward to the same settlement service do not republish each other's acknowledgements."""

from copy import replace
from pathlib import Path

import pytest

from gateway.forwarding.settlement import DeviceLogs
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.formats.acknowledgement import sign_acknowledgement
from mesh.payments.running.device import open_device
from tests.support.factory import LogWriter, Venue
from tests.support.settlement.acknowledgements import receipt_about


@pytest.mark.parametrize(("role", "published"), [(Role.READER, 1), (Role.GATEWAY, 2)])
async def test_selling_device_skips_acknowledgements_already_in_the_mesh(
    tmp_path: Path, role: Role, published: int
) -> None:
    venue = Venue()
    bar, settlement = LogWriter(venue.device("bar", Role.READER)), venue.device("settlement", Role.SETTLEMENT)
    first = receipt_about(bar, settlement)
    bar.append(999, b"")
    later = receipt_about(bar, settlement)
    async with open_device(venue.device("forwards", role).write_directory(tmp_path / "device")) as device:
        logs = DeviceLogs(device)
        await device.append(Lane.CONTROL, Kind.RECEIPT, sign_acknowledgement(settlement.sign, first))
        before = device.entries_held
        await logs.publish(sign_acknowledgement(settlement.sign, replace(first, sum_minor=1)))
        await logs.publish(sign_acknowledgement(settlement.sign, later))
        assert device.entries_held - before == published


async def test_restarted_gateway_does_not_republish_acknowledgements(tmp_path):
    venue = Venue()
    bar, settlement = LogWriter(venue.device("bar", Role.READER)), venue.device("settlement", Role.SETTLEMENT)
    directory = venue.device("gateway", Role.GATEWAY).write_directory(tmp_path / "device")
    added = []
    for _ in range(2):
        async with open_device(directory) as device:
            before = device.entries_held
            await DeviceLogs(device).publish(sign_acknowledgement(settlement.sign, receipt_about(bar, settlement)))
            added.append(device.entries_held - before)
    assert added == [2, 0]  # A genesis and the receipt, then nothing.
