"""The swindler: a bar that signs fraudulent transactions and false accusations.

The batches are well-formed, correctly chained and signed, so peers store them. The views must reject their contents,
which :mod:`mesh.testing.invariants.audit` verifies entry by entry.
"""

from collections.abc import Callable
from typing import Final

from mesh.core.chain import NONCE_BYTES, KnownHead, encode_genesis, parse_genesis
from mesh.core.codec import encode
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, SIGNATURE_BYTES, Position, decode_entry, encode_payload, entry_id
from mesh.core.kinds import Kind, Lane, Operation
from mesh.core.revocation import sign_revocation
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.tap_body import TAP_ID_BYTES, AbortBody, TapBody, decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record, key_id, record_hash
from mesh.replication.frontier import Segment
from mesh.testing.adversaries.base import AdversaryProcess
from mesh.testing.adversaries.planter import Planter
from mesh.testing.scenario import Adversary
from mesh.testing.virtual.authority import EnrolledDevice, derive_seed
from mesh.values import replace
from reader.card import seal

SWINDLES_EVERY_S: Final = (2.0, 6.0)
PLANTS_EVERY_S: Final = (2.0, 8.0)
AMOUNT_MAX: Final = 2_000
SECOND_BRANCH_DELAY_S: Final = (5.0, 25.0)
DETACHED_GAP: Final = 500
"""The minimum distance in seq between the log's head and a detached segment."""
SKIPPED_WRITES: Final = 1_000


def invent_later_record(record: WristbandRecord, device: EnrolledDevice) -> bytes:
    """Return a signed record of the same wristband that claims to be many writes later."""
    seq, parent = record.seq + SKIPPED_WRITES, derive_seed(record.encode())[:8]
    return seal(replace(record, seq=seq, allowance_seq=seq, parent=parent, reader=key_id(device.public_key)), device)


