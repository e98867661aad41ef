"""Misplaced keys and storage: a revoked device that keeps selling, a restored backup and a cloned SD card.

The last two are operator mistakes rather than attacks. Every start opens new logs, so no seq is signed twice. Those
devices remain honest and must not be accused.
"""

from collections.abc import Callable
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.entry import Position, decode_entry
from mesh.core.kinds import Kind, Lane
from mesh.limits import BATCH_ENTRIES_MAX
from mesh.payments.entries.tap_body import decode_tap
from mesh.replication.events import Effect, Revoked
from mesh.replication.frontier import Segment
from mesh.testing.adversaries.base import AdversaryProcess, inflate_sale
from mesh.testing.scenario import Adversary
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.people import Crowd
from mesh.testing.venue_sim.world import World
from mesh.testing.virtual.network import ConnectionEnd
from mesh.testing.virtual.store import MemoryStore

REVOKED_AT: Final = (0.3, 0.5)
BACKUP_AT: Final = (0.2, 0.4)
RESTORED_AFTER: Final = (0.1, 0.3)
COPIED_AT: Final = (0.2, 0.5)
"""These four ranges are fractions of the safety phase."""
RETRY_S: Final = 2.0
OFFICE_POLL_S: Final = 0.25
"""Polling is frequent because an office under attack is rarely idle for a whole second."""
POWER_OFF_S: Final = 3.0
FORK_PROBABILITY: Final = 0.5
"""Probability, at each sale, that the stolen bar makes its one fork."""
SAFE_REPLICAS: Final = 3
"""An entry with this many other replicas must survive, even if faults destroy two of them."""


class RevokedSeller(AdversaryProcess):
    """A stolen bar that ignores its revocation and keeps selling, signing and dialling peers."""

    kind = Adversary.REVOKED

    def setup(self) -> None:
        self._has_forked = False

    @property
    def is_revoked(self) -> bool:
        office = self.simulation.office.process
        return office is not None and self.enrolled.certificate.serial in office.node.revocations

    def append(
        self,
        lane: Lane,
        kind: int,
        body: bytes,
        *,
        also: Callable[[MemoryStore], None] | None = None,
        done: Callable[[EntryBatch], None] = lambda batch: None,
    ) -> None:
        if self.is_revoked:
            self.count_attack()
        forks = kind == Kind.TAP and not self._has_forked and self.attack_rng.random() < FORK_PROBABILITY

        def signed(batch: EntryBatch) -> None:
            done(batch)
            if forks:
                self._fork(batch)

        super().append(lane, kind, body, also=also, done=signed)

    def _fork(self, batch: EntryBatch) -> None:
        """Sign a more expensive sale at the same seq. The revocation cutoff will select one of the two."""
        self._has_forked = True
        *_, prev, _time_ms, _kind, body = batch.fields[-1]
        rival = inflate_sale(decode_tap(body), self.enrolled, self.attack_rng)
        links = self.live_links()
        if rival is None or not links or not self.alive:
            return
        chain = self.storage.own.read_entries(batch.log_id, Segment(0, 0, batch.last_seq - 1))
        before = Position(batch.last_seq - 1, prev)
        entries = chain + self.sign_chain(before, batch.log_id, [(Kind.TAP, rival.encode())])
        self.push(self.attack_rng.choice(links), batch.log_id, entries[:BATCH_ENTRIES_MAX])

    def link_up(self, end: ConnectionEnd) -> None:
        if self.is_revoked:
            self.count_attack()
        super().link_up(end)

    def _execute(self, effect: Effect) -> None:
        about_itself = isinstance(effect, Revoked) and effect.statement.serial == self.enrolled.certificate.serial
        if not about_itself:
            super()._execute(effect)


