"""Compares what the standing updates call outdated with what a bar declines if it has all the logs.

The expected verdict is always that of `WristbandsView.standing`, which knows nothing of updates. The records are those
that the simulator saw on chips, including torn writes that no log has. An update that declines more than that bar is a
violation, except in two cases, which are counted:

* A *late correction*: the bar would decline the record too if it had only the ledger's revocations, decisions and
  forks. A later update must lift the restriction. Likewise if a tap really overwrote the record, and its order was
  cancelled afterwards: the ledger may have the tap before its abort. Or if a manager has left the wristband blocked
  for a revoked device's tap, which a tap that the ledger lacks makes invalid.
* An *unlogged branch*: the wristband's history has really forked, and no valid tap wrote the record or its parent. The
  bar cannot link such a record to the history, whereas its seq shows that another branch has passed it.
"""

import random
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from typing import Final, NamedTuple

from gateway.settlement.accounting.venue_ledger import VenueLedger
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, parse_genesis
from mesh.core.kinds import Kind
from mesh.core.log_flags import is_standings_log
from mesh.limits import STANDING_SPENT_MAX
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.standings import Standing, StandingState, decode_standing, decode_standing_update
from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.entries.wristband_record import (
    NO_PARENT,
    WRISTBAND_ID_BYTES,
    WristbandRecord,
    decode_record,
    is_parent,
    record_hash,
)
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.account import Basis, WristbandAccount, compute_account
from mesh.payments.views.wristbands.decisions import covering_decisions, unblocking_decisions
from mesh.payments.views.wristbands.outdated import presumed_verdict
from mesh.payments.views.wristbands.standing import WristbandStanding, WristbandStatus
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.testing.venue_sim.merged_logs import MergedLogs, split_chain
from reader.card import BLANK_HASH
from reader.tap.venue_views import VenueViews

_NO_TAPS: Final = compute_account(())
"""A bar without any of a wristband's taps relies on an update the most."""


class ChipRecord(NamedTuple):
    """What a chip holds. `record` is None if it is blank."""

    card: bytes
    record: WristbandRecord | None

    @property
    def seq(self) -> int:
        return 0 if self.record is None else self.record.seq

    @property
    def digest(self) -> bytes:
        return BLANK_HASH if self.record is None else record_hash(self.record.encode())

    def standing_in(self, view: WristbandsView) -> WristbandStanding:
        return view.standing(self.card, self.digest, NO_PARENT if self.record is None else self.record.parent, b"")

    def __str__(self) -> str:
        return f"record {self.seq} of wristband {self.card.hex()}"