class Swindler(AdversaryProcess):
    """Periodically attempts a random fraud, starting from a tap found in the replicated logs."""

    kind = Adversary.SWINDLER

    def setup(self) -> None:
        self._swindles: tuple[Callable[[TapBody], None], ...] = (
            self._top_up,
            self._refund,
            self._reissue,
            self._void_foreign_sale,
            self._void_twice,
            self._wrong_balance,
            self._skip_ahead,
            self._one_id_for_two_writes,
            self._one_write_under_two_ids,
            self._non_canonical_tap,
            self._abort_foreign_sale,
            self._false_fork_proof,
            self._false_revocation,
            self._bad_signature_below_a_good_one,
            self._bad_signature_in_detached_segment,
            self._second_branch_later,
        )

    def start(self) -> None:
        super().start()
        self.repeat(SWINDLES_EVERY_S, self._swindle)
        if self.simulation.scenario.planted_logs:
            self.repeat(PLANTS_EVERY_S, self._plant)

    def _plant(self) -> None:
        truth, tap = self.simulation.truth, self._pick_tap()
        if tap is not None and self.live_links() and truth.planted_logs < self.simulation.scenario.planted_logs:
            Planter(self, self._filler, lambda: (Kind.TAP, self._make_sale(tap).encode())).plant(truth.planted_logs)
            truth.planted_logs += 1

    def _swindle(self) -> None:
        tap = self._pick_tap()
        if tap is not None:
            self.attack_rng.choice(self._swindles)(tap)
            self.count_attack()

    def _pick_tap(self) -> TapBody | None:
        """Return a random tap from another device's log, or None if there is none yet."""
        logs = [log for log in self.storage.replica.logs() if 0 in {branch.number for branch in log.branches}]
        self.attack_rng.shuffle(logs)
        for log in logs:
            head = next(branch.head for branch in log.branches if branch.number == 0)
            entries = self.storage.replica.read_entries(log.log_id, Segment(0, 0, head.seq))
            taps = [entry.body for entry in map(decode_entry, entries) if entry.kind == Kind.TAP]
            if taps:
                return decode_tap(self.attack_rng.choice(taps))
        return None

    def _pick_honest_log(self) -> list[bytes]:
        """Return a complete honest log with at least two entries, or an empty list if there is none."""
        dishonest = {device.certificate.serial for device in self.simulation.devices.values() if not device.is_honest}
        logs = [
            log
            for log in self.storage.replica.logs()
            if len(log.branches) == 1
            and log.branches[0].from_seq == 0
            and log.branches[0].head.seq
            and parse_genesis(log.genesis, self.root).certificate.serial not in dishonest
        ]
        if not logs:
            return []
        log = self.attack_rng.choice(sorted(logs, key=lambda log: log.log_id))
        return self.storage.replica.read_entries(log.log_id, Segment(0, 0, log.branches[0].head.seq))

    # -- Taps ------------------------------------------------------------------------------------------------------

    def _make_tap(
        self, before: TapBody, operation: Operation, amount: int, balance: int, about: bytes = b""
    ) -> TapBody:
        """Build a tap that spends the record written by `before` and leaves `balance`."""
        previous = decode_record(before.written[:RECORD_BYTES])
        record = WristbandRecord(
            card=previous.card,
            event=previous.event,
            seq=previous.seq + 1,
            balance=balance,
            offline_spent=previous.offline_spent,
            allowance_seq=previous.allowance_seq,
            period=previous.period,
            reader=key_id(self.enrolled.public_key),
            parent=record_hash(before.written)[:8],
        )
        tap_id = self.attack_rng.randbytes(TAP_ID_BYTES)
        return TapBody(tap_id, operation, amount, before.written, seal(record, self.enrolled), before.document, about)

    def _make_sale(self, before: TapBody) -> TapBody:
        balance = decode_record(before.written[:RECORD_BYTES]).balance
        amount = self.attack_rng.randint(0, min(balance, AMOUNT_MAX))
        return self._make_tap(before, Operation.SALE, amount, balance - amount)

    def _sign_taps(self, *taps: TapBody) -> None:
        for tap in taps:
            self.append(Lane.MONEY, Kind.TAP, tap.encode())

    def _top_up(self, before: TapBody) -> None:
        """Sign a top-up without the till role."""
        amount = self.attack_rng.randint(1, AMOUNT_MAX)
        balance = decode_record(before.written[:RECORD_BYTES]).balance
        self._sign_taps(self._make_tap(before, Operation.TOP_UP, amount, balance + amount))

    def _make_credit(self, before: TapBody, operation: Operation, about: bytes = b"") -> TapBody:
        amount = self.attack_rng.randint(1, AMOUNT_MAX)
        return self._make_tap(
            before, operation, amount, decode_record(before.written[:RECORD_BYTES]).balance + amount, about
        )

    def _refund(self, before: TapBody) -> None:
        """Sign a refund without the till role."""
        self._sign_taps(self._make_credit(before, Operation.REFUND))

    def _reissue(self, before: TapBody) -> None:
        """Sign a reissue without the till role."""
        old = self._pick_tap() or before
        self._sign_taps(self._make_credit(before, Operation.REISSUE, old.written[:RECORD_BYTES]))

    def _void_foreign_sale(self, before: TapBody) -> None:
        """Void a tap that another device made."""
        self._sign_taps(self._make_credit(before, Operation.VOID, before.tap_id))

    def _void_twice(self, before: TapBody) -> None:
        """Void a sale twice. Only the first void is valid."""
        sale = self._make_sale(before)
        balance = decode_record(sale.written[:RECORD_BYTES]).balance + sale.amount_minor
        void = self._make_tap(sale, Operation.VOID, sale.amount_minor, balance, sale.tap_id)
        again = self._make_tap(void, Operation.VOID, sale.amount_minor, balance + sale.amount_minor, sale.tap_id)
        self._sign_taps(sale, void, again)

    def _wrong_balance(self, before: TapBody) -> None:
        """Sign a sale that debits the account but leaves the wristband's balance unchanged."""
        balance = decode_record(before.written[:RECORD_BYTES]).balance
        self._sign_taps(self._make_tap(before, Operation.SALE, self.attack_rng.randint(1, AMOUNT_MAX), balance))

    def _skip_ahead(self, before: TapBody) -> None:
        """Sign a sale that reads an invented record, whose seq is far beyond the wristband's."""
        record = decode_record(before.written[:RECORD_BYTES])
        self._sign_taps(self._make_sale(replace(before, written=invent_later_record(record, self.enrolled))))

    def _one_id_for_two_writes(self, before: TapBody) -> None:
        first, second = self._make_sale(before), self._make_sale(before)
        self._sign_taps(first, replace(second, tap_id=first.tap_id))

    def _one_write_under_two_ids(self, before: TapBody) -> None:
        first = self._make_sale(before)
        self._sign_taps(first, replace(first, tap_id=self.attack_rng.randbytes(TAP_ID_BYTES)))

    def _non_canonical_tap(self, before: TapBody) -> None:
        """Encode the operation in two bytes instead of one: the same tap with a different entry id."""
        body = self._make_sale(before).encode()
        position = 1 + 1 + TAP_ID_BYTES
        self.append(Lane.MONEY, Kind.TAP, body[:position] + b"\x18" + body[position:])

    def _abort_foreign_sale(self, before: TapBody) -> None:
        """Sign an ABORT for another bar's sale, in a log that claims to continue that bar's log."""
        chain = self._pick_honest_log()
        taps = [entry.body for entry in map(decode_entry, chain) if entry.kind == Kind.TAP]
        if not taps:
            return
        tap = decode_tap(self.attack_rng.choice(taps))
        claims = [KnownHead(entry_id(chain[0])[:LOG_ID_BYTES], len(chain) - 1, entry_id(chain[-1]))]
        nonce = self.attack_rng.randbytes(NONCE_BYTES)
        genesis = encode_genesis(self.enrolled.certificate.der, nonce, Lane.MONEY, claims)
        abort = AbortBody(tap.tap_id, record_hash(tap.written)).encode()
        self._push_log(self.sign_chain(None, b"", [(Kind.GENESIS, genesis), (Kind.ABORT, abort)]))

    # -- Accusations -----------------------------------------------------------------------------------------------

    def _false_fork_proof(self, before: TapBody) -> None:
        """Accuse an honest device of a fork, using one genuine entry and one with a random signature."""
        chain = self._pick_honest_log()
        if not chain:
            return
        genuine = decode_entry(self.attack_rng.choice(chain[1:]))
        forged = encode_payload(
            log_id=genuine.log_id,
            seq=genuine.seq,
            prev=genuine.prev,
            time_ms=genuine.time_ms + 1,
            kind=genuine.kind,
            body=genuine.body,
        )
        pair = sorted((genuine.data, forged + self.attack_rng.randbytes(SIGNATURE_BYTES)), key=entry_id)
        body = encode([chain[0], *pair])
        if len(body) <= ENTRY_BODY_BYTES_MAX:
            self.append(Lane.CONTROL, Kind.FORK_PROOF, body)

    def _false_revocation(self, before: TapBody) -> None:
        """Publish a revocation signed with this bar's key instead of the root key."""
        chain = self._pick_honest_log()
        if chain:
            serial = parse_genesis(chain[0], self.root).certificate.serial
            statement = sign_revocation(self.enrolled.sign_raw, serial=serial, number=1, cut={})
            self.append(Lane.CONTROL, Kind.REVOCATION, statement)

    # -- Signatures ------------------------------------------------------------------------------------------------

    def _chain_with_a_bad_signature(self, before: TapBody, position: Position | None, log_id: bytes) -> list[bytes]:
        """Return a tap with an invalid signature, followed by a correctly signed entry."""
        nonce = self.attack_rng.randbytes(NONCE_BYTES)
        genesis = encode_genesis(self.enrolled.certificate.der, nonce, Lane.MONEY, [])
        entries = self.sign_chain(position, log_id, [] if position is not None else [(Kind.GENESIS, genesis)])
        if entries:
            position, log_id = Position(0, entry_id(entries[0])), entry_id(entries[0])[:LOG_ID_BYTES]
        (tap,) = self.sign_chain(position, log_id, [(Kind.TAP, self._make_sale(before).encode())])
        tap = tap[:-SIGNATURE_BYTES] + self.attack_rng.randbytes(SIGNATURE_BYTES)
        seq = decode_entry(tap).seq
        return [*entries, tap, *self.sign_chain(Position(seq, entry_id(tap)), log_id, [self._filler()])]

    def _bad_signature_below_a_good_one(self, before: TapBody) -> None:
        self._push_log(self._chain_with_a_bad_signature(before, None, b""))

    def _second_branch_later(self, before: TapBody) -> None:
        """Send two branches of equal height, the second after the first has been settled."""
        genesis = encode_genesis(self.enrolled.certificate.der, self.attack_rng.randbytes(NONCE_BYTES), Lane.MONEY, [])
        beginning = self.sign_chain(None, b"", [(Kind.GENESIS, genesis)])
        position, log_id = Position(0, entry_id(beginning[0])), entry_id(beginning[0])[:LOG_ID_BYTES]
        first, second = (self.sign_chain(position, log_id, [self._filler()]) for _ in range(2))
        self._push_log(beginning + first)
        self.world.clock.after(
            self.attack_rng.uniform(*SECOND_BRANCH_DELAY_S), lambda: self._push_log(beginning + second)
        )

    def _filler(self) -> tuple[Kind, bytes]:
        return Kind.ABORT, AbortBody(
            self.attack_rng.randbytes(TAP_ID_BYTES), self.attack_rng.randbytes(ID_BYTES)
        ).encode()

    def _push_log(self, entries: list[bytes]) -> None:
        for number in self.live_links():
            self.push(number, entry_id(entries[0])[:LOG_ID_BYTES], entries)

    def _bad_signature_in_detached_segment(self, before: TapBody) -> None:
        money = self.money_head()
        if money is None:
            return
        log_id, head = money
        detached = Position(
            head.seq + DETACHED_GAP + self.attack_rng.randint(0, DETACHED_GAP), self.attack_rng.randbytes(ID_BYTES)
        )
        entries = self._chain_with_a_bad_signature(before, detached, log_id)
        for number in self.live_links():
            self.push(number, log_id, entries)