def schedule_revocation(world: World, bar: SimDevice) -> None:
    """Make the office revoke the bar mid-run, with a cutoff at the entries that the office has received."""

    def revoke() -> None:
        office = world.office.process
        if world.is_healed or (office is not None and bar.certificate.serial in office.node.revocations):
            return
        world.clock.after(OFFICE_POLL_S, revoke)
        if office is None or office.is_busy:
            return
        cutoff = _heads_at_office(world, bar)
        if any(head.seq > 0 for head in cutoff.values()):
            statement = world.authority.revoke(bar.enrolled, cutoff)
            office.append(
                Lane.CONTROL, Kind.REVOCATION, statement, done=lambda batch: _record_revocation(world, bar, cutoff)
            )

    world.clock.at(world.scenario.duration_s * _draw_fraction(world, bar, REVOKED_AT), revoke)


def _record_revocation(world: World, bar: SimDevice, cutoff: dict[bytes, Position]) -> None:
    world.truth.revoked[bar.certificate.serial] = cutoff


def _heads_at_office(world: World, bar: SimDevice) -> dict[bytes, Position]:
    assert world.office.process is not None
    frontier = world.office.process.node.frontier
    logs = [log for log in frontier.logs.values() if log.genesis.certificate.serial == bar.certificate.serial]
    return {log.log_id: max(log.heads()) for log in logs if log.heads()}


def schedule_restore(world: World, bar: SimDevice) -> None:
    """Back up the bar's own.db, then later cut the power and restore the backup."""

    def back_up() -> None:
        if bar.process is None or not bar.storage.own.log_ids():
            world.clock.after(RETRY_S, back_up)
            return
        backup = bar.storage.own.copy()
        wait_s = world.scenario.duration_s * _draw_fraction(world, bar, RESTORED_AFTER)
        world.clock.after(wait_s, lambda: restore(backup))

    def restore(backup: MemoryStore) -> None:
        if world.is_healed:
            return
        if bar.process is None:
            world.clock.after(RETRY_S, lambda: restore(backup))
            return
        bar.power_cut(POWER_OFF_S)
        world.truth.lost_to_restore |= _taps_lost_by_restore(world, bar, backup)
        bar.storage.own = backup
        world.fired[Adversary.RESTORED_BACKUP.value] += 1
        world.trace.note(world.clock.now_us, bar.name, "own.db restored from a backup")

    world.clock.at(world.scenario.duration_s * _draw_fraction(world, bar, BACKUP_AT), back_up)


def _taps_lost_by_restore(world: World, bar: SimDevice, backup: MemoryStore) -> set[bytes]:
    """Return the tap ids that the backup lacks and too few peers store. All other taps must be recovered."""
    lost: set[bytes] = set()
    own = bar.storage.own
    others = [other.storage for other in world.honest if other is not bar]
    for log in own.logs():
        backed_up = backup.ids_of(log.log_id)
        replicas = [store.own.ids_of(log.log_id) | store.replica.ids_of(log.log_id) for store in others]
        for data in own.read_entries(log.log_id, Segment(0, 0, log.branches[0].head.seq)):
            entry = decode_entry(data)
            if (
                entry.kind == Kind.TAP
                and entry.id not in backed_up
                and sum(entry.id in ids for ids in replicas) < SAFE_REPLICAS
            ):
                lost.add(decode_tap(entry.body).tap_id)
    return lost


def schedule_disk_clone(world: World, crowd: Crowd, bar: SimDevice, zone: str) -> None:
    """Clone the running bar's SD card mid-run, and boot a second device from it in `zone`."""

    def copy() -> None:
        if world.is_healed:
            return
        if bar.process is None or not bar.storage.own.log_ids():
            world.clock.after(RETRY_S, copy)
            return
        second = world.add_device(bar.enrolled, zone, f"{bar.name} (copy)")
        second.links_wanted = bar.links_wanted
        second.storage.own, second.storage.replica = bar.storage.own.copy(), bar.storage.replica.copy()
        second.boot()
        crowd.add_bar(second)
        world.fired[Adversary.CLONED_CARD_STORAGE.value] += 1

    world.clock.at(world.scenario.duration_s * _draw_fraction(world, bar, COPIED_AT), copy)


def _draw_fraction(world: World, bar: SimDevice, between: tuple[float, float]) -> float:
    return world.make_rng(f"adversary {bar.name} {between}").uniform(*between)