class StandingsOracle:
    """Checks each update when it is signed, and the sum of all updates once the logs have met."""

    def __init__(self, root: VenueRoot) -> None:
        self.logs = MergedLogs(root)
        self.violations: list[str] = []
        """The wrong restrictions in the updates so far."""
        self.counts: Counter[str] = Counter()
        self._root = root
        self._on_chips: defaultdict[bytes, dict[WristbandRecord, None]] = defaultdict(dict)

    def on_chip_written(self, record: WristbandRecord) -> None:
        self._on_chips[record.card][record] = None

    def records_of(self, card: bytes) -> list[ChipRecord]:
        return [ChipRecord(card, record) for record in (None, *self._on_chips.get(card, ()))]

    # -- Each update -----------------------------------------------------------------------------------------------

    def on_signed(self, batch: EntryBatch, ledger: VenueLedger) -> None:
        """Check the updates among these entries against the logs as they are now."""
        as_ledger_trusts = cache(partial(self.logs.with_trust_of, ledger))
        for fields in batch.fields:
            if fields[KIND] == Kind.STANDINGS:
                self.counts["published"] += 1
                for row in decode_standing_update(fields[BODY]).rows:
                    self._check_row(row, as_ledger_trusts)

    def _check_row(self, row: bytes, as_ledger_trusts: Callable[[], WristbandsView]) -> None:
        standing = decode_standing(row[WRISTBAND_ID_BYTES:])
        for chip in self.records_of(row[:WRISTBAND_ID_BYTES]):
            if presumed_verdict(standing, chip.seq, chip.digest, _NO_TAPS) is None:
                continue
            if is_declined(chip.standing_in(self.logs.cards)):
                self.counts["outdated_records"] += 1
            elif (
                is_declined(chip.standing_in(as_ledger_trusts()))
                or self._was_overwritten_by_aborted_tap(chip)
                or _is_voided_block(standing, self.logs.cards.account(chip.card))
            ):
                self.counts["late_corrections"] += 1
            elif _is_on_unlogged_branch(chip, as_ledger_trusts()):
                self.counts["unlogged_branches"] += 1
            else:
                self.violations.append(f"an update calls {chip} outdated, but a bar with all logs accepts it")

    def _was_overwritten_by_aborted_tap(self, chip: ChipRecord) -> bool:
        cards = self.logs.cards
        aborted = (tap for tap in cards.account(chip.card).uncounted if cards.is_aborted(tap))
        written = tuple(tap.written for tap in aborted if chip.digest.startswith(tap.consumed))
        return any(other.digest.startswith(written) for other in self.records_of(chip.card))

    # -- Once the logs have met ------------------------------------------------------------------------------------

    def bar_with_updates_only(self, ledger: VenueLedger, rng: random.Random) -> DeviceViews:
        """Return views with the ledger's revocations, and with its updates in a random order."""
        views, updates = DeviceViews(self._root), []
        for chain in ledger.chains():
            if is_standings_log(genesis := parse_genesis(chain.entries[0], self._root)):
                views.open_log(chain.log_id, genesis)
                updates += [(batch, genesis) for batch in split_chain(chain.log_id, chain.entries[1:])]
        rng.shuffle(updates)
        for batch, genesis in updates:
            views.fold(batch, genesis, None)
        revocations = ledger.standings.trust.revocations
        for serial in revocations.serials():
            for statement in revocations.holding(serial):
                views.revoke(statement)
        return views

    def compare(
        self, updates: DeviceViews, logs: WristbandsView, cards: Iterable[bytes], stored: WristbandsView | None = None
    ) -> Iterator[str]:
        """Yield each record on which a bar with only the `updates` disagrees with one that has the ledger's `logs`.

        Pass `stored` if the ledger has other branches of a log than `logs`. It then says which records are spent.
        """
        for card in cards:
            is_list_full = any(len(one.spent) == STANDING_SPENT_MAX for one in updates.standings.of(card))
            for chip in self.records_of(card):
                expected = chip.standing_in(logs)
                if is_outdated(updates, chip):
                    if not is_declined(expected) and not _is_on_unlogged_branch(chip, logs):
                        yield f"the updates still call {chip} outdated, but a bar with all logs accepts it"
                elif expected.status is WristbandStatus.HELD or expected.replaced_by is not None:
                    yield f"the updates accept {chip}, which is blocked or replaced"
                elif not is_list_full and (expected if stored is None else chip.standing_in(stored)).consumed_by:
                    yield f"the updates accept {chip}, which has been spent"

    def wristbands(self) -> list[bytes]:
        """Return the ids of the wristbands that any device has written to."""
        return sorted(self._on_chips)


def is_outdated(views: DeviceViews, chip: ChipRecord) -> bool:
    """Return True if an update makes a bar with these views require an online check."""
    return VenueViews(views, bytes.hex).settlement_status(chip.card, chip.record).presumed_verdict is not None


def is_declined(standing: WristbandStanding) -> bool:
    has_evidence = any((standing.consumed_by, standing.sibling, standing.replaced_by))
    return has_evidence or standing.is_rejected_copy or standing.status is WristbandStatus.HELD


def _is_voided_block(standing: Standing, account: WristbandAccount) -> bool:
    """Return True if a decision has left the wristband blocked, for a double spend that has since become invalid."""
    if standing.state is not StandingState.HELD:
        return False
    forks = (fork for fork in account.conflicts if fork.consumed.startswith(standing.record))
    voided = (fork for fork in forks if fork.basis is Basis.VOIDED)
    return any(covering_decisions(account, fork) and not unblocking_decisions(account, fork) for fork in voided)


def _is_on_unlogged_branch(chip: ChipRecord, view: WristbandsView) -> bool:
    if chip.record is None:
        return False
    valid = {tap.written for tap in view.account(chip.card).counted}
    if any(chip.digest.startswith(written) or is_parent(chip.record.parent, written) for written in valid):
        return False
    return any(seq == chip.seq and not chip.digest.startswith(other) for seq, other in _logged_records(view, chip.card))


def _logged_records(view: WristbandsView, card: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the seq and the hash prefix of each record that a tap read or wrote."""
    for tap, written in view.taps(card):
        if tap.operation != MOVED_AWAY:
            seq = decode_record(written).seq
            yield seq - 1, tap.consumed
            yield seq, tap.written
