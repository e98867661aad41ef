"""The views of an imaginary bar that receives every entry as soon as any device has stored it."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress

from gateway.settlement.accounting.venue_ledger import VenueLedger
from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis, parse_genesis, validate_batch
from mesh.core.entry import find_bad_signatures
from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import is_acknowledgement_log, is_standings_log
from mesh.core.revocation import parse_revocation
from mesh.errors import PeerError
from mesh.payments.entries.fields import BODY, KIND
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.view import WristbandsView


class MergedLogs:
    """The money and control logs of all devices. It has no standing updates, so it decides by the taps alone."""

    def __init__(self, root: VenueRoot) -> None:
        self._root = root
        self._views = DeviceViews(root)
        self._geneses: dict[bytes, Genesis] = {}
        self._ids: set[bytes] = set()
        self._seqs: dict[bytes, set[int]] = {}
        """The stored seqs of each log that can affect a wristband."""
        self._money: list[tuple[bytes, tuple[bytes, ...]]] = []
        """The log id and the entries of each batch of a money log."""

    @property
    def cards(self) -> WristbandsView:
        return self._views.cards

    def add(self, batch: EntryBatch, *, is_signed: bool) -> None:
        """Add a batch, which may be known. Pass `is_signed` if its signatures need no verification."""
        if batch.log_id not in self._geneses:
            genesis = self._geneses[batch.log_id] = parse_genesis(batch.entries[0], self._root)
            if _can_affect_wristbands(genesis):
                self._seqs[batch.log_id] = set()
        if batch.log_id not in self._seqs or self._ids.issuperset(batch.ids):
            return
        genesis = self._geneses[batch.log_id]
        _fold(self._views, batch, genesis)
        untrusted = list(self._note_forks(batch))
        if not is_signed:
            untrusted += find_bad_signatures(batch.first_seq, batch.entries, genesis.certificate.log_key)
        if untrusted:
            self._views.contest(batch.log_id, genesis, min(untrusted))
        if genesis.lane is Lane.MONEY:
            self._money.append((batch.log_id, tuple(batch.entries)))

    def _note_forks(self, batch: EntryBatch) -> Iterator[int]:
        """Record a batch's entries, and yield each seq at which another entry is known."""
        seqs = self._seqs[batch.log_id]
        for seq, identifier in enumerate(batch.ids, batch.first_seq):
            if identifier not in self._ids and seq in seqs:
                yield seq
            self._ids.add(identifier)
            seqs.add(seq)

    def with_trust_of(self, ledger: VenueLedger) -> WristbandsView:
        """Return a view of all money logs, with only those control entries and forks that the ledger knows."""
        views = DeviceViews(self._root)
        at_ledger = defaultdict[tuple[bytes, int], set[bytes]](set)
        for chain in ledger.chains():
            for seq, entry in enumerate(chain.entries):
                at_ledger[chain.log_id, seq].add(entry)
            genesis = parse_genesis(chain.entries[0], self._root)
            if genesis.lane is Lane.CONTROL and _can_affect_wristbands(genesis):
                for batch in split_chain(chain.log_id, chain.entries):
                    _fold(views, batch, genesis)
        for log_id, entries in self._money:
            batch = validate_batch(log_id, entries)
            positions = enumerate(entries, batch.first_seq)
            # An entry that competes with the ledger's would show a fork, of which the ledger knows nothing.
            if all(entry in at_ledger.get((log_id, seq), {entry}) for seq, entry in positions):
                _fold(views, batch, self._geneses[log_id])
        _contest_as(ledger, views.cards)
        return views.cards


def view_of_stored_entries(ledger: VenueLedger, root: VenueRoot) -> WristbandsView:
    """Return the view of a bar that has exactly the ledger's entries."""
    views = DeviceViews(root)
    for chain in ledger.chains():
        if _can_affect_wristbands(genesis := parse_genesis(chain.entries[0], root)):
            for batch in split_chain(chain.log_id, chain.entries):
                _fold(views, batch, genesis)
    _contest_as(ledger, views.cards)
    return views.cards


def _contest_as(ledger: VenueLedger, view: WristbandsView) -> None:
    trust = ledger.standings.trust
    for log_id in view.log_ids().values():
        if trust.author(log_id) is not None and (from_seq := trust.contested_from(log_id)) is not None:
            view.contest(log_id, from_seq)


def split_chain(log_id: bytes, entries: Iterable[bytes]) -> Iterator[EntryBatch]:
    """Yield a batch for each entry, since a whole log may exceed the limits of one."""
    return (validate_batch(log_id, [entry]) for entry in entries)


def _can_affect_wristbands(genesis: Genesis) -> bool:
    is_derived = is_acknowledgement_log(genesis) or is_standings_log(genesis)
    return genesis.lane in {Lane.MONEY, Lane.CONTROL} and not is_derived


def _fold(views: DeviceViews, batch: EntryBatch, genesis: Genesis) -> None:
    views.fold(batch, genesis, None)
    for fields in batch.fields if genesis.lane is Lane.CONTROL else ():
        if fields[KIND] == Kind.REVOCATION:
            with suppress(PeerError):  # An adversary may have signed it.
                views.revoke(parse_revocation(fields[BODY], views.root))
