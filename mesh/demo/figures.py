"""The clone demo's results, read from the devices' databases after all processes have stopped."""

from contextlib import closing
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any

from mesh.core.chain import parse_genesis
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Operation
from mesh.demo.acts import READERS, DemoObservations
from mesh.demo.event import directory_of
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.running.device import open_device
from mesh.payments.service.cases import open_cases
from mesh.payments.views.wristbands.cases import find_cases, prove_case
from mesh.payments.views.wristbands.evidence import verify_proof
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability


@dataclass(frozen=True, slots=True)
class ReaderLogs:
    """The readers' own money logs: (operation, amount) by tap id, and the head (seq, entry id) by log id."""

    taps: dict[bytes, tuple[Operation, int]]
    heads: dict[str, tuple[int, str]]

    @property
    def sales_minor(self) -> int:
        return sum(amount for operation, amount in self.taps.values() if operation is Operation.SALE)

    def taps_by_id(self) -> dict[str, int]:
        """Return amounts by hexadecimal tap id, the form used in readers' JSON output."""
        return {tap_id.hex(): amount for tap_id, (_, amount) in self.taps.items()}


def read_reader_logs(site: Path) -> ReaderLogs:
    taps: dict[bytes, tuple[Operation, int]] = {}
    heads: dict[str, tuple[int, str]] = {}
    for name in READERS:
        directory = directory_of(site, name)
        root = load_identity(directory).root
        with closing(BatchStore(directory / OWN_FILE, Durability.POWER_CUT, read_only=True)) as store:
            for log in store.logs():
                if parse_genesis(log.genesis, root).lane is not Lane.MONEY:
                    continue
                head = log.branches[0].head
                heads[log.log_id.hex()] = (head.seq, head.id.hex())
                entries = (decode_entry(data) for batch in store.runs(log.log_id) for data in batch)
                for tap in (decode_tap(entry.body) for entry in entries if entry.kind == Kind.TAP):
                    taps[tap.tap_id] = (tap.operation, tap.amount_minor)
    return ReaderLogs(taps, heads)


def _stored_proofs(directory: Path) -> list[bytes]:
    """Return the double-spend proofs in a device's own.db."""
    with closing(BatchStore(directory / OWN_FILE, Durability.POWER_CUT, read_only=True)) as store:
        return [body for _, body in store.evidence()]


def export_proofs(directory: Path) -> list[bytes]:
    """Return the proof of each case that a device knows, as `tapmesh cases export` writes it."""
    with open_cases(directory) as source:
        return [prove_case(case, source.root).data for case in find_cases(source)]


def double_spends(site: Path, observed: DemoObservations) -> list[dict[str, Any]]:
    """Verify the proofs at Bar A and Bar C, and report each bar's delay from courier contact to detection."""
    by_wristband: dict[bytes, dict[str, Any]] = {}
    for bar in ("Bar A", "Bar C"):
        root = load_identity(directory_of(site, bar)).root
        for body in _stored_proofs(directory_of(site, bar)):
            proof = verify_proof(body, root)
            spend = by_wristband.setdefault(
                proof.card,
                {"card": proof.card.hex(), "readers": [tap.device.name for tap in proof.taps], "surfaced_ms": {}},
            )
            if bar in observed.detected_at:
                spend["surfaced_ms"][bar] = round((observed.detected_at[bar] - observed.contact_at[bar]) * 1000, 1)
    return list(by_wristband.values())


@dataclass(frozen=True, slots=True)
class ReplicaDigest:
    """A device's money log heads and a hash of all wristband accounts, for checking convergence."""

    heads: dict[str, list[str]]
    accounts: str


async def read_replica_digest(directory: Path) -> ReplicaDigest:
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


def count_lost_entries(logs: ReaderLogs, ledger: dict[str, Any]) -> int:
    """Count the money entries that a reader wrote but the settlement service lacks."""
    upstream = {head["log"]: {(tip["seq"], tip["id"]) for tip in head["heads"]} for head in ledger["heads"]}
    missing = 0
    for log, (seq, identifier) in logs.heads.items():
        settled = upstream.get(log, set())
        if (seq, identifier) not in settled:
            missing += seq + 1 - max((head_seq + 1 for head_seq, _ in settled), default=0)
    return missing
