"""Startup: rebuild a device's replication state and application from its checkpoint and its two stores.

Only the batches that the checkpoint does not cover are folded, which also validates their hash links. A broken chain
is reported as `StoreDamaged`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, KnownHead, parse_genesis, validate_batch
from mesh.core.kinds import Lane
from mesh.device.coverage import Coverage
from mesh.errors import PeerError
from mesh.ports import Application
from mesh.replication.events import Effect
from mesh.replication.node import Node
from mesh.shell.storage.damage import explain_log_damage, explain_own_damage, explain_replica_damage
from mesh.shell.storage.replay import ReplayableStore, drop_shorter_copies, plan_replays, require_all_logs
from mesh.shell.storage.store_file import StoreDamaged


class LoadableStore(ReplayableStore, Protocol):
    """The read interface that loading needs, implemented by `BatchStore` and by the simulator's store."""

    def unverified_entries(self) -> int: ...

    def evidence(self) -> list[tuple[bytes, bytes]]: ...

    def statements(self) -> list[tuple[bytes, bytes]]: ...


class LoadTarget(Protocol):
    """A newly constructed device, real or simulated."""

    @property
    def node(self) -> Node: ...

    @property
    def root(self) -> VenueRoot: ...

    @property
    def application(self) -> Application: ...

    @property
    def own_logs(self) -> set[bytes]: ...


@dataclass(frozen=True, slots=True)
class LoadResult:
    own_heads: list[KnownHead]
    """The heads of this device's earlier logs, which the genesis entry of a new log refers to."""
    effects: list[Effect]
    """Effects that the caller must apply."""
    unverified: int
    """The number of entries that await signature verification."""


def load_stores(
    device: LoadTarget,
    own: LoadableStore,
    replica: LoadableStore,
    coverage: Coverage,
    *,
    on_progress: Callable[[int, int], None] = lambda done, total: None,
    between_logs: Callable[[], None] = lambda: None,
) -> LoadResult:
    """Load both stores into a fresh device. Raises `CheckpointUnusable` if they lack part of `coverage`.

    Args:
        on_progress: Called with the number of entries folded so far, and the number to fold.
        between_logs: Called whenever the node and the application agree, so that a checkpoint can be taken.
    """
    with explain_own_damage(own.path):
        own_logs = own.logs()
    with explain_replica_damage(replica.path):
        replica_logs = replica.logs()
    own_logs, replica_logs = drop_shorter_copies(own_logs, replica_logs)
    with explain_own_damage(own.path):
        own_replays = plan_replays(own, coverage, own_logs)
        effects = _load_revocations(device, own)
    with explain_replica_damage(replica.path):
        replays = plan_replays(replica, coverage, replica_logs)
        unverified = replica.unverified_entries()
    require_all_logs([*own_replays, *replays], coverage)
    device.own_logs.update(replay.log.log_id for replay in own_replays)
    total = sum(part.last_seq - part.first_seq + 1 for replay in own_replays + replays for part in replay.uncovered())
    done = 0
    geneses: dict[bytes, Genesis] = {}
    for replay in own_replays + replays:
        log = replay.log
        with explain_log_damage(replay, is_own=replay.store is own):
            geneses[log.log_id] = genesis = parse_genesis(log.genesis, device.root)
            if replay.covered.branches:
                device.application.open_log(log.log_id, genesis)
                coverage.resume(log.log_id, replay.covered)
    effects += replay_retained(device.node, device.application, coverage, geneses)
    for replay in own_replays + replays:
        log_id, genesis = replay.log.log_id, geneses[replay.log.log_id]
        with explain_log_damage(replay, is_own=replay.store is own):
            for batch in replay.batches():
                device.application.fold(batch, genesis, device.node.untrusted_from.get(log_id))
                coverage.add(batch, genesis)
                if genesis.lane is Lane.CONTROL:
                    effects += device.node.restore_control(batch)
                on_progress(done := done + len(batch.ids), total)
        effects += device.node.restore(log_id, genesis, replay.pop_branches(), own=replay.store is own)
        effects += device.node.restore_usage(genesis, log_id, coverage.size_bytes(log_id))
        between_logs()
    heads = {replay.log.log_id: replay.log.branches[0].head for replay in own_replays}
    return LoadResult([KnownHead(log_id, head.seq, head.id) for log_id, head in heads.items()], effects, unverified)


def replay_retained(
    node: Node, application: Application, coverage: Coverage, geneses: Mapping[bytes, Genesis]
) -> list[Effect]:
    """Apply the control entries that a checkpoint retained. Their logs must be open in `application`."""
    effects: list[Effect] = []
    for log_id, entry in coverage.retained():
        if log_id in geneses:
            batch = validate_batch(log_id, [entry])
            application.fold_control(batch, geneses[log_id])
            effects += node.restore_control(batch)
    return effects


def _load_revocations(device: LoadTarget, own: LoadableStore) -> list[Effect]:
    """Restore revocations from own.db, so that they survive the loss of replica.db."""
    effects: list[Effect] = []
    for _, body in own.statements():
        try:
            effects += device.node.restore_revocation(body)
        except PeerError as error:
            raise StoreDamaged(
                f"{own.path}: a stored revocation is invalid ({error}); the file was not modified"
            ) from error
    return effects
