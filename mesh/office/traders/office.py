"""Sign records about traders and issue statements as the office's manager. Callers sync before and after."""

import filecmp
import re
import shlex
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.errors import StorageError
from mesh.office.manager import open_manager
from mesh.office.state import OfficeState
from mesh.office.traders.accounts import Accounts
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import Record, Trader, TraderBook
from mesh.office.traders.documents import render_html
from mesh.office.traders.drafts import Refused
from mesh.office.traders.evidence import Documents, read_stated_format, write_evidence
from mesh.office.traders.figures import amount_due
from mesh.office.traders.spreadsheet import render_csv
from mesh.office.traders.statement import WHOLE_EVENT, Contents, EarlierStatement, Statement
from mesh.office.traders.statement_json import contents_digest
from mesh.payments.entries.takings import ReceivedTakings
from mesh.payments.entries.trader import Assignment, IssuedStatement, Payment
from mesh.payments.entries.unattributed import Unattributed
from mesh.payments.formats.rules_history import INTRODUCED_IN, rules_of
from mesh.payments.formatting.labels import format_time
from mesh.payments.remedies import AssignBars, ConfirmMove, Publish, UseNewestRules, advise, option
from mesh.payments.running.device import Device, require_edit_quota
from mesh.payments.service.night import open_holdings
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.scope import NightChoice, select_night
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.system.files import AlreadyExists, rename_into_place, write_new_file

_KINDS: Final = {
    Assignment: Kind.TRADER,
    Payment: Kind.TRADER_PAYMENT,
    ReceivedTakings: Kind.TAKINGS,
    Unattributed: Kind.UNATTRIBUTED,
}
_WRITE_AGAIN: Final = "Repeat the command with another directory to get the same statements"


@dataclass(frozen=True, slots=True)
class Presentation:
    catalogue: Mapping[str, str] = field(default_factory=dict)
    language: str = "en"
    decimal_comma: bool = False


@dataclass(frozen=True, slots=True)
class Issue:
    statement: Statement
    is_new: bool

    @property
    def stem(self) -> str:
        """The name of the statement's files, without a suffix."""
        words = re.findall(r"\w+", self.statement.contents.trader.lower())
        return "-".join(["statement", str(self.statement.number), *words])


def today() -> date:
    return datetime.now().astimezone().date()


def local_day(time_ms: int) -> str:
    return format_time(time_ms, "%Y-%m-%d", zone=None)


@dataclass(slots=True)
class TraderOffice:
    """The open manager device. `book` is a snapshot from before anything was signed, and `sales` has the money logs."""

    manager: Device
    config: VenueConfig
    book: TraderBook
    sales: Holdings
    has_signed: bool = False

    @property
    def registers(self) -> list[DeviceCertificate]:
        known = {one.serial: one for one in (*self.manager.devices.all(), *self.sales.views.devices.all())}
        return [device for device in known.values() if device.roles & SELLING]

    async def sign(self, records: Iterable[Record | ReceivedTakings | Unattributed]) -> None:
        """Append the records in one transaction."""
        if drafts := [EntryDraft(Lane.CONTROL, _kind(record), record.encode()) for record in records]:
            require_edit_quota(self.manager.usage(Lane.CONTROL))
            await self.manager.with_pen(lambda writer: writer.append_all(drafts))
            self.has_signed = True

    def due_minor(self, trader: Trader) -> int:
        """Return what a statement for the whole event would now show as due."""
        accounts = Accounts(BarNightReader(self.sales, local_day), self.book, {trader.name})
        (account,) = accounts.traders
        return amount_due(accounts.contents(account, self.config).amounts)

    async def issue(self, traders: Sequence[Trader], night: NightChoice | None) -> list[Issue]:
        """Record a statement for each of these traders, or by default for all, whose contents have changed."""
        self.require_adjustments()
        reader = BarNightReader(self.sales, local_day)
        number = WHOLE_EVENT if night is None else select_night(reader.nights, night).number
        accounts = Accounts(reader, self.book, {trader.name for trader in traders or self.book.traders()})
        _require_assigned(accounts)
        day, numbers, issues, records = today(), self.book.unused_numbers(), [], []
        for account in accounts.traders:
            contents = accounts.contents(account, self.config, number)
            issued = self.book.statements(account.trader, number)
            if traders or contents.bars or contents.payments or contents.corrections or issued:
                if is_new := not issued or issued[-1].digest != contents_digest(contents):
                    records.append(self._record(contents, next(numbers), day, issued[-1] if issued else None))
                    issued.append(records[-1])
                issues.append(Issue(self._statement(issued, contents), is_new))
        await self.sign(records)
        return issues

    def require_adjustments(self) -> None:
        """A source that is older than the office's adjustments would silently undo them."""
        cards = self.manager.views.cards
        log_ids, positions = cards.log_ids(), [(one.log, one.seq) for one in cards.adjustments()]
        if rules_of(cards.rules()).reports_all_missing_taps:
            positions += [(one.log, one.seq) for one, _ in cards.top_up_credits()]
        lacks_takings = not set(self.manager.views.takings.trusted()) <= set(self.sales.views.takings.trusted())
        if lacks_takings or any(self.sales.held_seq(log_ids[log]) < seq for log, seq in positions):
            raise Refused(
                f"{self.sales.certificate.name} lacks adjustments that this office has, so nothing was signed. "
                "Sync first, or use a newer source"
            )

    def _record(self, contents: Contents, number: int, day: date, previous: IssuedStatement | None) -> IssuedStatement:
        money_logs = (log_id for log_id, genesis in self.sales.geneses.items() if genesis.lane is Lane.MONEY)
        known = sum(self.sales.held_seq(log_id) + 1 for log_id in money_logs)
        if previous and known < previous.known_entries and not all(bar.is_complete for bar in contents.bars):
            raise Refused(
                f"statement {previous.number} was issued from more sales than {self.sales.certificate.name} has, so no "
                "statement was issued. Sync first",
                Publish().phrase(", or add --from with the ledger's directory", ""),
            )
        return IssuedStatement(
            number=number,
            trader=contents.trader,
            night=contents.night,
            day=day,
            previous=previous.number if previous else 0,
            digest=contents_digest(contents),
            amounts=contents.amounts,
            known_entries=known,
        )

    def _statement(self, issued: Sequence[IssuedStatement], contents: Contents) -> Statement:
        """Return the last of the issued statements."""
        record = issued[-1]
        replaced = (one for one in reversed(issued) if one.number == record.previous)
        previous = next((EarlierStatement(one.number, one.day.isoformat(), one.amounts) for one in replaced), None)
        return Statement(record.number, record.day.isoformat(), self.manager.certificate.name, previous, contents)

    def write(self, issue: Issue, directory: Path, presentation: Presentation) -> None:
        """Create a statement's three files. Existing ones are kept, and must be identical."""
        statement = issue.statement
        if earlier_format := read_stated_format(directory / f"{issue.stem}.zip", self.manager.identity.root):
            statement = statement.with_format(earlier_format)  # It may have been written before an upgrade.
        documents = Documents(
            render_html(statement, presentation.catalogue, presentation.language),
            render_csv(statement, decimal_comma=presentation.decimal_comma),
        )
        try:
            with TemporaryDirectory(dir=directory, prefix=".") as scratch:
                html, csv, evidence = (Path(scratch, issue.stem + suffix) for suffix in (".html", ".csv", ".zip"))
                write_new_file(html, documents.html)
                write_new_file(csv, documents.csv)
                write_evidence(evidence, self.manager.identity, self.sales, statement, documents)
                _move_files((html, csv, evidence), directory)
        except OSError as error:
            problem = f"statement {statement.number} cannot be written to {directory}: {error.strerror}. "
            retry = option(_WRITE_AGAIN, "Correct that, then issue the statements again")
            raise StorageError(advise(problem, retry)) from error


