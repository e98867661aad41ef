"""Stores readers' online check requests with their current decisions.

A check is decided in the transaction that stores the request or the entries that it was waiting for, and again whenever
its wristband is recomputed. An unchanged decision keeps its exact bytes. A decision is not updated to SPENT, because
the reader no longer needs it by then.

A granted approval (:mod:`.formats.approval`) is never decided again. It reserves its amount until its tap arrives or
it is released, which makes it SPENT.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, takewhile

from gateway.settlement.accounting.authorisation import (
    CheckDecision,
    CheckRow,
    decide_check,
    decide_reissue,
    find_writer,
)
from gateway.settlement.accounting.ledger import records_of
from gateway.settlement.accounting.logs import LedgerLog, LedgerLogs
from gateway.settlement.accounting.results import DecidedChecks
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import is_acknowledgement_log
from mesh.errors import PeerError
from mesh.limits import CHECKS_PER_DEVICE_MAX, CHECKS_PER_LOG_MAX
from mesh.payments.entries.approval_release import APPROVAL_RELEASE
from mesh.payments.entries.definition import InvalidEntry
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES, Transaction
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, record_hash
from mesh.payments.formats.approval import Approval, parse_approval
from mesh.payments.formats.online_check import (
    WHOLE_WRISTBAND,
    CheckRequest,
    CheckResponse,
    CheckVerdict,
    verify_check_response,
)
from mesh.payments.views.settlement.approvals import is_used
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.record_checks import outdated_verdict
from mesh.payments.views.wristbands.reissues import outgoing_reissues, record_after_reissue
from mesh.payments.views.wristbands.witnesses import Wristbands, WristbandSource


class OnlineCheckTable:
    """All online checks of one ledger. Changes are written to the open transaction."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs) -> None:
        self._rows = rows
        self._logs = logs
        self._by_wristband: dict[bytes, dict[bytes, CheckRow]] = {}
        """Keyed by wristband, then by record hash. Few wristbands are ever checked."""
        self._decided: dict[tuple[bytes, bytes], CheckRow] = {}
        """Decided checks, oldest change first."""
        self._consumers: defaultdict[bytes, set[bytes]] = defaultdict(set)
        """Checked wristbands, keyed by the hash prefix of each record that their taps consumed."""
        self._count_by_log: Counter[int] = Counter()
        self._count_by_device: Counter[int | None] = Counter()
        for row in sorted(rows.held(CheckRow), key=lambda row: row.changed):
            self._cache(row)
            if row.record_hash != WHOLE_WRISTBAND:
                self._count_request(row.log)
        for wristband in rows.prefetch_taps(self._by_wristband):
            self._index_consumed(wristband, rows.taps(wristband))

    def wristbands(self) -> Collection[bytes]:
        """Return a live view of the wristbands that have a check."""
        return self._by_wristband.keys()

    def wristbands_consuming(self, record: bytes) -> Collection[bytes]:
        """Return the checked wristbands with a tap that consumed the record with this hash prefix."""
        return self._consumers.get(record, ())

    def stored_releases(self) -> Iterator[tuple[Approval, int]]:
        """Yield the releases that an older version may have stored without applying them, with their log numbers.

        Only the logs of managers, and of the devices that have an open approval, are read.
        """
        devices = self._devices_with_open_approvals()
        if devices:
            yield from self._read_releases(lambda log: log.context.author.key_id in devices or _is_managers(log))

    def _is_released(self, approval: Approval) -> bool:
        """The device's own logs are read first, because a manager rarely releases anything."""
        by_device = self._read_releases(lambda log: log.context.author.key_id == approval.device)
        return any(released == approval for released, _ in chain(by_device, self._read_releases(_is_managers)))

    def _read_releases(self, is_wanted: Callable[[LedgerLog], bool]) -> Iterator[tuple[Approval, int]]:
        control = (log for log in self._logs.by_id.values() if log.lane is Lane.CONTROL)
        logs = [log for log in control if is_wanted(log) and not is_acknowledgement_log(log.genesis)]
        for log, entry in self._logs.entries_of(logs, {Kind.APPROVAL_RELEASE}):
            with suppress(InvalidEntry):
                yield APPROVAL_RELEASE.read_valid(entry.body, log.genesis, self._logs.root), log.number

    def _devices_with_open_approvals(self) -> set[bytes]:
        """Return the key ids of the devices with an approval that reserves money, or will once it is granted."""
        devices = set[bytes]()
        contexts = self._logs.contexts
        for wristband in self._rows.prefetch_taps(self._by_wristband):
            taps = [tx._replace(author=contexts[tx.log].author.key_id) for tx in self._rows.taps(wristband)]
            for row in self._by_wristband[wristband].values():
                approval = row.approval
                if approval is None or row.verdict == CheckVerdict.SPENT:
                    continue
                if approval.amount_minor and not is_used(approval, taps):
                    devices.add(approval.device)
        return devices

    def add_request(self, request: CheckRequest, log: int) -> bool:
        """Store a request. Return False if it exceeds its log's limit and must be quarantined."""
        approval = parse_approval(request.card, request.record_hash)
        if approval is not None and approval.device != self._logs.contexts[log].author.key_id:
            return True  # Ignored: a device cannot reserve money in the name of another.
        return self._add_row(request.card, request.record_hash, log)

    def _add_row(self, wristband: bytes, subject: bytes, log: int) -> bool:
        if subject in self._by_wristband.get(wristband, ()):
            return True
        if self._count_by_log[log] >= CHECKS_PER_LOG_MAX:
            return False
        if self._count_by_device[self._device(log)] >= CHECKS_PER_DEVICE_MAX:
            return True  # Ignored. Quarantining it would make the ledger depend on the order in which logs arrive.
        self._count_request(log)
        self._write(CheckRow(wristband, subject, log))
        return True

    def _count_request(self, log: int) -> None:
        self._count_by_log[log] += 1
        self._count_by_device[self._device(log)] += 1

    def release(self, approval: Approval, log: int) -> bool:
        """End an approval, even if its request has not arrived. Return True if that is new."""
        self._add_row(approval.card, approval.subject, log)
        row = self._by_wristband.get(approval.card, {}).get(approval.subject)
        if row is None or row.verdict == CheckVerdict.SPENT:
            return False
        self._decide(row, CheckDecision(CheckVerdict.SPENT))
        return True

    def adopt(self, response: CheckResponse, body: bytes, log: int) -> bool:
        """Take over a published grant that this ledger lacks, as after a restore. Return True if it did."""
        published = CheckRow(response.card, response.record_hash, log, response.verdict, response.allowed_minor)
        row = self._by_wristband.get(response.card, {}).get(response.record_hash)
        if published.granted is None:
            return False
        if row is not None and row.granted is not None:
            return False
        # A restored ledger may get the request first, and find its record outdated by now. Only a release ends a grant.
        if row is not None and row.is_final and self._is_released(published.granted):
            return False
        try:
            signer = verify_check_response(body, self._logs.root).signer
        except PeerError:
            return False
        if signer.serial in self._logs.trust.revocations:
            return False
        self._decide(row or published, CheckDecision(response.verdict, response.allowed_minor))
        return True

    def update_decisions(
        self,
        wristband: bytes,
        transactions: Sequence[Transaction],
        account: WristbandAccount,
        *,
        cards: Wristbands,
        has_gaps: bool,
        is_reissued_twice: bool,
        tap_minor_max: int,
        is_aborted: Callable[[bytes], bool],
    ) -> None:
        """Decide a wristband's checks again after its account was recomputed (spec/check.md, "Approvals").

        Each grant reduces what the later checks get. If two tills each ask for 30.00 of an account of 50.00, the first
        is granted. The second is allowed only 20.00, which is no grant, and so reserves nothing.
        """
        self._index_consumed(wristband, transactions)
        self._announce_block(wristband, account)
        rows = self._by_wristband.get(wristband, {})
        reserved_minor = sum(self._reserved_minor(row, transactions) for row in rows.values())
        # Approvals come first, so that the plain checks of older readers get only what they leave.
        for row in sorted(rows.values(), key=lambda row: (row.approval is None, row.record_hash)):
            if row.is_final or row.record_hash == WHOLE_WRISTBAND:
                continue
            decision: CheckDecision | None
            if row.approval is not None and row.approval.is_reissue:
                source = WristbandSource(cards, self._logs.authors(), self._logs.tap)
                is_rival = self._is_rival_reissue(row.approval, account, transactions)
                decision = decide_reissue(source, wristband, reserved_minor, is_rival=is_rival)
            else:
                is_record_aborted = is_aborted(row.record_hash[:HASH_PREFIX_BYTES])
                outdated = self._outdated_verdict(row, account, cards, is_aborted=is_record_aborted)
                decision = decide_check(
                    row.record_hash,
                    self._record_balance_minor(row.record_hash, transactions),
                    account,
                    has_gaps=has_gaps,
                    tap_minor_max=tap_minor_max,
                    reserved_minor=reserved_minor,
                    is_aborted=is_record_aborted,
                    refusal=CheckVerdict.HELD if is_reissued_twice else outdated,
                )
            if decision is not None and _needs_update(row, decision):
                decided = self._decide(row, decision)
                reserved_minor += self._reserved_minor(decided, transactions)

    def _is_rival_reissue(
        self, approval: Approval, account: WristbandAccount, transactions: Sequence[Transaction]
    ) -> bool:
        """Return True if another reissue is approved, or was made without the knowledge of the till that asks."""
        for row in self._by_wristband[approval.card].values():
            if row.approval is not None and row.approval.is_reissue and self._reserved_minor(row, transactions):
                return True
        moves = outgoing_reissues(account)
        left = {record_hash(record_after_reissue(self._logs.tap(move).about))[:HASH_PREFIX_BYTES] for move in moves}
        return bool(moves) and approval.record not in left.difference(move.consumed for move in moves)

    def _outdated_verdict(
        self, row: CheckRow, account: WristbandAccount, cards: Wristbands, *, is_aborted: bool
    ) -> CheckVerdict | None:
        # The requester may lack the block. A reissue needs no such test, because its new wristband inherits that.
        if self._logs.blocks.in_force(row.card, cards):
            return CheckVerdict.HELD
        # Loading the sightings reads all control logs, so do that only if a record may be allowed without its tap.
        sighted = []
        if is_aborted or account.adjustments or account.payouts:
            sighted = [*cards.seen_records(row.card), *(write.record for write in cards.aborted_writes(row.card))]
        read = partial(records_of, self._logs.tap)
        return outdated_verdict(account, self._logs.corroborated_history(account), read, row.record_hash, sighted)

    def _reserved_minor(self, row: CheckRow, transactions: Sequence[Transaction]) -> int:
        approval = row.granted
        if approval is None or is_used(approval, transactions):
            return 0
        return approval.amount_minor

    def is_overdrawn(self, account: WristbandAccount) -> bool:
        """Return True if no reader that had all of this account's taps would accept another without a check."""
        config = self._logs.document.document()
        return config is not None and account.balance_minor < -config.limits.ceiling_minor

    def _announce_block(self, wristband: bytes, account: WristbandAccount) -> None:
        """Tell all readers when a wristband is blocked or unblocked. Some get acknowledgements, but not its taps."""
        conflicts = blocking_conflicts(account)
        notice = self._by_wristband.get(wristband, {}).get(WHOLE_WRISTBAND)
        is_overdrawn = bool(account.counted) and self.is_overdrawn(account)
        if notice is None:
            if not (conflicts or is_overdrawn):
                return
            notice = CheckRow(wristband, WHOLE_WRISTBAND, (conflicts[0].facts if conflicts else account.counted)[0].log)
        unblocked = CheckVerdict.OVERDRAWN if is_overdrawn else CheckVerdict.ALLOWED
        decision = CheckDecision(CheckVerdict.HELD if conflicts else unblocked)
        if notice.judgement != decision:
            self._decide(notice, decision)

    def _decide(self, row: CheckRow, decision: CheckDecision) -> CheckRow:
        row = row._replace(
            verdict=int(decision.verdict),
            allowed_minor=decision.allowed_minor,
            entries=self._logs.count_entries(),
            changed=self.last_change() + 1,
        )
        self._write(row)
        return row

    def decided_since(self, since: int, limit: int) -> DecidedChecks:
        """Return the decisions made or changed after `since`, oldest first."""
        if since > self.last_change():
            since = 0  # The cursor is from before a rollback that kept the epoch.
        newer = list(takewhile(lambda row: row.changed > since, reversed(self._decided.values())))[::-1]
        page = newer[:limit]
        return DecidedChecks(page, page[-1].changed if page else since, len(newer) > limit)

    def _device(self, log: int) -> int | None:
        return self._logs.trust.author(self._logs.contexts[log].log_id)

    def last_change(self) -> int:
        return next((row.changed for row in reversed(self._decided.values())), 0)

    def _write(self, row: CheckRow) -> None:
        self._rows.keep(row)
        self._cache(row)

    def _cache(self, row: CheckRow) -> None:
        self._by_wristband.setdefault(row.card, {})[row.record_hash] = row
        if row.changed:
            self._decided.pop((row.card, row.record_hash), None)
            self._decided[row.card, row.record_hash] = row

    def _index_consumed(self, wristband: bytes, transactions: Sequence[Transaction]) -> None:
        for tx in transactions:
            self._consumers[tx.consumed].add(wristband)

    def _record_balance_minor(self, record: bytes, transactions: Sequence[Transaction]) -> int:
        """Return the balance in a record, or 0 if the entry that wrote it is not stored."""
        writer = find_writer(record, transactions)
        if writer is None:
            return 0
        return decode_record(self._logs.tap(writer).written[:RECORD_BYTES]).balance


def _is_managers(log: LedgerLog) -> bool:
    return Role.MANAGER in log.certificate.roles


def _needs_update(row: CheckRow, decision: CheckDecision) -> bool:
    if row.verdict is None:
        return True
    if decision.verdict is CheckVerdict.SPENT:
        return False  # The wristband has moved on, so the reader no longer needs a decision.
    return decision != row.judgement
