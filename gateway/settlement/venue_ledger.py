"""The ledger of one venue, whatever its rows are kept in: what is one transaction, and what the service is answered."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress

from gateway.settlement import closing, results
from gateway.settlement.accounts import WristbandAccounts
from gateway.settlement.ingest import BAD_SIGNATURE, LedgerIngest
from gateway.settlement.logs import BranchHead, LedgerLog, LedgerLogs
from gateway.settlement.missing_taps import find_missing_taps
from gateway.settlement.online_checks import OnlineCheckTable
from gateway.settlement.posted_amounts import WristbandHistory
from gateway.settlement.rebuild import current_rules_row, replay_entries
from gateway.settlement.rows import LedgerRows, OrderRow, RefusedForkRow, RulesRow
from gateway.settlement.stock import LedgerStock, ProductStock, ShopOrderRequest
from gateway.settlement.usage import heads_that_fit
from gateway.settlement_api import BatchResult, LogHeads, OfferedBatch
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.entry import Entry, decode_entry, entry_id
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import Quotas
from mesh.entries.catalogue import Catalogue
from mesh.entries.transaction import Transaction
from mesh.errors import PeerError
from mesh.limits import ACCUSATIONS_PER_READER_MAX
from mesh.views.config.document import VenueConfig
from mesh.views.monitoring.open_bars import OpenBar
from mesh.views.wristbands.caps import CapViolation
from mesh.views.wristbands.corroboration import SoleWitness, find_sole_witnesses, uncorroborated_taps


class VenueLedger:
    """One ledger. Not for two threads at once: every method may block on the disk.

    One call is one transaction: when it returns its effects are durable, and when it raises
    :class:`~mesh.errors.StorageError` the process must end.
    """

    def __init__(self, rows: LedgerRows, root: VenueRoot) -> None:
        self._rows = rows
        self.epoch = rows.epoch
        """16 bytes that name this life of the ledger."""
        self._logs = LedgerLogs(rows, root)
        self._questions = OnlineCheckTable(rows, self._logs)
        self._intake = LedgerIngest(rows, root, self._logs, self._questions)
        self._books = WristbandAccounts(rows, self._logs, self._intake, self._questions)
        self._stock = LedgerStock(rows, self._logs)
        self.is_up_to_date = rows.held(RulesRow) == [current_rules_row(self._logs)]
        """Whether all books were made by the rules of today; else the next start of the service makes them anew."""
        self._unverified = {
            (log.log_id, head.branch): None
            for log in self._logs.by_id.values()
            for head in log.heads
            if not head.is_verified
        }

    # -- Writing ---------------------------------------------------------------------------------------------------

    def accept(self, runs: Sequence[OfferedBatch]) -> list[BatchResult]:
        """One transaction: every run that keeps the rules is stored, and the cards it concerns are booked."""
        with self._booked():
            outcomes = [self._intake.ingest(run) for run in runs]
        for log_id in dict.fromkeys(run.log_id for run in runs):
            log = self._logs.by_id.get(log_id)
            for head in log.heads if log is not None else ():
                if not head.is_verified:
                    self._unverified[log_id, head.branch] = None
        return outcomes

    def disable_quotas(self) -> None:
        """Accept runs of any size from now on: for an audit, which replays what another ledger has admitted."""
        self._intake.enforces_quotas = False

    def mark_verified(self, work: results.UnverifiedEntries, bad_seqs: Sequence[int]) -> None:
        """Record that every signature of `work` was checked; those at `bad_seqs` do not verify."""
        log = self._logs.by_id[work.log_id]
        head = self._head(log, work.branch)
        with self._booked():
            head.verified_up_to = max(head.verified_up_to, work.first_seq + len(work.entries))
            for seq in bad_seqs:
                identifier = entry_id(work.entries[seq - work.first_seq])
                self._intake.quarantine(log, seq, identifier, BAD_SIGNATURE)
                self._intake.distrust(log, seq)
            self._logs.write_head(log, head)
            self._logs.mark_changed(log)
        if head.is_verified:
            del self._unverified[work.log_id, work.branch]

    def heed(self, proofs: Iterable[bytes]) -> None:
        """Take in what :meth:`refused_forks` of another ledger has; what proves nothing contests nothing."""
        with self._booked():
            for proof in proofs:
                with suppress(PeerError):
                    self._intake.import_fork_proof(proof)

    def book_anew(self, progress: Callable[[str], None] = lambda sentence: None) -> None:
        """Make all books from the stored entries, by the rules of today; `progress` is told of that, for people."""
        with self._rows.transaction():
            replay_entries(self._rows, self._logs, self._intake, self._books, progress)
            if cards := len(self._intake.dirty):
                progress(f"all entries are read; now the books of {cards:,} unusual wristbands are made")
            self._books.recompute_dirty()
            self._rows.keep(current_rules_row(self._logs))
        self.is_up_to_date = True

    def order(self, wanted: ShopOrderRequest) -> OrderRow:
        """Take something from a bar's stock for the online shop, if there is that much; the same answer every time.

        Raises :class:`~gateway.settlement.stock.InvalidShopOrder` where nobody can say what is meant.
        """
        return self._keep_order(self._stock.plan_order(wanted))

    def give_back(self, order: str) -> OrderRow:
        """Put back what an order of the shop took; from then on it takes nothing, also where it had not come yet."""
        return self._keep_order(self._stock.plan_cancellation(order))

    def _keep_order(self, order: OrderRow) -> OrderRow:
        # One thread has the ledger, so nothing lands between the look at the stock and this.
        if not self._stock.is_stored(order):
            with self._rows.transaction():
                self._stock.store(order)
        return order

    @contextmanager
    def _booked(self) -> Iterator[None]:
        """One transaction, at the end of which the cards that it concerns are booked."""
        before = self._logs.changes
        with self._rows.transaction():
            yield
            self._books.post_pending()
            if self._logs.changes != before:
                # Not for what is known already: then nothing is written, and nothing has to wait for the disk.
                self._rows.keep(current_rules_row(self._logs))

    # -- Reading ---------------------------------------------------------------------------------------------------

    def heads(self) -> list[LogHeads]:
        """Every head of every log, as far as they fit in one response."""
        return heads_that_fit(self._logs.by_id.values())

    @property
    def quotas(self) -> Quotas:
        """Each device's quota usage in this ledger."""
        return self._intake.usage.quotas

    def chains(self) -> Iterator[results.UnverifiedEntries]:
        """Every chain from its genesis to each head of its log, whole."""
        for log in list(self._logs.by_id.values()):
            for head in log.heads:
                entries = tuple(data for _, data in self._logs.chain(log, head.position, 0))
                yield results.UnverifiedEntries(log.log_id, head.branch, 0, entries, log.certificate.log_key)

    def refused_forks(self) -> list[bytes]:
        """Proofs of forks whose branches were refused, and which are the lowest of their logs."""
        return [proof for _, proof in self._rows.held(RefusedForkRow)]

    def head_states(self, log_ids: Sequence[bytes]) -> list[results.HeadState]:
        """The heads of these logs; logs that are not held are left out."""
        held = (self._logs.by_id.get(log_id) for log_id in dict.fromkeys(log_ids))
        return [state for log in held if log is not None for state in self._head_states(log)]

    def changes(self, since: int, heads_max: int) -> results.HeadChanges:
        """Heads of logs that changed after `since` (0: ever), oldest change first."""
        states: list[results.HeadState] = []
        changed = (log for log in self._logs.by_id.values() if log.changed > since)
        for log in sorted(changed, key=lambda log: log.changed):
            if len(states) >= heads_max:
                return results.HeadChanges(tuple(states), since, more=True)
            states += self._head_states(log)
            since = log.changed
        return results.HeadChanges(tuple(states), since, more=False)

    def _head_states(self, log: LedgerLog) -> list[results.HeadState]:
        set_aside = list(dict.fromkeys((one.seq, one.id) for one in self._rows.set_aside(log.number)))
        return [self._head_state(log, head, set_aside) for head in log.listed_heads]

    def _head_state(
        self, log: LedgerLog, head: BranchHead, set_aside: Sequence[tuple[int, bytes]]
    ) -> results.HeadState:
        ids = [identifier for _, identifier in set_aside]
        if ids and log.is_forked:
            on_chain = {identifier for identifier, _ in self._logs.chain(log, head.position, set_aside[0][0])}
            ids = [identifier for identifier in ids if identifier in on_chain]
        return results.HeadState(
            log.log_id, head.position, log.entries, head.sum_minor, head.verified_up_to, tuple(ids)
        )

    def answered(self, since: int, limit: int) -> results.DecidedChecks:
        """Answers to readers' questions that were given or changed after `since` (0: ever), oldest change first."""
        return self._questions.decided_since(since, limit)

    def next_unverified(self, entries_max: int) -> results.UnverifiedEntries | None:
        """Work for the verifier, or None when every signature has been checked."""
        if not self._unverified:
            return None
        # To the end of the queue, so that a long log does not keep the others waiting.
        log_id, branch = next(iter(self._unverified))
        del self._unverified[log_id, branch]
        self._unverified[log_id, branch] = None
        log = self._logs.by_id[log_id]
        head = self._head(log, branch)
        chain = self._logs.chain(log, head.position, head.verified_up_to, entries_max=entries_max)
        entries = tuple(data for _, data in chain)
        return results.UnverifiedEntries(log_id, branch, head.verified_up_to, entries, log.certificate.log_key)

    def totals(self) -> results.LedgerTotals:
        entries, taps, cards = self._rows.count()
        logs = self._logs.by_id.values()
        unverified = sum(max(0, h.position.seq + 1 - h.verified_up_to) for log in logs for h in log.heads)
        return results.LedgerTotals(
            len(logs), entries, taps, cards, max(0, entries - unverified), self._books.accounts()
        )

    def set_aside(self, limit: int) -> list[results.QuarantinedEntry]:
        found: list[results.QuarantinedEntry] = []
        for log in sorted(self._logs.by_id.values(), key=lambda log: log.log_id):
            rows = self._rows.set_aside(log.number)
            found += [
                results.QuarantinedEntry(log.log_id, log.certificate.name, row.seq, row.id, row.reason) for row in rows
            ]
            if len(found) >= limit:
                break
        return found[:limit]

    def conflicts(self, limit: int) -> list[results.PostedConflict]:
        """By wristband and record."""
        logs = {log.number: log for log in self._logs.by_id.values()}

        def tap(fact: Transaction) -> results.ConflictTap:
            log = logs[fact.log]
            return results.ConflictTap(
                log.log_id, log.certificate.name, fact.seq, fact.named_operation, fact.amount_minor
            )

        found = [
            results.PostedConflict(card, one.consumed, one.at_risk_minor, tuple(map(tap, one.facts)))
            for card in self._rows.cards_in_conflict(limit)
            for one in self._books.account(card).conflicts
        ]
        return sorted(found, key=lambda one: (one.card, one.consumed))[:limit]

    def named_devices(self, cards_max: int) -> list[results.ImplicatedDevice]:
        """Who is in the double spends of these many wristbands, those first on whose word alone most of them rest."""
        serials = {log.number: log.certificate.serial for log in self._logs.by_id.values()}
        names = {log.certificate.serial: log.certificate.name for log in self._logs.by_id.values()}
        cards: Counter[int] = Counter()
        alone: list[set[int]] = []
        for card in self._rows.cards_in_conflict(cards_max):
            account = self._books.account(card)
            cards.update({serials[fact.log] for branches in account.conflicts for fact in branches.facts})
            alone.append({serials[fact.log] for fact in uncorroborated_taps(account)})
        found = defaultdict(SoleWitness, find_sole_witnesses(alone, ACCUSATIONS_PER_READER_MAX))
        named = [
            results.ImplicatedDevice(
                names[serial],
                serial,
                count,
                found[serial].cards,
                tuple(sorted(names[one] for one in found[serial].like)),
            )
            for serial, count in cards.items()
        ]
        return sorted(named, key=lambda device: (-device.alone, -device.cards, device.name, device.serial))

    def contested_logs(self, limit: int) -> list[results.UntrustedLog]:
        contested = [
            results.UntrustedLog(log.log_id, log.certificate.name, from_seq, len(log.heads))
            for log in self._logs.by_id.values()
            if (from_seq := self._logs.trust.contested_from(log.log_id)) is not None
        ]
        return sorted(contested, key=lambda log: log.log_id)[:limit]

    def stock(self) -> list[ProductStock]:
        """What is left at each bar, by bar and product."""
        return self._stock.levels()

    def bars_behind(self) -> list[str]:
        """Bars that may have sold more than the stock knows
        (:meth:`gateway.settlement.stock.LedgerStock.incomplete_bars`)."""
        return self._stock.incomplete_bars()

    def document(self) -> VenueConfig | None:
        """What managers decided, as far as it is held: currency and caps among it."""
        return self._logs.document.document()

    def catalogue(self) -> Catalogue | None:
        """The price list that bars sell by."""
        return self._logs.catalogue.current()

    def card(self, card: bytes) -> WristbandHistory:
        """Everything that is known about one wristband."""
        facts, books = self._books.history(card)
        intake, logs = self._intake, self._logs
        return WristbandHistory(
            card, facts, books, intake.claims.get(card, ()), logs.contexts, intake.aborts, logs.rules_version()
        )

    def cards(self) -> Iterator[WristbandHistory]:
        """Every wristband that has taps, by its id."""
        logs = (log.number for log in self._logs.by_id.values() if log.lane is Lane.MONEY)
        for card in sorted({card for log in logs for card in self._rows.cards_of_log(log, 0)}):
            yield self.card(card)

    def tap_times(self) -> dict[tuple[int, int], int]:
        """By log and seq: when each entry of a money log was signed, by its device's clock; for people."""
        return {
            (log.number, entry.seq): entry.time_ms
            for log in self._logs.by_id.values()
            if log.lane is Lane.MONEY
            for entry in (decode_entry(data) for _, data in self._rows.entries(log.number))
        }

    def entries_of(self, lane: Lane, kind: Kind) -> Iterator[tuple[DeviceCertificate, Entry]]:
        """Every stored entry of this kind, with its author."""
        for log in self._logs.by_id.values():
            for _, data in self._rows.entries(log.number) if log.lane is lane else ():
                entry = decode_entry(data)
                if entry.kind == kind:
                    yield log.certificate, entry

    def author(self, log: int) -> DeviceCertificate:
        """Who writes the log with this number."""
        return next(held.certificate for held in self._logs.by_id.values() if held.number == log)

    def cash_by_till(self) -> list[results.TillCash]:
        return closing.cash_by_till(self._rows, self._logs)

    def sold_by_device(self) -> list[results.DeviceSales]:
        """What each device sold, by name."""
        return closing.sold_by_device(self._rows, self._logs)

    def left_on_wristbands(self, limit: int) -> list[tuple[bytes, int]]:
        """The wristbands with the most left, and how much."""
        return self._rows.creditors(limit)

    def beyond_caps(self) -> list[CapViolation]:
        """The devices that signed more top-ups or payouts than the venue document allows."""
        return closing.exceeded_caps(self._rows, self._logs)

    def open_bars(self) -> list[OpenBar]:
        """The selling devices that did not close, the longest silent first."""
        return closing.open_bars(self._rows, self._logs)

    def borne_by_venue(self, limit: int) -> list[results.PostedReimbursement]:
        return closing.list_reimbursements(self._books, self._logs, limit)

    def vouchers_used_twice(self) -> list[results.ReusedVoucher]:
        """Vouchers that several bars took before they knew of each other."""
        return closing.vouchers_used_twice(self._rows, self._logs)

    def missing_taps(self, cards_max: int) -> list[results.MissingTaps]:
        """What these many wristbands show of taps whose entries have not come here."""
        return find_missing_taps(self._rows, self._logs, self._intake.aborts, cards_max)

    def revoked_serials(self) -> frozenset[int]:
        """Certificates that the authority revoked, whether or not a log of theirs is held."""
        return frozenset(self._logs.trust.revocations.serials())

    def revoked_logs(self, limit: int) -> list[results.RevokedLog]:
        trust = self._logs.trust
        revoked = [
            results.RevokedLog(
                log.log_id,
                log.certificate.name,
                trust.revocations.number(log.certificate.serial),
                trust.log_trust(log.log_id).counted_to,
            )
            for log in self._logs.by_id.values()
            if log.certificate.serial in trust.revocations
        ]
        return sorted(revoked, key=lambda log: log.log_id)[:limit]

    @staticmethod
    def _head(log: LedgerLog, branch: int) -> BranchHead:
        return next(head for head in log.heads if head.branch == branch)
