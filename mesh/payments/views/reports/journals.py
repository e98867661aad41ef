"""The sales journals of registers (points of sale), from the logs of a device, a ledger or an archive.

Every complete replica gives the same report. Missing and invalid entries are counted, so that reports can flag them.
"""

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from functools import partial

from msgspec import Struct, field

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import Fields, Genesis
from mesh.core.entry import Entry
from mesh.core.kinds import SELLING, Kind
from mesh.core.text import format_count
from mesh.errors import LocalError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.giveaway import Giveaway, decode_giveaway
from mesh.payments.entries.table import validation_error
from mesh.payments.entries.tap_body import decode_taps
from mesh.payments.entries.tap_validation import TapRejection, author_of, validate_taps
from mesh.payments.entries.till import ClosingTotals
from mesh.payments.formats.currency import Currency
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.giveaways.view import GiveawayTotal, total_giveaways
from mesh.payments.views.lists.staff import cashier_label, cashier_names
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.scope import WHOLE_EVENT, Scope
from mesh.payments.views.register.day import BusinessDay
from mesh.payments.views.register.night_days import part_in_night
from mesh.payments.views.register.predecessors import PerpetualTotals, carried_totals, latest_totals, predecessor_logs
from mesh.payments.views.register.replay import replay_days
from mesh.payments.views.register.sales import ProductNameLookup, SalesGroup, group_postings, product_names
from mesh.payments.views.register.z_report import ReportHeading
from mesh.payments.views.sales.journal import Journal, fields_of
from mesh.payments.views.sales.log_order import money_logs
from mesh.payments.views.sales.totals import SalesTotal, group_by_hour, tally
from mesh.payments.views.workplaces import stated_journal
from mesh.replication.trust import TrustView


class UnknownRegister(LocalError):
    """No register of that name is known here."""


class ReportedDay(Struct, frozen=True):
    """A business day with its computed totals, its signed totals (None while it is open) and its receipt lines."""

    day: BusinessDay
    signed: ClosingTotals | None
    lines: dict[SalesGroup, SalesTotal]
    ties_out: bool
    """False if the whole day's entries differ from `signed`."""
    is_part: bool = False
    """True if `day` and `lines` leave out the entries of other nights."""


class RegisterJournal(Struct, frozen=True):
    """A register's business days, oldest first."""

    register: DeviceCertificate
    days: tuple[ReportedDay, ...]
    missing: int
    """Entries that are known to exist and are not here, in any night."""
    invalid: int
    """Entries after a fork or a revocation cutoff, and entries that fail validation, in any night."""
    carried: PerpetualTotals | None = None
    """The totals of earlier registers with its name; None for the first."""
    giveaways: tuple[GiveawayTotal, ...] = ()

    def heading(self, cashiers: Mapping[int, str], clock: Callable[[int], str]) -> ReportHeading:
        name_of = partial(cashier_label, cashiers)
        return ReportHeading(self.register.name, clock, name_of, self.register.receipt_id, self.carried)

    def caveats(self) -> Iterator[str]:
        if self.missing:
            yield f"Totals may be too low. Entries not synced to this device: {self.missing:,}."
        if self.invalid:
            yield f"Entries left out because they are untrusted or invalid: {self.invalid:,}."
        for z in (daily.day.z for daily in self.days if daily.day.signed_after_restore):
            yield f"Z {z} was made after a restore and lacks some earlier transactions. These figures include them."


class RegisterJournals(Struct, frozen=True):
    """Journals with the context needed to display them."""

    journals: tuple[RegisterJournal, ...]
    currency: Currency
    cashiers: dict[int, str]
    """The names of current and former cashiers by number."""


class SourceLog(Struct, frozen=True):
    log_id: bytes
    genesis: Genesis
    entries: Callable[[], Iterable[Entry]]

    def by_seq(self) -> dict[int, Entry]:
        """Read the entries. At a fork, the branch that comes first wins."""
        found: dict[int, Entry] = {}
        for entry in self.entries():
            found.setdefault(entry.seq, entry)
        return found


class JournalSource(Struct, frozen=True):
    """The logs that a report is based on. `name` stands for their location in messages."""

    name: str
    holder: DeviceCertificate
    logs: Sequence[SourceLog]
    views: DeviceViews
    """Only the trust, the venue configuration, the price lists and the staff lists are used."""
    with_valid_sales: Container[int] = ()
    """The serials of registers whose SALE entries are known to be valid. That saves much of a report's work."""

    @classmethod
    def of_holdings(cls, name: str, holdings: Holdings, with_valid_sales: Container[int] = ()) -> JournalSource:
        def entries(log_id: bytes) -> Iterator[Entry]:
            for batch in holdings.batches(log_id, 0, ENTRY_SEQ_MAX):
                for (_, _, seq, prev, time_ms, kind, body), data in zip(batch.fields, batch.entries, strict=True):
                    yield Entry(log_id, seq, prev, time_ms, kind, body, data)

        logs = [SourceLog(log_id, genesis, partial(entries, log_id)) for log_id, genesis in holdings.geneses.items()]
        return cls(name, holdings.certificate, logs, holdings.views, with_valid_sales)


