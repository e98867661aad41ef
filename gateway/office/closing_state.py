"""How far the closing has got, and the office's one verdict on it (spec/closing.md, "The office's verdict").

The journal's verdict describes the books alone. The office also needs an archive that has those books, because that is
all that an auditor gets once the devices are gone. A backup is only mentioned: it proves nothing about the money.
"""

from collections.abc import Callable
from functools import cached_property
from pathlib import Path

from gateway.office.backup_status import overdue_reason
from gateway.office.bank_debits import debit_warnings
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.text import is_finished, journal_caveats, journal_verdict
from mesh.errors import StorageError
from mesh.messages import sentences
from mesh.office.payouts.claim_store import CLAIMS_FILE
from mesh.office.payouts.claims import open_claims
from mesh.office.payouts.planning import event_config
from mesh.office.payouts.runs import Run
from mesh.payments.formatting.night import night_title
from mesh.payments.remedies import BackUp
from mesh.payments.service.night_archive import read_archived
from mesh.payments.views.night.completeness import awaited_devices, measure_nights
from mesh.payments.views.night.final_archive import FinalArchive
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.report import NightFigures, NightReport
from mesh.shell.identity.authority import MANAGER_DIRECTORY


class ClosingState:
    """The facts on one snapshot. `report` is that of the current night."""

    def __init__(
        self,
        venue: Path,
        holdings: Holdings,
        report: NightReport,
        read_journal: Callable[[], EventJournal],
        cached_runs: Callable[[], list[Run]] | None = None,
    ) -> None:
        self.venue = venue
        self.views = holdings.views
        self.report = report
        self.last_night = self.views.closes.last_night()
        """None until the event has ended."""
        self.is_rehearsal = event_config(self.views).is_sample
        self.archived = read_archived(venue / MANAGER_DIRECTORY)
        self._holdings = holdings
        self._read_journal = read_journal
        self._cached_runs = cached_runs
        nights = measure_nights(holdings, find_nights(self.views))
        self.awaited_night = next((night.night.number for night in nights if awaited_devices([night])), None)
        """The first night that waits for a register."""
        self.awaits_ledger = any(night.unsettled_decisions for night in nights)
        """True until the ledger has confirmed the office's last decision."""

    @property
    def incomplete_night(self) -> int | None:
        """The first night that lacks something from the bars, such as the entries of taps that wristbands show."""
        if self.awaited_night is not None:
            return self.awaited_night
        # No bar has to do anything about a decision that the ledger has yet to confirm.
        awaits_only_ledger = self.awaits_ledger and all(bar.is_complete for bar in self.report.devices)
        return None if self.report.is_complete or awaits_only_ledger else self.report.night

    @property
    def is_complete(self) -> bool:
        return self.awaited_night is None and self.report.is_complete

    @cached_property
    def books(self) -> EventJournal | None:
        """None until the event has ended, because the journal is slow to build."""
        return None if self.last_night is None else self._read_journal()

    @property
    def journal(self) -> EventJournal | None:
        """The books, once no register is awaited. Until then no step may act on their amounts."""
        return self.books if self.awaited_night is None else None

    @cached_property
    def has_finished_books(self) -> bool:
        return self.journal is not None and is_finished(self.journal)

    @cached_property
    def debit_warnings(self) -> list[str]:
        return list(debit_warnings(self.venue, self.views, self._cached_runs))

    @cached_property
    def has_claims(self) -> bool:
        """True while the office stores any guest's personal data."""
        if not (self.venue / CLAIMS_FILE).exists():
            return False
        try:
            with open_claims(self.venue) as claims:
                return claims.store.has_claims()
        except StorageError:
            return False  # The payouts page reports the damage.

    @cached_property
    def overdue_backup(self) -> str | None:
        """The reason, if one is overdue. Nothing of a rehearsal is kept."""
        return None if self.is_rehearsal else overdue_reason(self.venue)

    @cached_property
    def final_archive(self) -> FinalArchive | None:
        """The archive that has every sale, payout and decision, if there is one."""
        final = self.archived.final
        if self.last_night is None or final is None or not final.is_current(self._holdings):
            return None
        return final

    def is_archived(self, night: NightFigures) -> bool:
        """Return True if its archive is up to date. After the event, the last one must have all of the books."""
        if self.archived.figures.get(night.night) != night:
            return False
        needs_books = self.last_night is not None and night == self.report.nights[-1]
        return not needs_books or self.final_archive is not None

    @property
    def night_to_archive(self) -> NightFigures | None:
        return next((night for night in self.report.nights if not self.is_archived(night)), None)

    @property
    def is_finished(self) -> bool:
        return self.has_finished_books and self.night_to_archive is None

    @property
    def verdict(self) -> str:
        """What Closing, Summary and `tapmesh night finish` all say. It begins with "Finished" if `is_finished`."""
        if self.overdue_backup is None:
            return self._progress()
        return sentences(self._progress(), BackUp().offer("A backup is overdue."))

    def _progress(self) -> str:
        if self.books is None:
            return f"The event has not ended. {self._progress_tonight()}"
        night = self.night_to_archive
        if night is None or not self.has_finished_books:
            return journal_verdict(self.books)
        title = night_title(night.night, is_corrections=night.is_corrections)
        archive = f"Still to do: archive {title}. The books are final, but no archive is known to have all of them."
        return sentences(archive, *journal_caveats(self.books))

    def _progress_tonight(self) -> str:
        if not self.is_complete:
            return f"Night {self.incomplete_night or self.report.night} is not complete."
        if night := self.night_to_archive:
            return f"Still to do tonight: archive night {night.night}."
        if self.overdue_backup:
            return f"Night {self.report.night} is closed and archived."
        return f"Night {self.report.night} is closed and archived, and nothing else is needed tonight."
