"""What the demo reports, read back from the devices' and the settlement service's databases after they stopped."""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation
from mesh.demo.acts import READERS, DemoObservations
from mesh.demo.event import DemoEvent
from mesh.entries.tap_body import decode_tap
from mesh.shell.devices.device import open_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from mesh.views.wristbands.evidence import verify_proof


@dataclass(frozen=True, slots=True)
class ReaderLogs:
    """Money entries that the readers themselves wrote: tap id to operation and amount, and each log's head."""

    taps: dict[bytes, tuple[Operation, int]]
    heads: dict[str, tuple[int, str]]

    @property
    def sales_minor(self) -> int:
        return sum(amount for operation, amount in self.taps.values() if operation is Operation.SALE)

    def taps_by_id(self) -> dict[str, int]:
        """Amounts by tap id, as screens say them."""
        return {tap_id.hex(): amount for tap_id, (_, amount) in self.taps.items()}


def read_reader_logs(event: DemoEvent) -> ReaderLogs:
    """Every money log in every reader's own.db."""
    taps: dict[bytes, tuple[Operation, int]] = {}
    heads: dict[str, tuple[int, str]] = {}
    for name in READERS:
        directory = event.readers[name].directory
        root = load_identity(directory).root
        with closing(BatchStore(directory / OWN_FILE, Durability.POWER_CUT, read_only=True)) as store:
            for log in store.logs():
                if parse_genesis(log.genesis, root).lane is not Lane.MONEY:
                    continue
                head = log.branches[0].head
                heads[log.log_id.hex()] = (head.seq, head.id.hex())
                for entries in store.runs(log.log_id):
                    for fields in validate_batch(log.log_id, entries).fields:
                        if fields[5] == Kind.TAP and isinstance(fields[6], bytes):
                            tap = decode_tap(fields[6])
                            taps[tap.tap_id] = (tap.operation, tap.amount_minor)
    return ReaderLogs(taps, heads)


def read_proofs(directory: Path) -> list[bytes]:
    """The proofs of double spends that a device keeps in own.db."""
    with closing(BatchStore(directory / OWN_FILE, Durability.POWER_CUT, read_only=True)) as store:
        return [body for _, body in store.evidence()]


def double_spends(event: DemoEvent, told: DemoObservations) -> list[dict[str, Any]]:
    """Each case as Bar A and Bar C have it on disk, and how long after the courier's contact it surfaced there."""
    found: dict[bytes, dict[str, Any]] = {}
    for bar in ("Bar A", "Bar C"):
        root = load_identity(event.readers[bar].directory).root
        for body in read_proofs(event.readers[bar].directory):
            case = verify_proof(body, root)
            spend = found.setdefault(
                case.card,
                {"card": case.card.hex(), "readers": [tap.device.name for tap in case.taps], "surfaced_ms": {}},
            )
            if bar in told.detected_at:
                spend["surfaced_ms"][bar] = round((told.detected_at[bar] - told.contact_at[bar]) * 1000, 1)
    return list(found.values())


@dataclass(frozen=True, slots=True)
class ReplicaDigest:
    """What one device holds of the money: the heads of every money log, and a digest of every card's account."""

    heads: dict[str, list[str]]
    accounts: str


async def read_replica_digest(directory: Path) -> ReplicaDigest:
    """Open a stopped device and fold its views again."""
    async with open_device(directory) as device:
        logs = device.node.frontier.logs.values()
        heads = {
            log.log_id.hex(): [head.id.hex() for head in log.heads()] for log in logs if log.genesis.lane is Lane.MONEY
        }
        digest = sha256()
        for card in sorted(device.cards.cards()):
            account = device.cards.account(card)
            digest.update(card + account.balance_minor.to_bytes(8, "big", signed=True))
            digest.update(bytes([len(account.conflicts), len(account.counted)]))
        return ReplicaDigest(heads, digest.hexdigest())


def count_lost_entries(written: ReaderLogs, books: dict[str, Any]) -> int:
    """Money entries that a reader wrote and the service does not hold."""
    upstream = {head["log"]: {(at["seq"], at["id"]) for at in head["heads"]} for head in books["heads"]}
    missing = 0
    for log, (seq, identifier) in written.heads.items():
        held = upstream.get(log, set())
        if (seq, identifier) not in held:
            missing += seq + 1 - max((at + 1 for at, _ in held), default=0)
    return missing
