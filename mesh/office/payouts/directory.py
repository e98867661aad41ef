"""An event directory as the `Office` of :mod:`mesh.office.payouts.procedure`, with its claims and bank files."""

import os
import secrets
import shutil
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from mesh.core.entry import NO_PREV
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.messages import with_full_stop
from mesh.office.backup import LAST_EXPORT_FILE
from mesh.office.manager import append_entries, as_manager, manager_holdings
from mesh.office.payouts.claim_checks import Transfer, check_claims
from mesh.office.payouts.claim_store import ClaimStore
from mesh.office.payouts.claims import Fetched, open_claims
from mesh.office.payouts.earlier_runs import ask_about_payments_by_hand, check_earlier_runs, recovery_logs
from mesh.office.payouts.guest_page import page_errors
from mesh.office.payouts.page_holds import encode_holds
from mesh.office.payouts.payer import complete_payers
from mesh.office.payouts.planning import Plan, assume_posted, plan_run
from mesh.office.payouts.procedure import Entries, Export, Heads, export_runs, sign_runs
from mesh.office.payouts.release import Exporter, ExportOptions
from mesh.office.payouts.run_limits import RunLimits, apply_limits
from mesh.office.payouts.runs import PayoutRefused, Run, find_runs, select_run
from mesh.payments.entries.bank_payout import ID_BYTES
from mesh.payments.remedies import ConfirmMove, Publish, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.wristbands.payouts import PayoutState
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, ROOT_KEY_FILE, open_authority
from mesh.shell.identity.restore_detection import may_be_copy
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.system.file_identity import identify_file
from mesh.shell.system.files import create_file, replace_advisory_file, write_new_file
from mesh.values import replace


class LedgerOrigin(NamedTuple):
    epoch: bytes | None = None
    is_original: bool = False


class Exported(NamedTuple):
    runs: Sequence[tuple[Export, list[Path]]]
    """Each with its bank files."""
    entries: Path | None
    """The file from which a restored office loads these runs and all earlier ones."""


@dataclass(frozen=True, slots=True)
class DirectoryOffice:
    """The caller supplies the connections. All methods block, and must be called outside trio."""

    venue: Path
    sync: Callable[[], None]
    ledger_heads: Callable[[], Heads]
    ledger_origin: Callable[[], LedgerOrigin] = LedgerOrigin
    """Describes the ledger that gave the latest heads."""

    def create_runs(
        self,
        review: Callable[[Plan], bool],
        limits: RunLimits,
        page: str | None = None,
        *,
        use_page: bool,
        allow_missing_taps: bool,
        on_fetched: Callable[[Fetched], None] = lambda _: None,
    ) -> tuple[Plan, list[bytes]]:
        """Fetch new claims, make a plan, and sign it if `review` agrees. Return it with the ids of the signed runs.

        The guest page is told what the plan holds back, even if it is only a preview.
        """
        with open_claims(self.venue, page, use_page=use_page) as claims, page_errors("Nothing was signed"):
            if claims.page is not None:
                on_fetched(claims.fetch())
            with self.holdings() as holdings:
                stored = claims.store.load()
                posted = assume_posted(holdings, {one.claim.wristband for one in stored}) if allow_missing_taps else []
                unlimited = plan_run(holdings, stored, allow_missing_taps=allow_missing_taps)
                plan = apply_limits(unlimited, limits)
                transfers = (Transfer(payment.claim, payment.payable.amount_minor) for payment in plan.payments)
                plan = replace(plan, checks=check_claims(holdings, stored, transfers))
            del holdings  # Signing loads the views again.
            if claims.page is not None:
                claims.page.send_holds(encode_holds(unlimited, stored))
        plan = replace(plan, obstacles=[*restore_obstacles(self.venue), *plan.obstacles])
        if not (review(plan) and plan.runs):
            return plan, []
        open_authority(self.venue / AUTHORITY_DIRECTORY).require_up_to_date()
        self.append(posted)
        run_ids = sorted(secrets.token_bytes(ID_BYTES) for _ in plan.runs)  # Runs of the same time are listed by id.
        sign_runs(self, plan, claims.commitments, run_ids)
        return plan, run_ids

    def export_warnings(self, options: ExportOptions) -> list[str]:
        """Return what the organiser should confirm before an export."""
        warnings = [options.date_warning()]
        if options.earlier_runs:
            with self.holdings() as holdings:
                warnings.append(with_full_stop(ask_about_payments_by_hand(holdings.views)))
        return list(filter(None, warnings))

    def export(
        self, names: Sequence[str] | None, options: ExportOptions, directory: Path, page: str | None, *, use_page: bool
    ) -> Exported:
        """Fetch new claims, release runs, and write their files. Call :func:`prepare_directory` first.

        If `names` is empty, `select_run` chooses one. None stands for all runs that await their files.
        """
        with open_claims(self.venue, page, use_page=use_page) as claims, page_errors("No file was written"):
            claims.fetch()
            payers = complete_payers(options.payers, claims.store.payers())
            exporter = Exporter(claims.store.load(), claims.commitments, replace(options, payers=payers))
            select = partial(self._select, names, options.earlier_runs, claims.store)
            with export_runs(self, select, exporter, claims.store.begin_exports) as (exports, holdings):
                released = [export.run for export in exports if export.files is not None]
                entries = directory / f"payouts-{released[-1].name}.entries" if released else None
                if entries is not None and not entries.exists():
                    _write_entries(holdings, entries)
            files = [(export, _write_bank_files(directory, export)) for export in exports]
            claims.store.finish_exports(export.run.id for export in exports)
        replace_advisory_file(self.venue / LAST_EXPORT_FILE, b"")
        return Exported(files, entries)

    def _select(
        self, names: Sequence[str] | None, earlier_runs: str | None, store: ClaimStore, views: DeviceViews
    ) -> list[Run]:
        known = find_runs(views)
        if names is not None:
            named = [select_run(known, name) for name in names] or [select_run(known, None)]
            runs = list({run.id: run for run in named}.values())
        else:
            begun = store.unfinished_exports()
            runs = [
                run
                for run in known
                if (run.id in begun and not run.is_cancelled)
                or (run.in_state(PayoutState.PENDING) and not run.releases)
            ]
        if not runs:
            raise PayoutRefused("no signed run awaits its export. To get a run's files again, name that run")
        self._check_after_restore(views, known, min(runs, key=lambda run: bool(run.releases)), earlier_runs)
        return runs

    def _check_after_restore(self, views: DeviceViews, known: Sequence[Run], run: Run, stated: str | None) -> None:
        """Ask for the earlier runs, once for each copy of the office and epoch of the ledger.

        The event's only ledger vouches for a restored office if it is the original. Repeating an export pays no more.
        On a file system that cannot tell copies apart, an earlier answer proves nothing.
        """
        key_file, (epoch, is_original) = self.venue / AUTHORITY_DIRECTORY / ROOT_KEY_FILE, self.ledger_origin()
        has_new_ledger = epoch is not None and bool(views.receipts.known_epochs() - {epoch})
        has_witness = is_original and sum(Role.SETTLEMENT in one.roles for one in views.devices.all()) == 1
        may_lack_runs = has_new_ledger or (may_be_copy(key_file) and not has_witness)
        identity = identify_file(key_file)
        checked = self.venue / f"runs-checked-{identity.name}-{(epoch or b'').hex()}"
        if stated or (may_lack_runs and not run.releases and not (identity.is_unique and checked.exists())):
            check_earlier_runs(views, known, run, stated)
            if not (run.releases or checked.exists()):  # The runs before a repeated one need not be all.
                write_new_file(checked, b"")

    def holdings(self) -> AbstractContextManager[Holdings]:
        return manager_holdings(self.venue)

    def append(self, entries: Entries) -> None:
        if entries:
            as_manager(self.venue, partial(append_entries, entries=entries))


