"""Byzantine devices for the venue simulator, selected by a scenario's `[adversaries]` table.

Each adversary is an additional, properly enrolled device: a bar, except for the withholding gateway defined here. The
invariants in :mod:`mesh.testing.invariants` must hold despite them. Start reading at `base`.

* `equivocator` shows different branches of its log to different peers.
* `signers` forge sales and fork logs.
* `gossip_liars` send false announcements and floods.
* `protocol_violators` send invalid messages, or try to make the signer fork a log.
* `swindler` signs well-formed but invalid transactions and accusations.
* `keys` covers revoked devices, restored backups and cloned disks.
"""

from typing import Final

from mesh.core.kinds import Role
from mesh.testing.adversaries.base import AdversaryProcess
from mesh.testing.adversaries.equivocator import Equivocator, schedule_moves
from mesh.testing.adversaries.gossip_liars import Flooder, FrontierLiar, SilentAnnouncer
from mesh.testing.adversaries.keys import RevokedSeller, schedule_disk_clone, schedule_restore, schedule_revocation
from mesh.testing.adversaries.protocol_violators import CompromisedHost, RuleBreaker
from mesh.testing.adversaries.signers import Brancher, Forger
from mesh.testing.adversaries.swindler import Swindler
from mesh.testing.scenario import Adversary, BadScenario
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.people import Crowd
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World

PROGRAMS: Final[dict[Adversary, type[AdversaryProcess]]] = {
    program.kind: program
    for program in (
        Equivocator,
        Forger,
        FrontierLiar,
        SilentAnnouncer,
        Flooder,
        Brancher,
        RevokedSeller,
        RuleBreaker,
        Swindler,
        CompromisedHost,
    )
}
HONEST: Final = frozenset({Adversary.RESTORED_BACKUP, Adversary.CLONED_CARD_STORAGE, Adversary.PUPPET})
"""Kinds that never sign anything invalid, and so must never be accused."""
NEEDS_GUESTS: Final = frozenset({Adversary.EQUIVOCATOR, Adversary.FORGER, Adversary.REVOKED, Adversary.PUPPET})
GUESTS_EVERY_S: Final = (4.0, 12.0)
HONEST_PEERS_MIN: Final = 2
WITHHELD_SHARE: Final = 0.5
"""Fraction of logs that the withholding gateway does not forward."""


def add_adversaries(world: World, crowd: Crowd) -> None:
    """Add the scenario's adversaries. Call this before `World.switch_on`."""
    if not world.adversaries:
        return
    rng = world.make_rng("adversaries")
    # Prefer zones with funded wristbands and honest peers to attack.
    zones = [zone.name for zone in world.scenario.zones if zone.readers and zone.tills]
    zones = zones or [zone.name for zone in world.scenario.zones]
    for kind, enrolled in world.adversaries:
        is_gateway = kind is Adversary.WITHHOLDING_GATEWAY
        device = world.add_device(enrolled, rng.choice(_gateway_zones(world) if is_gateway else zones))
        world.bootstrap.install_on(device)
        device.is_honest = kind in HONEST
        if kind in PROGRAMS:
            device.program = PROGRAMS[kind]
        if not is_gateway:
            crowd.add_bar(device)
        _schedule_events(world, crowd, kind, device, rng.choice(zones))
        if kind in NEEDS_GUESTS:
            _send_guests(world, crowd, kind, device)
    _prevent_eclipse(world)


def _prevent_eclipse(world: World) -> None:
    """Give each device more links than its zone has adversaries.

    In a small scenario all of a device's peers could otherwise be dishonest, which no protocol can overcome. In a large
    venue, peer rotation prevents this.
    """
    for device in world.devices.values():
        dishonest = sum(other.zone == device.zone and not other.is_honest for other in world.devices.values())
        device.links_wanted = max(device.links_wanted, dishonest + HONEST_PEERS_MIN)


def _send_guests(world: World, crowd: Crowd, kind: Adversary, bar: SimDevice) -> None:
    """Send guests to an adversary whose attack needs a sale, until the attack has fired."""
    rng = world.make_rng(f"guests of {bar.name}")

    def send() -> None:
        if world.is_healed or world.fired[kind.value] >= world.scenario.adversaries[kind.value]:
            return
        crowd.send_guest_to(bar)
        world.clock.after(rng.uniform(*GUESTS_EVERY_S), send)

    world.clock.after(rng.uniform(*GUESTS_EVERY_S), send)


def _schedule_events(world: World, crowd: Crowd, kind: Adversary, device: SimDevice, clone_zone: str) -> None:
    match kind:
        case Adversary.EQUIVOCATOR:
            schedule_moves(world, device)
        case Adversary.REVOKED:
            schedule_revocation(world, device)
        case Adversary.RESTORED_BACKUP:
            schedule_restore(world, device)
        case Adversary.CLONED_CARD_STORAGE:
            schedule_disk_clone(world, crowd, device, clone_zone)
        case Adversary.WITHHOLDING_GATEWAY:
            _withhold(world, device)
        case _:
            pass


def _gateway_zones(world: World) -> list[str]:
    """Return the zones with an honest gateway. Without one, nothing could be expected to settle."""
    zones = [d.zone for d in world.devices.values() if Role.GATEWAY in d.certificate.roles and d.is_honest]
    if not zones:
        raise BadScenario("withholding_gateway needs an honest gateway in some zone: without one no sale settles")
    return zones


def _withhold(world: World, gateway: SimDevice) -> None:
    rng = world.make_rng(f"adversary {gateway.name}")
    withheld: dict[bytes, bool] = {}

    def withholds(log_id: bytes) -> bool:
        if log_id not in withheld:
            withheld[log_id] = rng.random() < WITHHELD_SHARE
            world.fired[Adversary.WITHHOLDING_GATEWAY.value] += withheld[log_id]
        return withheld[log_id]

    def begin(device: SimDevice, process: SimProcess) -> None:
        world.gateways[device.name].withholds = withholds

    world.set_boot_hook(gateway.name, begin)
