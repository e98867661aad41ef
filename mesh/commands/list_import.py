"""Shared parts of the commands that take a list: file limits, notes, confirmation and `--dry-run`."""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import click

from mesh.commands.output import is_declined
from mesh.errors import LocalError
from mesh.limits import PRICES_CSV_BYTES_MAX, WORKBOOK_BYTES_MAX
from mesh.office.list_import import PricePreview
from mesh.office.spreadsheets.workbook import is_workbook
from mesh.shell.system.files import open_file, read_file

_SIGNATURE_BYTES: Final = 8

dry_run_option = click.option("--dry-run", is_flag=True, help="Only check the list and show what would change.")
yes_option = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation after a warning.")


def read_list_file(path: Path, *, csv_bytes_max: int, meaning: str) -> bytes:
    """Read a text file or a workbook, each with its own size limit, or raise `CannotRead`."""
    with open_file(path, meaning=meaning) as file:
        bytes_max = WORKBOOK_BYTES_MAX if is_workbook(file.read(_SIGNATURE_BYTES)) else csv_bytes_max
    return read_file(path, bytes_max=bytes_max, meaning=meaning)


def read_price_file(path: Path) -> bytes:
    return read_list_file(path, csv_bytes_max=PRICES_CSV_BYTES_MAX, meaning="the price list")


@dataclass(frozen=True, slots=True)
class ImportDialogue:
    """The exchange with the operator about one list."""

    dry_run: bool = False
    yes: bool = False
    use_stderr: bool = False
    """Set if standard output carries only JSON."""

    def print(self, line: str) -> None:
        click.echo(line, err=self.use_stderr)

    def print_lines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self.print(line)

    def note(self, sentence: str) -> None:
        """Report something that was assumed or not used."""
        self.print(f"Note: {sentence}")

    def confirm(self, action: str) -> None:
        """Ask whether to `action` despite the warnings, or raise `LocalError`. Scripts are never asked."""
        if not (self.dry_run or self.yes) and is_declined(f"{action} anyway?", use_stderr=self.use_stderr):
            raise LocalError("not confirmed, so nothing was published or changed. Correct the list and try again")

    def review_prices(self, preview: PricePreview, more_advice: Iterable[str] = ()) -> None:
        """Print the changes and warnings, and have the operator confirm a suspicious list."""
        review = preview.review
        self.print_lines([*review.changes, preview.summary, *preview.advice, *more_advice, *review.warnings])
        if review.warnings and not preview.is_unchanged:
            self.confirm("Publish this list")

    def end_dry_run(self) -> None:
        self.print("Dry run: nothing was published or changed. To go ahead, repeat the command without --dry-run.")
