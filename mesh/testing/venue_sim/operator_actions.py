"""The actions of the operator's manual as simulated events.

Each action is a coroutine that starts at a random time in the safety phase, so actions overlap with each other and with
faults. It returns False if the venue has nothing to apply it to.
"""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

from mesh.core.kinds import Role
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.testing.scenario import OperatorAction
from mesh.testing.venue_sim.bootstrap import make_venue_config
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.office import SimOffice
from mesh.testing.venue_sim.people import Crowd
from mesh.testing.venue_sim.world import World
from mesh.testing.virtual.authority import EnrolledDevice
from mesh.testing.virtual.coroutines import run_coroutine, sleep, wait_for

SECOND_OFFICE: Final = "second office"
STARTS_AT: Final = (0.1, 0.8)
PAUSE: Final = (0.01, 0.15)
"""An action's start time and the pause between its steps, as fractions of the safety phase."""
SERVICE_DOWN_S: Final = (0.0, 3.0)
NEXT_DEVICE_S: Final = (0.0, 3.0)


class SimOperator:
    """Performs the `[actions]` of a scenario."""

    def __init__(self, world: World, crowd: Crowd) -> None:
        self.pending = 0
        """The number of scheduled actions that have not finished."""
        self._world, self._crowd, self._clock = world, crowd, world.clock
        self._rng = world.make_rng("operator")
        self._office = SimOffice(world, world.office)
        self._offices = [self._office]
        self._enrolled = 0
        self._to_rename = [zone.name for zone in world.scenario.zones]
        self._actions: Mapping[OperatorAction, Callable[[], Awaitable[bool]]] = {
            OperatorAction.REVOKE_DEVICE: self._revoke_device,
            OperatorAction.ROTATE_BUNDLE_KEY: self._rotate_bundle_key,
            OperatorAction.RESTORE_LEDGER: partial(self._restore_ledger, 0),
            OperatorAction.RESTORE_LEDGER_TWICE: partial(self._restore_ledger, 0, 0),
            OperatorAction.RESTORE_OLDER_LEDGER: partial(self._restore_ledger, 1, 0),
            OperatorAction.RESTORE_DISK_COPY: self._restore_disk_copy,
            OperatorAction.UNDO_RESTORE: self._undo_restore,
            OperatorAction.REPLACE_LEDGER: self._replace_ledger,
            OperatorAction.REPLACE_SERVICE: self._replace_service,
            OperatorAction.RESTORE_OFFICE: self._restore_office,
            OperatorAction.REPLACE_DEVICE: self._replace_device,
            OperatorAction.RENAME_ZONE: self._rename_zone,
            OperatorAction.EDIT_LIMITS: self._edit_limits,
            OperatorAction.UPGRADE_RULES: self._upgrade_rules,
        }

    def schedule(self) -> None:
        """Spread the scenario's actions over the safety phase."""
        world, scenario = self._world, self._world.scenario
        if scenario.actions.get(OperatorAction.EDIT_LIMITS.value):
            laptop = world.add_device(world.office.enrolled, scenario.zones[-1].name, SECOND_OFFICE)
            world.bootstrap.install_on(laptop)
            laptop.boot()
            self._offices.append(SimOffice(world, laptop))
        for name, count in scenario.actions.items():
            for _ in range(count):
                self.pending += 1
                run_coroutine(self._perform(OperatorAction(name)), lambda: True, lambda _: None)

    async def _perform(self, action: OperatorAction) -> None:
        world = self._world
        await sleep(self._clock, world.scenario.duration_s * self._rng.uniform(*STARTS_AT))
        world.trace.note(self._clock.now_us, "operator", f"begins {action.value}")
        if await self._actions[action]():
            world.fired[action.value] += 1
            world.trace.note(self._clock.now_us, "operator", f"ends {action.value}")
        self.pending -= 1

    async def _pause(self) -> None:
        await sleep(self._clock, self._world.scenario.duration_s * self._rng.uniform(*PAUSE))

    # -- Devices and keys ------------------------------------------------------------------------------------------

    async def _revoke_device(self) -> bool:
        """Revoke a stolen bar or till, which keeps running. The venue's last till is spared."""
        sellers = self._sellers()
        tills = [device for device in sellers if Role.TILL in device.certificate.roles]
        candidates = [device for device in sellers if tills != [device]]
        if not candidates:
            return False
        stolen = self._rng.choice(candidates)
        stolen.is_honest = False
        await self._rng.choice(self._offices).revoke(stolen.enrolled)
        return True

    async def _rotate_bundle_key(self) -> bool:
        await self._rng.choice(self._offices).rotate_bundle_key()
        return True

    async def _replace_device(self) -> bool:
        """Replace a broken bar, till or gateway with a newly enrolled device."""
        world = self._world
        candidates = [
            device for device in self._removable() if device.sells or Role.GATEWAY in device.certificate.roles
        ]
        if not candidates:
            return False
        broken = self._rng.choice(candidates)
        broken.power_cut(None)
        broken.is_lost = True  # Also if it was already off.
        enrolled = self._issue("replacement", *broken.certificate.roles)
        bootstrap = await self._office.enrol(enrolled)
        device = world.add_device(enrolled, broken.zone)
        device.storage.bootstrap, device.storage.replica = bootstrap, bootstrap.copy()
        device.boot()
        self._crowd.replace_checkout(broken, device)
        return True

    def _removable(self) -> list[SimDevice]:
        reserved = {enrolled.certificate.name for _, enrolled in self._world.adversaries}
        return [
            device for device in self._world.honest if not device.is_lost and device.certificate.name not in reserved
        ]

    def _sellers(self) -> list[SimDevice]:
        return [device for device in self._removable() if device.sells]

    def _issue(self, kind: str, *roles: Role) -> EnrolledDevice:
        self._enrolled += 1
        return self._world.authority.device(f"{kind} {self._enrolled}", *roles)

    # -- The ledger ------------------------------------------------------------------------------------------------

    async def _restore_ledger(self, *order: int) -> bool:
        """Take backups, then restore them in this order; 0 is the oldest."""
        backups = []
        for _ in range(max(order) + 1):
            backups.append(await self._back_up_ledger())
            await self._pause()
        for step, number in enumerate(order):
            if step:
                await self._pause()
            await self._restart_service(backups[number])
        return True

    async def _restore_disk_copy(self) -> bool:
        """Restore a plain copy of the file without `--after-restore`, so the ledger keeps its epoch."""
        copy = await self._copy_ledger()
        await self._pause()
        await self._restart_service(copy)
        return True

    async def _undo_restore(self) -> bool:
        """Restore a backup, then go back to the file that it replaced, whose epoch is superseded by then."""
        backup = await self._back_up_ledger()
        await self._pause()
        original = await self._copy_ledger()
        await self._restart_service(backup)
        await self._pause()
        await self._restart_service(original)
        return True

    async def _replace_ledger(self) -> bool:
        await self._restart_service(None)
        return True

    async def _replace_service(self) -> bool:
        """Move to a newly enrolled service, with a backup or an empty ledger, and revoke the old service."""
        backup = await self._back_up_ledger() if self._rng.random() < 0.5 else None
        service = self._issue("settlement", Role.SETTLEMENT)
        await self._office.enrol(service)
        await self._pause()
        old = await self._restart_service(backup, service)
        await self._pause()
        await self._office.revoke(old)
        return True

    async def _back_up_ledger(self) -> Path:
        await wait_for(self._clock, lambda: self._world.settlement.ledger is not None)
        return self._world.settlement.back_up()

    async def _copy_ledger(self) -> Path:
        await wait_for(self._clock, lambda: self._world.settlement.ledger is not None)
        return self._world.settlement.copy_file()

    async def _restart_service(self, backup: Path | None, identity: EnrolledDevice | None = None) -> EnrolledDevice:
        """Restart the service on a backup or an empty ledger; return the identity that it had before."""
        settlement = self._world.settlement
        await wait_for(self._clock, lambda: settlement.ledger is not None)
        previous = settlement.enrolled
        settlement.replace_ledger(backup)
        settlement.enrolled = identity or previous
        await sleep(self._clock, self._rng.uniform(*SERVICE_DOWN_S))
        settlement.start()
        source = "an empty ledger" if backup is None else backup.name
        self._world.trace.note(self._clock.now_us, settlement.enrolled.certificate.name, f"starts on {source}")
        return previous

    # -- The office and the venue configuration --------------------------------------------------------------------

    async def _restore_office(self) -> bool:
        """Restore the office; half of the time it rotates the key before it has learned what the backup lacks."""
        await self._office.restore()
        if self._rng.random() < 0.5:
            await self._office.rotate_bundle_key()
        return True

    async def _rename_zone(self) -> bool:
        """Rename a zone in the venue configuration, then reconfigure and restart its devices one by one."""
        if not self._to_rename:
            return False
        zone = self._to_rename.pop(self._rng.randrange(len(self._to_rename)))
        name = f"{zone} (renamed)"
        await self._office.edit(ConfigEdit(zones_added=(name,), zones_removed=(zone,)))
        self._world.truth.zone_names[zone] = name
        for device in list(self._world.devices.values()):
            device.zone_names[zone] = name
            if device.zone == zone:
                device.restart()
                await sleep(self._clock, self._rng.uniform(*NEXT_DEVICE_S))
        return True

    async def _upgrade_rules(self) -> bool:
        await self._office.upgrade_rules(self._world.scenario.rules)
        return True

    async def _edit_limits(self) -> bool:
        """Edit limits at both offices: the ceiling at both, which conflicts, and one other field at each.

        No value exceeds the scenario's, which the limits-kept check uses as its upper bound.
        """
        fields = make_venue_config(self._world.office.enrolled, self._world.scenario, rules=self._world.truth.rules)
        limits = fields.limits.with_cap(fields.per_tap_cap_minor)
        others = ({"offline_taps_max": limits.taps_max}, {"velocity_taps_max": limits.velocity_taps_max})
        for office, other in zip(self._offices, others, strict=True):
            bounds = {"offline_ceiling_minor": limits.ceiling_minor, **other}
            values = {field: self._rng.randint(bound - bound // 4, bound) for field, bound in bounds.items()}
            await office.edit(ConfigEdit(limits=ConfiguredLimits(**values)))
            for field, value in values.items():
                self._world.truth.edited_limits[field].add(value)
        return True
