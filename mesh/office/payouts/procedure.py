"""The steps of a payout run. Each can be interrupted at any point, and repeated from any copy of the office.

Two offices must not both write a file for the same money. An office therefore writes a file only after the ledger has
stored its release, and after it has then fetched every manager's entries that the ledger has. Of two releases, the
office of the later one thus sees the earlier one, and refuses (docs/spec/payout-runs.md).
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Final, Protocol

from mesh.core.entry import Position, decode_entry
from mesh.core.kinds import Kind
from mesh.messages import join
from mesh.office.payouts.commitments import Commitments
from mesh.office.payouts.debits import Debit
from mesh.office.payouts.holds import HeldBack
from mesh.office.payouts.late_claims import LateClaim
from mesh.office.payouts.planning import Plan, event_config, signing_obstacle
from mesh.office.payouts.release import BankFiles, Exporter
from mesh.office.payouts.returns import Outcome, Return, Returns, match_returns
from mesh.office.payouts.runs import PayoutRefused, Run, find_runs, select_by_id, select_run
from mesh.payments.entries.bank_payout import PayoutCorrection, PayoutRelease, PayoutReversal, ReversalReason
from mesh.payments.entries.rules import RULES_BANK_PAYOUTS, RULES_PAYOUT_CORRECTIONS
from mesh.payments.formats.currency import Currency
from mesh.payments.remedies import CancelRun, SignRun, option
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.tickets.duplicates import left_with_holders
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout

type Heads = Mapping[bytes, Sequence[Position]]
"""By log id. Only a forked log has several."""
type Entries = Sequence[tuple[Kind, bytes]]
type _Select = Callable[[DeviceViews], Sequence[Run]]
type _Review = Callable[[Reversal], bool]

_STALLED_SYNCS_MAX: Final = 4


class Office(Protocol):
    """A manager's device, and its connections."""

    def holdings(self) -> AbstractContextManager[Holdings]:
        """Return the logs as they are now."""
        ...

    def append(self, entries: Entries) -> None:
        """Sign and store control entries in order. A crash may leave only the first of them."""
        ...

    def sync(self) -> None:
        """Exchange entries with the devices that can be reached."""
        ...

    def ledger_heads(self) -> Heads:
        """Ask the ledger for the heads of the managers' control logs, or raise `LocalError`."""
        ...


@dataclass(frozen=True, slots=True)
class Export:
    run: Run
    currency: Currency
    files: BankFiles | None
    """None if every payout was left out."""
    left_out: Sequence[HeldBack]
    """The payouts that this export cancelled. Their claims can be paid in a later run."""
    is_repeat: bool
    """True if the run was already released, so that the bank may have the files."""
    late: Sequence[LateClaim] = ()
    """The claims that came after an earlier export, which the files therefore ignore."""


@dataclass(frozen=True, slots=True)
class Reversal:
    payouts: Sequence[SignedPayout]
    """As they were before they were cancelled."""
    currency: Currency


@dataclass(frozen=True, slots=True)
class Correction:
    payouts: Sequence[SignedPayout]
    """As they were before they counted as paid again."""
    currency: Currency
    missing_minor: Mapping[bytes, int]
    """By wristband, what has left its account since, for example in a later run."""


@dataclass(frozen=True, slots=True)
class _Draft:
    run_id: bytes
    entries: Entries
    left_out: Sequence[HeldBack]
    is_release: bool


def sign_runs(office: Office, plan: Plan, commitments: Commitments, run_ids: Sequence[bytes]) -> None:
    """Sign one payout per payment. Each run needs 16 fresh random bytes. An interruption leaves fewer payouts."""
    if plan.obstacles:
        raise PayoutRefused("nothing was signed, because ", join(". Also, ", plan.obstacles))
    payouts = (
        one.payable.draft(run_id, one.claim.id, one.method, commitments.payee(run_id, one.claim))
        for run_id, payments in zip(run_ids, plan.runs, strict=True)
        for one in payments
    )
    office.append([(Kind.BANK_PAYOUT, payout.encode()) for payout in payouts])


@contextmanager
def export_runs(
    office: Office, select: _Select, exporter: Exporter, on_release: Callable[[list[bytes]], None] = lambda _: None
) -> Iterator[tuple[list[Export], Holdings]]:
    """Release runs if necessary, and yield their files and the logs. Raises `LocalError` unless all are safe to submit.

    `select` is called once the office has caught up, before anything is signed. It may refuse. `on_release` gets the
    ids of the runs that are about to be released.
    """
    with _caught_up(office) as holdings:
        _require_signer(holdings)
        drafts = [_draft_export(holdings, run, exporter) for run in select(holdings.views)]
        entries = [entry for draft in drafts if isinstance(draft, _Draft) for entry in draft.entries]
        if not entries:
            yield [export for export in drafts if isinstance(export, Export)], holdings
            return
    del holdings  # Signing loads the views again.
    on_release([draft.run_id for draft in drafts if isinstance(draft, _Draft)])
    office.append(entries)
    office.sync()
    with _caught_up(office) as holdings:
        _require_signer(holdings)
        runs = {run.id: run for run in find_runs(holdings.views)}
        exports = [
            _finish_export(holdings.views, runs[draft.run_id], draft, exporter) if isinstance(draft, _Draft) else draft
            for draft in drafts
        ]
        yield exports, holdings