def restore_obstacles(venue: Path) -> list[str]:
    if not open_authority(venue / AUTHORITY_DIRECTORY).is_restored:
        return []
    cause = "this office was restored from a backup or moved, so it may lack balances, claims and runs"
    return [advise(cause, ". First ", Publish(), ". If it was only moved, ", ConfirmMove())]


def prepare_directory(directory: Path) -> None:
    """Make sure that bank files can be written, before a run is released. Raises `LocalError`."""
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise LocalError(f"{directory} cannot be created: {error.strerror}. Nothing was changed") from error
    if not os.access(directory, os.W_OK | os.X_OK):
        raise LocalError(f"{directory} is not writable. Nothing was changed")


def _write_entries(holdings: Holdings, path: Path) -> None:
    """Write a store for `tapmesh device load`, which works out any branches itself."""
    with create_file(path, private=True) as file, TemporaryDirectory() as scratch:
        with closing(BatchStore(Path(scratch, path.name), Durability.PROCESS)) as store, store.transaction():
            for log_id in recovery_logs(holdings):
                store.add_log(log_id, holdings.geneses[log_id].entry)
                for number, batch in enumerate(holdings.batches(log_id, 0, holdings.held_seq(log_id))):
                    store.add_branch(log_id, number, batch.first_seq, NO_PREV, parent=None, attached=False)
                    store.append_batch(batch, number, verified=False)
        with store.path.open("rb") as written:
            shutil.copyfileobj(written, file)


def _write_bank_files(directory: Path, export: Export) -> list[Path]:
    """Write files that only their owner can read. An existing file is kept, and must have the same contents."""
    contents = {} if export.files is None else {"xml": export.files.xml, "csv": export.files.csv}
    paths = {directory / f"payouts-{export.run.name}.{suffix}": data for suffix, data in contents.items() if data}
    for path, data in paths.items():
        if not (path.is_file() and os.access(path, os.R_OK) and path.read_bytes() == data):
            write_new_file(path, data, private=True)
    return list(paths)
