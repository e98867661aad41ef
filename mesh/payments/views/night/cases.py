"""The double spends of the night report, with a problem for each case that needs a decision."""

from collections.abc import Callable, Iterable
from functools import cache, cached_property, partial

from mesh.core.chain import Genesis
from mesh.core.entry import Entry, decode_entry
from mesh.payments.entries.tap_body import TapBody, decode_tap
from mesh.payments.entries.transaction import Transaction
from mesh.payments.remedies import advise
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.misdated_spending import find_misdated
from mesh.payments.views.night.remedies import Remedies
from mesh.payments.views.night.report import Case, CaseTap, Problem, Severity
from mesh.payments.views.night.unreliable_times import TimeEvidence
from mesh.payments.views.night.wording import Wording
from mesh.payments.views.register.sales import product_names
from mesh.payments.views.wristbands.above_cap import is_replaced_by_override
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.cases import DoubleSpendCase, find_cases, read_entry
from mesh.payments.views.wristbands.evidence import DoubleSpendProof
from mesh.payments.views.wristbands.hidden_clones import find_hidden_forks
from mesh.payments.views.wristbands.missing_writes import has_gaps, record_consumed
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.use_after_block import Doubts
from mesh.payments.views.wristbands.witnesses import WristbandSource


class _EntryNotStored(Exception):
    """A tap is known only from a proof."""


class HeldCases:
    """The `CaseSource` of a device. `proofs` is called only if a tap is known from a proof but not stored in a log."""

    def __init__(self, holdings: Holdings, proofs: Callable[[], Iterable[DoubleSpendProof]] = tuple) -> None:
        self.root = holdings.views.root
        self.holdings, self._cards = holdings, holdings.views.cards
        self._log_ids = self._cards.log_ids()
        self._product_names = product_names(holdings.views.catalogue.known())
        self._proven = cache(lambda: [tap.entry for proof in proofs() for tap in proof.taps])

    def document(self) -> VenueConfig | None:
        return self.holdings.views.venue.document()

    def disputed_wristbands(self) -> Iterable[bytes]:
        return self._cards.case_candidates()

    def wristbands(self) -> Iterable[bytes]:
        return self._cards.cards()

    def account(self, card: bytes) -> WristbandAccount:
        return self._cards.account(card)

    def has_gaps(self, card: bytes) -> bool:
        account = self.account(card)
        transactions = (*account.counted, *account.uncounted)
        aborted = partial(self._cards.aborted_writes, card)
        try:
            return has_gaps(transactions, self._cards.given_up_by, self._record_consumed, account.adjustments, aborted)
        except _EntryNotStored:
            return True

    def blocked_ms(self, card: bytes) -> int | None:
        return self.holdings.views.blocks.blocked_ms(card, self._cards)

    def doubts(self, card: bytes) -> Doubts:
        misdated = find_misdated(self.holdings, self._times, card)
        return misdated._replace(on_copies=find_hidden_forks(self._cards, card))

    def is_replaced_by_override(self, card: bytes) -> bool:
        return is_replaced_by_override(self._cards, card, self._unapproved)

    @cached_property
    def _unapproved(self) -> set[tuple[bytes, bytes]]:
        return self.holdings.views.overrides.unapproved()

    @cached_property
    def _times(self) -> TimeEvidence:
        return TimeEvidence(self.holdings)

    def _record_consumed(self, transaction: Transaction) -> bytes:
        if (tap := self._load_tap(transaction)) is None:
            raise _EntryNotStored
        return record_consumed(tap, transaction)

    def _load_tap(self, transaction: Transaction) -> TapBody | None:
        entry = read_entry(self, transaction)
        return None if entry is None else decode_tap(entry.body)

    def wristband_source(self) -> WristbandSource:
        return WristbandSource(self._cards, self.holdings.views.devices, self._load_tap)

    def product_name(self, catalogue: bytes, product: int) -> str:
        return self._product_names(catalogue, product)

    def genesis(self, log: int) -> Genesis:
        return self.holdings.geneses[self._log_ids[log]]

    def entries_at(self, log: int, seq: int, last_seq: int | None = None) -> Iterable[Entry]:
        log_id = self._log_ids[log]
        for batch in self.holdings.batches(log_id, seq, last_seq or seq):
            yield from map(decode_entry, batch.entries)
        yield from (entry for entry in self._proven() if (entry.log_id, entry.seq) == (log_id, seq))


def cases_section(
    holdings: Holdings, wording: Wording, remedies: Remedies | None = None
) -> tuple[tuple[Case, ...], list[Problem]]:
    """Return all cases, the open ones first, and their problems."""
    cases = find_cases(HeldCases(holdings))
    problems = [_problem(case, wording, remedies or Remedies(())) for case in cases if _needs_decision(case)]
    return tuple(map(_summarise, cases)), problems


def _needs_decision(case: DoubleSpendCase) -> bool:
    """A finder's purchases that cost the guest nothing are reported once, as a loss."""
    is_plain_loss = case.is_use_after_reissue and case.risk.lost_minor and not case.at_risk_minor
    return case.resolution is None and not is_plain_loss


def _summarise(case: DoubleSpendCase) -> Case:
    taps = tuple(
        CaseTap(
            tap.device,
            tap.time_ms,
            tap.transaction.named_operation.name.lower(),
            tap.transaction.amount_minor,
            tap.is_top_up_void,
        )
        for tap in (branch.taps[0] for branch in case.branches)
        if tap.time_ms is not None
    )
    resolution = None if case.resolution is None else case.resolution.value
    is_deferred = resolution is not None and case.is_deferred
    return Case(
        case.id, wristband_number(case.card), case.at_risk_minor, resolution, taps, case.risk.lost_minor, is_deferred
    )


def _problem(case: DoubleSpendCase, wording: Wording, remedies: Remedies) -> Problem:
    number, at_risk_minor = wristband_number(case.card), case.at_risk_minor
    first, *others = dict.fromkeys(branch.taps[0].device for branch in case.branches)
    places = f"{first} and {len(others)} other registers" if len(others) > 1 else " and ".join((first, *others))
    if case.conflict.is_clone:
        event = "Double spend" if case.decision is None else "New double spend"
        event = f"{event} of wristband {number} at {places}"
    elif case.is_use_after_reissue:
        bar = next(branch.taps[0].device for branch in case.branches if not branch.is_reissue)
        event = f"Wristband {number} was replaced, but also used at {bar}"
    elif case.is_double_reissue:
        event = f"Wristband {number} was replaced twice, at {places}"
    elif case.conflict.late_credits and case.decision is None:
        event = f"Wristband {number} was replaced, and has conflicting transactions at {places}"
    else:
        event = f"Wristband {number} has further disputed purchases"
    text = f"{event}: {case.risk.describe(wording.money)}."
    step = "Resolve it at the office" if case.is_replaced else "Send the guest to a till, or resolve it at the office"
    remedy = advise(f"{step}. For details, ", remedies.show_case(number))
    taps = sum(len(branch.taps) for branch in case.branches)
    return Problem("open_case", Severity.WARNING, number, text, remedy, at_risk_minor, f"{case.id} {taps}")
