"""A real office with keyed wristbands, whose devices exchange entries with it by file or by phone."""

from mesh.core.kinds import Role
from mesh.office.key_rollout import read_key_status
from mesh.payments.running.device import open_device
from mesh.payments.running.rules_version import announce_rules_version
from tests.support.couriers.site import Office, Phone


class KeyedOffice(Office):
    async def enrol_upgraded(self, name, role=Role.READER):
        await self.enrol(name, role)
        async with open_device(self.path(name)) as device:
            await announce_rules_version(device)

    async def carry(self, *names):
        """Walk a phone from the office to these devices and back."""
        phone, manager = Phone(), f"{self.directory.name}/manager"
        for name in (manager, *names, manager):
            async with self.running(name, "main", confirms=True) as place:
                await phone.visit(place)

    async def keys_of(self, name):
        async with open_device(self.path(name)) as device:
            return device.views.own_chip_keys()

    async def numbers_of(self, name):
        keys = await self.keys_of(name)
        return [] if keys is None else sorted(keys.masters)

    async def waiting(self):
        return {one.device.name: one.readiness.value for one in (await read_key_status(self.directory)).waiting}