def _draft_export(holdings: Holdings, run: Run, exporter: Exporter) -> _Draft | Export:
    """Return what must be signed first, or the export if the run is already released."""
    views = holdings.views
    if run.releases:
        if missing := exporter.draft_missing_parts(views, run):
            return _Draft(run.id, _releases(missing), (), is_release=True)
        files, late = exporter.files(views, run), exporter.late_claims(views, run)
        return Export(run, event_config(views).currency, files, (), is_repeat=True, late=late)
    _require_pending(run)
    payable, left_out = exporter.review(holdings, run)
    releases = exporter.draft_release(views, run, payable) if payable else []
    # Cancel first, so that an interrupted release leaves exactly its own payouts to be released.
    entries = [*_reversals(left_out, ReversalReason.CANCELLED), *_releases(releases)]
    return _Draft(run.id, entries, list(left_out.values()), is_release=bool(releases))


def _finish_export(views: DeviceViews, run: Run, draft: _Draft, exporter: Exporter) -> Export:
    files = exporter.files(views, run) if draft.is_release else None
    return Export(run, event_config(views).currency, files, draft.left_out, is_repeat=False)


def _require_pending(run: Run) -> None:
    if run.in_state(PayoutState.PENDING):
        return
    if run.in_state(PayoutState.IN_DOUBT):
        cancel = CancelRun(run.name).phrase("Run '{}'", "Cancel it")
        raise PayoutRefused(f"run {run.name} was signed by a revoked manager. ", cancel, ", then sign again")
    raise PayoutRefused(f"run {run.name} was cancelled. Sign a new one", SignRun().phrase(" with '{}'", ""))


def cancel_run(
    office: Office, name: str, review: _Review = lambda _: True, *, not_submitted: bool = False, file: str | None = None
) -> Reversal:
    """Cancel a run's unreleased payouts, if `review` agrees. The claims stay in force.

    With `not_submitted`, the organiser states that the bank will never execute the run's files, so released payouts
    are cancelled too. `file` restricts this to one of the files, by its suffix.
    """
    with office.holdings() as holdings:
        run, currency = _select(holdings, name), event_config(holdings.views).currency
    if not (payouts := run.payouts if file is None else run.in_file(file)):
        raise PayoutRefused(f"no {str(file).upper()} file of run {run.name} was exported. Nothing was changed")
    unreversed = [payout for payout in payouts if not payout.is_reversed]
    unreleased = [payout for payout in unreversed if not payout.was_released]
    released = [payout for payout in unreversed if payout.was_released]
    if released and not not_submitted and not unreleased:
        raise PayoutRefused(
            f"run {run.name} was exported, so the bank may have paid it. If the bank rejected the files or never got "
            "them, destroy all copies and ",
            option("add --not-submitted", "use 'Cancel a rejected file'"),
            ". Nothing was changed",
        )
    if not_submitted and any(payout.state is PayoutState.RETURNED for payout in payouts):
        raise PayoutRefused(
            f"a transfer of run {run.name} was returned, so the bank has executed the run. If it rejected the run's "
            "other file, cancel only that",
            option(", with --file"),
            ". Otherwise record each unpaid transfer as returned. Nothing was changed",
        )
    withdrawn = released if not_submitted else []
    entries = [*_reversals(unreleased, ReversalReason.CANCELLED), *_reversals(withdrawn, ReversalReason.WITHDRAWN)]
    if review(reversal := Reversal(unreleased + withdrawn, currency)):
        office.append(entries)
    return reversal


def confirm_run(office: Office, name: str) -> Run:
    """Sign a revoked manager's release again, so that its payouts count as paid. Return the run as it was before.

    The payouts that the release left out are cancelled again, because the cutoff may have excluded their cancellation.
    """
    with office.holdings() as holdings:
        run = _select(holdings, name)
    if not run.releases:
        raise PayoutRefused(f"run {run.name} was never exported. Cancel it with 'tapmesh payouts cancel {run.name}'")
    if run.needs_confirmation:
        left_out = [payout for payout in run.in_state(PayoutState.IN_DOUBT) if not payout.was_released]
        releases = dict.fromkeys(release.body for release in run.releases)
        office.append([*_reversals(left_out, ReversalReason.CANCELLED), *_releases(releases)])
    return run


def record_returns(
    office: Office, reported: Iterable[str | Return | Debit], review: Callable[[Returns], bool] = lambda _: True
) -> Returns:
    """Restore the balances of returned transfers, if `review` agrees. A string is an id that the organiser typed."""
    with office.holdings() as holdings:
        _require_signer(holdings)
        returns = match_returns(holdings.views, reported)
    if review(returns):
        office.append(_reversals(returns.payouts(Outcome.NEW), ReversalReason.RETURNED))
    return returns