def build_journals(
    source: JournalSource, name: str | None, hour_of: Callable[[int], str] = str, scope: Scope = WHOLE_EVENT
) -> RegisterJournals:
    """Read the journal of every register that is called `name`, or has been in a bar of that name.

    Without a name, read the holder's own journal if it is a register, and otherwise those of all registers. `hour_of`
    formats Unix time in milliseconds as a date and hour.
    """
    registers, views = _select_registers(source, name), source.views
    name_of, journals = product_names(views.catalogue.known()), []
    cashiers = cashier_names(views.staff.known())
    for register in registers:
        logs = [log for log in source.logs if log.genesis.certificate.serial == register.serial]
        entries = _TrustedEntries(logs, views.trust, views.root, register.serial in source.with_valid_sales)
        journal = stated_journal(logs, views.venue.bars(), scope.night_of)
        days = tuple(_reported_days(journal, entries, name_of, hour_of, scope))
        earlier = [_latest_totals(logs, views.root) for logs in predecessor_logs(register, source.logs)]
        carried = carried_totals(register, earlier)
        given = total_giveaways(((register.name, one) for one in entries.giveaways(scope)), cashiers)
        journals.append(RegisterJournal(register, days, entries.missing, entries.invalid, carried, given))
    if (document := views.venue.document()) is None:
        text = f"{source.name} has no venue configuration, so the currency is unknown: sync it first"
        if receipts := sum(daily.day.receipts for journal in journals for daily in journal.days):
            text += (
                f". It has {format_count(receipts, 'receipt')}, which you can also see on another device: run "
                f"'tapmesh device load {source.name} --dir DIR', and then 'tapmesh report DIR --of NAME'"
            )
        raise LocalError(text)
    return RegisterJournals(tuple(journals), document.currency, cashiers)


def _select_registers(source: JournalSource, name: str | None) -> list[DeviceCertificate]:
    holder = source.holder
    if name is None and holder.roles & SELLING:
        return [holder]
    authors = {log.genesis.certificate.serial: log.genesis.certificate for log in source.logs} | {holder.serial: holder}
    sellers = sorted(
        (author for author in authors.values() if author.roles & SELLING),
        key=lambda seller: (seller.name, seller.receipt_series, seller.serial),
    )
    if name is None:
        return sellers or [holder]
    bars = source.views.venue.bars()
    if selected := [seller for seller in sellers if bars.has_served(seller.name, name)]:
        return selected
    known = ", ".join(sorted({repr(seller.name) for seller in sellers})) or "none"
    raise UnknownRegister(
        f"no register named {name!r} was found in {source.name} (known registers: {known}). If it has sales that "
        "are not synced yet, run this on the register itself"
    )


def _latest_totals(logs: Sequence[SourceLog], root: VenueRoot) -> PerpetualTotals:
    stored = (log.by_seq() for log in reversed(money_logs(logs)))
    newest_first = (entries[seq] for entries in stored for seq in sorted(entries, reverse=True))
    return latest_totals(newest_first, {log.log_id: log.genesis for log in logs}, root)


def _reported_days(
    journal: Journal,
    entries: _TrustedEntries,
    name_of: ProductNameLookup,
    hour_of: Callable[[int], str],
    scope: Scope,
) -> Iterator[ReportedDay]:
    for day, signed, all_records in replay_days(entries.logs, entries, journal):
        part, records = part_in_night(day, all_records, scope.night)
        if records:
            hours = group_by_hour(records, hour_of)
            lines = group_postings({hour: tally(hours[hour]) for hour in hours}, name_of)
            yield ReportedDay(part, signed, lines, day.ties_out(signed), is_part=part is not day)


class _TrustedEntries(Struct):
    """A register's valid and trusted money entries in order. Iterating over them counts the others."""

    logs: Sequence[SourceLog]
    trust: TrustView
    root: VenueRoot
    are_sales_valid: bool
    missing: int = 0
    invalid: int = 0
    _giveaways: list[Entry] = field(default_factory=list)

    def giveaways(self, scope: Scope) -> Iterable[Giveaway]:
        """Return those among the entries read so far, each once."""
        found = dict[bytes, Giveaway]()
        for entry in self._giveaways:
            if scope.night_of is None or scope.night_of(entry.log_id, entry.seq) == scope.night:
                giveaway = decode_giveaway(entry.body)
                found[giveaway.reference or entry.id] = giveaway
        return found.values()

    def __iter__(self) -> Iterator[Fields]:
        known_seq: defaultdict[bytes, int] = defaultdict(lambda: -1)
        for log in self.logs:
            for head in log.genesis.known_heads:
                known_seq[head.log_id] = max(known_seq[head.log_id], head.seq)
        for log in money_logs(self.logs):
            stored = log.by_seq()
            self.missing += max(known_seq[log.log_id], *stored, -1) + 1 - len(stored)
            valid_taps = _valid_taps(stored.values(), log.genesis)
            for seq, entry in sorted(stored.items()):
                is_known_valid = self.are_sales_valid if entry.kind == Kind.SALE else seq in valid_taps
                is_valid = is_known_valid or validation_error(entry, log.genesis, self.root) is None
                if is_valid and self.trust.counts(log.log_id, seq, entry.id):
                    if entry.kind == Kind.GIVEAWAY:
                        self._giveaways.append(entry)
                    yield fields_of(entry)
                else:
                    self.invalid += 1


def _valid_taps(entries: Iterable[Entry], genesis: Genesis) -> set[int]:
    """Return their seqs. Half of a money log is taps, which are several times cheaper to validate together."""
    bodies = {entry.seq: entry.body for entry in entries if entry.kind == Kind.TAP}
    results = validate_taps(decode_taps(list(bodies.values())), author_of(genesis.certificate))
    return {seq for seq, result in zip(bodies, results, strict=True) if not isinstance(result, TapRejection)}
