"""Adversaries that misuse their signing key to forge sales or fork logs."""

from collections.abc import Callable
from typing import Final

from mesh.core.chain import NONCE_BYTES, EntryBatch, encode_genesis
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position, entry_id
from mesh.core.kinds import Kind, Lane, Operation
from mesh.limits import BATCH_ENTRIES_MAX
from mesh.payments.entries.tap_body import TAP_ID_BYTES, AbortBody, TapBody, decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record, key_id, record_hash
from mesh.replication.frontier import Segment
from mesh.testing.adversaries.base import AdversaryProcess
from mesh.testing.scenario import Adversary
from mesh.testing.virtual.store import MemoryStore
from reader.card import seal

FORGES_EVERY_S: Final = (2.0, 10.0)
BRANCHES_EVERY_S: Final = (1.0, 4.0)
FORKS_AT_ONCE: Final = 4
TRUNK_ENTRIES: Final = 8
"""The length that the log must reach before forking, to leave room for earlier forks."""
NEAR_HEAD_ENTRIES: Final = 2
LOGS_MAX: Final = 12
"""The number of extra logs to open. Exhausting the venue's limit of 65,536 would take too long to simulate."""


class Forger(AdversaryProcess):
    """Signs additional sales for wristbands that it has served, without the wristband being present.

    The forged tap spends the signed record from the forger's own log. The guest's next real tap spends the same record,
    which creates a conflict that names both bars and blocks an honest wristband.
    """

    kind = Adversary.FORGER

    def setup(self) -> None:
        self._seen: list[TapBody] = []

    def start(self) -> None:
        super().start()
        self.repeat(FORGES_EVERY_S, self._forge)

    def append(
        self,
        lane: Lane,
        kind: int,
        body: bytes,
        *,
        also: Callable[[MemoryStore], None] | None = None,
        done: Callable[[EntryBatch], None] = lambda batch: None,
    ) -> None:
        if kind == Kind.TAP:
            self._seen.append(decode_tap(body))
        super().append(lane, kind, body, also=also, done=done)

    def _forge(self) -> None:
        if not self._seen:
            return
        genuine = self.attack_rng.choice(self._seen)
        previous = decode_record(genuine.written[:RECORD_BYTES])
        if previous.balance == 0:
            return
        amount = self.attack_rng.randint(1, previous.balance)
        record = WristbandRecord(
            card=previous.card,
            event=previous.event,
            seq=previous.seq + 1,
            balance=previous.balance - amount,
            offline_spent=previous.offline_spent + amount,
            allowance_seq=previous.allowance_seq,
            period=previous.period,
            reader=key_id(self.enrolled.public_key),
            parent=record_hash(genuine.written)[:8],
        )
        tap_id = self.attack_rng.randbytes(TAP_ID_BYTES)
        written = seal(record, self.enrolled)
        body = TapBody(tap_id, Operation.SALE, amount, genuine.written, written, genuine.document).encode()
        super().append(Lane.MONEY, Kind.TAP, body, done=lambda batch: self.count_attack())


class Brancher(AdversaryProcess):
    """Sends each peer different forks, detached segments and new logs, while continuing to sell."""

    kind = Adversary.BRANCHER

    def setup(self) -> None:
        self._logs = 0

    def start(self) -> None:
        super().start()
        self.repeat(BRANCHES_EVERY_S, self._branch)

    def _branch(self) -> None:
        links, money = self.live_links(), self.money_head()
        if not links or money is None:
            return
        log_id, head = money
        if head.seq < TRUNK_ENTRIES:
            self.append(Lane.MONEY, *self._filler())
            return
        chain = self.storage.own.read_entries(log_id, Segment(0, 0, head.seq))
        is_late = self.world.clock.now > self.simulation.scenario.duration_s / 2
        # Fork near the head until the peers' branch limits are reached, then fork below every known fork.
        lowest = 1 if is_late else max(1, len(chain) - NEAR_HEAD_ENTRIES)
        for _ in range(FORKS_AT_ONCE):
            self._fork(self.attack_rng.choice(links), log_id, chain[: self.attack_rng.randint(lowest, len(chain))])
        self._send_detached_segment(self.attack_rng.choice(links), log_id, head.seq)
        if self._logs < LOGS_MAX:
            self._logs += 1
            self._open_log(self.attack_rng.choice(links))

    def _fork(self, number: int, log_id: bytes, chain: list[bytes]) -> None:
        """Send `chain`, a prefix of the log, followed by one to three rival entries."""
        before = Position(len(chain) - 1, entry_id(chain[-1]))
        rivals = self.sign_chain(before, log_id, [self._filler() for _ in range(self.attack_rng.randint(1, 3))])
        self.push(number, log_id, (chain + rivals)[:BATCH_ENTRIES_MAX])
        self.count_attack()

    def _send_detached_segment(self, number: int, log_id: bytes, top: int) -> None:
        before = Position(top + self.attack_rng.randint(1, 1000), self.attack_rng.randbytes(ID_BYTES))
        self.push(number, log_id, self.sign_chain(before, log_id, [self._filler()]))
        self.count_attack()

    def _open_log(self, number: int) -> None:
        lane = self.attack_rng.choice(list(Lane))
        genesis = encode_genesis(self.enrolled.certificate.der, self.attack_rng.randbytes(NONCE_BYTES), lane, [])
        entries = self.sign_chain(None, b"", [(Kind.GENESIS, genesis), self._filler()])
        self.push(number, entry_id(entries[0])[:LOG_ID_BYTES], entries)
        self.count_attack()

    def _filler(self) -> tuple[Kind, bytes]:
        return Kind.ABORT, AbortBody(
            self.attack_rng.randbytes(TAP_ID_BYTES), self.attack_rng.randbytes(ID_BYTES)
        ).encode()
