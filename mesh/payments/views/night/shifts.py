"""Read each register's shifts (:mod:`mesh.payments.views.sales`) from the logs of a device or an archive."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import chain
from typing import Final, NamedTuple

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Fields, Genesis
from mesh.core.kinds import SELLING, Kind
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.definition import InvalidEntry
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.entries.sale import SALE
from mesh.payments.entries.supplement import SUPPLEMENT_KINDS
from mesh.payments.entries.table import DEFINITIONS
from mesh.payments.entries.till import ClosingTotals
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.config.bars import Bars
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.registers import posted_entries
from mesh.payments.views.night.scope import Scope
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from mesh.payments.views.register.day import BusinessDay
from mesh.payments.views.register.night_days import part_in_night
from mesh.payments.views.register.replay import replay_days
from mesh.payments.views.sales.journal import Journal, JournalRecord
from mesh.payments.views.sales.log_order import RegisterLog, money_logs_by_id
from mesh.payments.views.sales.sale_validation import is_usual_valid_sale
from mesh.progress import track

POSTED_KINDS: Final = frozenset({Kind.TAP, Kind.SALE, Kind.TILL, *SUPPLEMENT_KINDS, Kind.ADJUSTMENT, Kind.CARD_REFUND})
# Plain integers, because looking up an enum member is slow.
_TAP, _SALE = int(Kind.TAP), int(Kind.SALE)


class RegisterShift(NamedTuple):
    register: DeviceCertificate
    day: BusinessDay
    signed: ClosingTotals | None
    """The totals of the Z report; None while the shift is open."""
    records: Sequence[JournalRecord]
    """The open shift also has those of :meth:`Journal.unposted`, for all shifts."""


def register_shifts(
    register: DeviceCertificate,
    logs: Sequence[RegisterLog],
    entries: Iterable[Fields],
    scope: Scope,
    bars: Bars,
    rules: int,
) -> Iterator[RegisterShift]:
    """Post a register's entries, and yield the shifts that have records within `scope`."""
    stated = {log.log_id: bars.stated(log.genesis) for log in logs}
    journal = Journal(
        register.name,
        register.serial,
        deduplicate=True,
        night_of=scope.night_of,
        bars=stated,
        backdates_refunds=rules_of(rules).backdates_aborting_refunds,
    )
    for day, signed, all_records in replay_days(logs, entries, journal):
        part, records = part_in_night(day, all_records, scope.night)
        unposted = (
            [record for record in journal.unposted() if scope.night in {None, record.night}] if signed is None else []
        )
        if records or unposted:
            yield RegisterShift(register, part, signed, [*records, *unposted])


def stored_shifts(holdings: Holdings, scope: Scope) -> Iterator[RegisterShift]:
    """Yield the shifts that the ledger would have with the logs of a device or an archive."""
    unposted = examine_wristbands(holdings, TapReader(holdings)).unposted
    bars, rules = holdings.views.venue.bars(), holdings.views.money_rules()

    def entries(log_id: bytes) -> Iterator[Fields]:
        batches = holdings.batches(log_id, 1, ENTRY_SEQ_MAX)
        return journal_entries(batches, holdings.geneses[log_id], unposted.get(log_id, {}), holdings.views.root)

    for device in track(holdings.views.devices.all(), "Reading sales"):
        if device.roles & SELLING:
            logs = money_logs_by_id(holdings.views.closes.money_logs(device.serial), holdings.geneses)
            posted = chain.from_iterable(entries(log.log_id) for log in logs)
            yield from register_shifts(device, logs, posted, scope, bars, rules)


def journal_entries(
    batches: Iterable[EntryBatch], genesis: Genesis, unposted: Collection[bytes], root: VenueRoot
) -> Iterator[Fields]:
    """Yield the entries of a money log that the ledger's journal posts. `unposted` has id prefixes to leave out."""
    may_sell = genesis.lane is SALE.lane and bool(SALE.writers & genesis.certificate.roles)
    for fields in posted_entries(batches, genesis, unposted):
        kind = fields[KIND]
        is_known_valid = kind == _TAP or (kind == _SALE and may_sell and is_usual_valid_sale(fields[BODY]))
        if is_known_valid or (kind in POSTED_KINDS and _is_valid(fields, genesis, root)):
            yield fields


def _is_valid(fields: Fields, genesis: Genesis, root: VenueRoot) -> bool:
    try:
        DEFINITIONS[fields[KIND]].read_valid(fields[BODY], genesis, root)
    except InvalidEntry:
        return False
    return True