def record_paid(
    office: Office, names: Iterable[str], review: Callable[[Correction], bool] = lambda _: True, file: str | None = None
) -> Correction:
    """State that the bank has paid payouts which were recorded as returned or cancelled, if `review` agrees.

    A name is the id of a payment or of a run. A run stands for its cancelled payouts, in `file` if that is given: its
    returns may be genuine.
    """
    with office.holdings() as holdings:
        _require_signer(holdings, RULES_PAYOUT_CORRECTIONS, "corrections of bank payouts")
        views, named = holdings.views, dict[bytes, list[SignedPayout]]()
        for run in find_runs(views):
            named |= {payout.id: [payout] for payout in run.payouts}
            in_files = run.payouts if file is None else run.in_file(file)
            named[run.id] = [payout for payout in in_files if payout.state is PayoutState.CANCELLED]
        chosen = (one for name in names for one in select_by_id(named, name, "payment or run", "nothing was changed"))
        payouts = [payout for payout in dict.fromkeys(chosen) if payout.was_released and payout.is_reversed]
        missing = Counter({one.body.card: -left_with_holders(views.cards, one.body.card) for one in payouts})
        for payout in payouts:
            missing[payout.body.card] += payout.body.amount_minor
        correction = Correction(payouts, event_config(views).currency, +missing)
    if not payouts:
        raise PayoutRefused("this is neither a returned transfer nor a cancelled bank file. Nothing was changed")
    if review(correction):
        office.append(_reversals(payouts, None))
    return correction


def _select(holdings: Holdings, name: str | None) -> Run:
    _require_signer(holdings)
    return select_run(find_runs(holdings.views), name)


def _require_signer(holdings: Holdings, rules: int = RULES_BANK_PAYOUTS, subject: str = "bank payouts") -> None:
    if obstacle := signing_obstacle(holdings, rules, subject):
        raise PayoutRefused(obstacle)


def _releases(releases: Iterable[PayoutRelease]) -> Entries:
    return [(Kind.PAYOUT_RELEASE, release.encode()) for release in releases]


def _reversals(payouts: Iterable[SignedPayout], reason: ReversalReason | None) -> Entries:
    """No reason means that the bank has paid. Only a correction can say that, or supersede another."""
    return [
        (Kind.PAYOUT_CORRECTION, PayoutCorrection(one.body.card, one.id, one.correction + 1, reason).encode())
        if reason is None or one.correction
        else (Kind.PAYOUT_REVERSAL, PayoutReversal(one.body.card, one.id, reason).encode())
        for one in payouts
    ]


@contextmanager
def _caught_up(office: Office) -> Iterator[Holdings]:
    """Sync until the ledger has the office's decisions, and the office has all that the ledger had at that moment."""
    stalled, fewest = 0, None
    while True:
        heads = office.ledger_heads()
        with office.holdings() as holdings:
            unsent, unfetched = _count_unsent(holdings, heads), _count_unfetched(holdings, heads)
            if not unsent and not unfetched:
                yield holdings
                return
        del holdings  # A sync loads the views again.
        is_progress = fewest is None or unsent + unfetched < fewest
        stalled, fewest = (0, unsent + unfetched) if is_progress else (stalled + 1, fewest)
        if stalled == _STALLED_SYNCS_MAX:
            cause = "this office lacks managers' entries that the ledger has" if unfetched else None
            load = " or load a new ledger backup into it with 'tapmesh device load'" if unfetched else ""
            raise PayoutRefused(
                f"{cause or 'the ledger has not received all entries of this office'}, so a double payment cannot be "
                f"ruled out. No file was written. Connect the office to a running gateway{load}, and ",
                option("repeat the command", "try again"),
            )
        office.sync()


def _count_unsent(holdings: Holdings, heads: Heads) -> int:
    """Entries beyond a cutoff are not awaited, because the ledger may refuse a stolen device's."""
    views, count = holdings.views, 0
    for log_id in filter(views.closes.has_postings, holdings.geneses):
        serial, seq = holdings.geneses[log_id].certificate.serial, holdings.held_seq(log_id)
        if serial in views.trust.revocations:
            seq = min(seq, max((cut.seq for cut in views.trust.revocations.cuts(serial, log_id) if cut), default=0))
        count += max(0, seq - max((head.seq for head in heads.get(log_id, ())), default=0))
    return count


def _count_unfetched(holdings: Holdings, heads: Heads) -> int:
    read_entry, count = entry_reader(holdings), 0
    for log_id, head in ((log_id, head) for log_id, of_log in heads.items() for head in of_log if head.seq):
        if (missing := head.seq - holdings.held_seq(log_id)) > 0:
            count += missing
        elif all(decode_entry(entry).id != head.id for entry in read_entry(log_id, head.seq)):
            count += 1
    return count
