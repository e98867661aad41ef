"""Remember the bank's debits, so that a difference stays on the pages (spec/payout-runs.md, "Debits")."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from gateway.office.backup import EXPORTS_DIRECTORY
from gateway.office.text.bank_outcomes import debit_lines
from mesh.office.payouts.debits import DebitCheck, check_total
from mesh.office.payouts.directory import prepare_directory
from mesh.office.payouts.planning import event_config
from mesh.office.payouts.returns import Returns
from mesh.office.payouts.runs import FILE_METHODS, Run, find_runs, total_minor
from mesh.payments.views.device_views import DeviceViews
from mesh.shell.system.files import explain_write_errors, replace_file

_DIRECTORY: Final = Path(EXPORTS_DIRECTORY, "debits")


def save_debit(venue: Path, check: DebitCheck) -> None:
    _save(venue, f"{check.file}.debit", str(check.debited_minor))


def save_statement(venue: Path, returns: Returns) -> None:
    """A transfer that the bank has credited back was debited first, so it explains no shortfall."""
    for check in returns.debits:
        save_debit(venue, check)
    for payout, match in returns.matches.items():
        if match.report.in_statement:
            _save(venue, f"{payout.id.hex()}.credited", "")


def _save(venue: Path, name: str, text: str) -> None:
    path = venue / _DIRECTORY / name
    prepare_directory(venue / EXPORTS_DIRECTORY)
    prepare_directory(path.parent)
    with explain_write_errors(path):
        replace_file(path, text.encode())


def debit_warnings(
    venue: Path, views: DeviceViews, cached_runs: Callable[[], list[Run]] | None = None
) -> Iterator[str]:
    """Describe each difference that the transfers which were named by id do not explain."""
    directory = venue / _DIRECTORY
    if not directory.exists():
        return
    credited = {path.stem for path in directory.glob("*.credited")}
    runs = find_runs(views) if cached_runs is None else cached_runs()
    for run in runs:
        for suffix in FILE_METHODS:
            path = directory / f"payouts-{run.name}.{suffix}.debit"
            if not path.exists():
                continue
            try:
                check = check_total(run, suffix, int(path.read_bytes()))
            except OSError, ValueError:
                yield f"The saved debit of {path.stem} cannot be read. Check the debit again."
                continue
            named = [payout for payout in check.transfers if payout.is_reversed and payout.id.hex() not in credited]
            if not 0 <= check.shortfall_minor <= total_minor(named):
                yield debit_lines(check, event_config(views).currency)[0]
