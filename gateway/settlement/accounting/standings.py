"""Reads the standing of wristbands from the ledger's taps. The rule is in `mesh.payments.views.wristbands.outdated`."""

from collections.abc import Collection, Iterator, Sequence
from functools import partial

from gateway.settlement.accounting.accounts import WristbandAccounts
from gateway.settlement.accounting.ingest import LedgerIngest
from gateway.settlement.accounting.ledger import records_of
from gateway.settlement.accounting.logs import LedgerLogs
from gateway.settlement.accounting.reissues import ReissueTracker
from gateway.settlement.accounting.rows import LedgerRows
from mesh.core.entry import decode_entry
from mesh.payments.entries.standings import Standing
from mesh.payments.entries.transaction import BLANK, Transaction
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.carry import has_reissue
from mesh.payments.views.wristbands.claims import may_open_case
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.outdated import derive_standing


class LedgerStandings:
    """What a :class:`gateway.settlement.standings.StandingPublisher` needs to know of one ledger."""

    def __init__(self, rows: LedgerRows, logs: LedgerLogs, ingest: LedgerIngest, accounts: WristbandAccounts) -> None:
        self._rows, self._logs, self._ingest, self._accounts = rows, logs, ingest, accounts
        self.trust = logs.trust
        self._reissues = ReissueTracker(rows, logs, ())

    def watch(self, changed: set[bytes]) -> None:
        """From now on, add to `changed` each wristband that is posted, and those that have replaced it."""

        def on_posted(new_taps: Collection[bytes], recomputed: Collection[bytes]) -> None:
            posted = {*new_taps, *recomputed}
            changed.update(posted, self._reissues.successors(posted))

        self._accounts.on_posted = on_posted

    @property
    def basis(self) -> tuple[int, int]:
        """A value that changes with a revocation, a fork or new accounting rules, which may affect any standing."""
        return self.trust.distrust_version, self._logs.rules_version()

    def wristbands(self) -> Collection[bytes]:
        return self._rows.posted_cards()

    def compute(self, wristbands: Sequence[bytes]) -> Iterator[tuple[bytes, Standing]]:
        """Yield each of these wristbands with its standing."""
        plain = {wristband for wristband, _, fingerprints in self._rows.sums(wristbands) if fingerprints is not None}
        read, rules = partial(records_of, self._logs.tap), self._logs.rules_version()
        for wristband in self._rows.prefetch_taps(wristbands):
            taps = self._rows.taps(wristband)
            # A manager's adjustment changes only the balance. After the event, most wristbands have one: their expiry.
            has_case = any(map(may_open_case, self._ingest.claims.get(wristband, ())))
            if wristband in plain and not has_case and _is_one_chain(taps):
                # Nearly all wristbands are like this. Their standing needs no balance, and no rule changes their taps.
                account = WristbandAccount(0, tuple(taps), (), (), rules=rules)
            else:
                account = self._accounts.account(wristband)
            blocking = [*blocking_conflicts(account)]
            if has_reissue(taps):
                blocking += self._reissues.duplicates(wristband, self._accounts.account, self._accounts.transactions)
            yield wristband, derive_standing(account, blocking, self._logs.corroborated_history(account), read)

    def published_logs(self, serial: int) -> dict[bytes, int]:
        """Return the highest seq of each standings log of the service with this serial, by log id."""
        own = (log for log in self._logs.standings_logs() if log.certificate.serial == serial)
        return {log.log_id: log.highest_head().head_seq for log in own}

    def published_bodies(self, log_id: bytes, first_seq: int, last_seq: int) -> list[bytes]:
        stored = self._rows.entries(self._logs.by_id[log_id].number, first_seq, last_seq)
        return [decode_entry(data).body for _, data in stored]


def _is_one_chain(taps: Sequence[Transaction]) -> bool:
    written = {BLANK, *(tap.written for tap in taps)}
    return not has_reissue(taps) and all(tap.consumed in written for tap in taps)