def _kind(record: Record | ReceivedTakings | Unattributed) -> Kind:
    return record.kind if isinstance(record, IssuedStatement) else _KINDS[type(record)]


def _move_files(files: Sequence[Path], directory: Path) -> None:
    targets = {file: directory / file.name for file in files}
    for file, target in targets.items():
        if target.exists() and not filecmp.cmp(file, target, shallow=False):
            problem = f"{target} already exists with other contents, and was kept"
            retry = option(_WRITE_AGAIN, "Move it away, then issue the statements again")
            raise AlreadyExists(advise(problem, ". It was edited, or written with other options. ", retry))
    for file, target in targets.items():
        if not target.exists():
            rename_into_place(file, target)


def _require_assigned(accounts: Accounts) -> None:
    for register, night, trader in accounts.namesakes:
        arguments = (register.fingerprint.replace(" ", ""), "--from-night", str(night))
        raise Refused(
            f"a device named {register.name!r} has takings in night {night} and belongs to no trader, although another "
            f"of that name belongs to {trader}. No statement was issued. If it is a replacement, ",
            AssignBars(trader, *arguments).phrase("run: {}", f"assign it ({register.fingerprint}) from night {night}"),
            ". If it is the organiser's, ",
            option(f"run: tapmesh traders unassign {shlex.join(arguments)}", "take it back from that night"),
        )


async def at_office[Result](
    venue: Path, work: Callable[[TraderOffice], Awaitable[Result]], source: Holdings | None = None
) -> tuple[Result, bool]:
    """Return the result of `work`, and whether it signed anything. Raises `LocalError` if the office may not sign.

    `source` has the sales if the office does not, and the records that a restored office has lost.
    """
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    if source is not None and source.views.root != authority.root:
        raise Refused(f"{source.certificate.name} belongs to another event; nothing was changed")
    if authority.is_restored and source is None:
        raise Refused(
            f"{venue} was restored from a backup or moved, so it may lack payments and statements; nothing was "
            "changed. ",
            Publish().phrase("Repeat this on the devices' network", "Sync with a device first"),
            option(", or add --from with the ledger's directory"),
            ". If it was only moved, ",
            ConfirmMove(),
        )
    async with open_manager(venue) as manager:
        config = OfficeState.of(venue, manager).config
        with open_holdings(venue / MANAGER_DIRECTORY) as own:
            sources = [own] if source is None else [own, source]
            rules = max(holdings.views.money_rules() for holdings in sources)
            if not rules_of(rules).has_traders:
                raise Refused(
                    f"this event uses version {rules} of the accounting rules, and traders need version "
                    f"{INTRODUCED_IN['has_traders']}. Update every reader, gateway and settlement service, then ",
                    UseNewestRules(),
                )
            if any(manager.certificate.serial in one.views.trust.revocations for one in sources):
                raise Refused(f"{manager.certificate.name} is revoked, so its records would have no effect")
            office = TraderOffice(manager, config, TraderBook.read(*sources), sources[-1])
            return await work(office), office.has_signed
