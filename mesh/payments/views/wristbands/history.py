"""Connect a wristband's valid taps across writes that post nothing (accounting rules version 4).

A record that a valid tap read was on a wristband, even if the tap that wrote it is aborted, untrusted or missing. Such
a write joins the history as a *link*: a transaction that moves no money, but can start a branch of a double spend.

* If its entry is stored, the link is that tap.
* Otherwise the record's `parent` field names its predecessor.
* If that is unknown too, the link starts at the latest earlier record, unless the history has forked by then. Counters
  rise by one with each write, so a double spend that results from this is real.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from mesh.payments.entries.transaction import BLANK, MOVED_AWAY, Transaction
from mesh.payments.entries.wristband_record import is_parent
from mesh.payments.views.wristbands.account import WristbandAccount, find_conflicts
from mesh.values import replace


class TapRecords(NamedTuple):
    """The counter and the `parent` field of the record that a tap read, and a field of the one that it wrote."""

    seq: int
    parent: bytes
    allowance_seq: int


type ReadRecords = Callable[[Transaction], TapRecords]


def link_history(account: WristbandAccount, read: ReadRecords) -> WristbandAccount:
    """Return the account with its links and the double spends that they reveal. `read` is called only at a gap."""
    taps = _writes(account.counted)
    written = {BLANK, *(tap.written for tap in taps)}
    pending = sorted({tap.consumed for tap in taps} - written)
    if not pending:
        return account
    logged = {tap.written: tap for tap in reversed(_writes(account.uncounted))}
    readers = {tap.consumed: tap for tap in reversed([*taps, *_writes(account.uncounted)])}
    known = sorted({*written, *logged, *readers, *(tap.consumed for tap in account.counted)})
    links, after_gaps = list[Transaction](), dict[bytes, Transaction]()
    while pending:
        if (record := pending.pop()) in written:
            continue
        written.add(record)
        if record in logged:
            links.append(logged[record].as_unposted())
        elif record not in readers:
            continue  # Only a reissue names it.
        elif parent := _find_parent(read(readers[record]).parent, known):
            links.append(readers[record].as_stand_in(parent, record))
        else:
            after_gaps[record] = readers[record]
            continue
        pending.append(links[-1].consumed)
    if after_gaps:
        links += _bridge_gaps(after_gaps, [*taps, *links], read)
    links.sort(key=lambda link: link.written)
    return replace(account, links=tuple(links), conflicts=find_conflicts([*account.counted, *links]))


def _writes(transactions: Iterable[Transaction]) -> list[Transaction]:
    return [txn for txn in transactions if txn.operation != MOVED_AWAY]


def _find_parent(parent_field: bytes, known: Iterable[bytes]) -> bytes | None:
    return next((record for record in known if is_parent(parent_field, record)), None)


def _bridge_gaps(
    readers: Mapping[bytes, Transaction], history: Iterable[Transaction], read: ReadRecords
) -> Iterable[Transaction]:
    """Link each record whose parent is unknown. `readers` has a tap that read it."""
    seqs = {BLANK: 0, **{record: read(reader).seq for record, reader in readers.items()}}
    # A stand-in has the position of the tap that read its record.
    seqs |= {txn.written: read(txn).seq + (not txn.is_stand_in) for txn in history}
    for record, reader in readers.items():
        earlier = {other: seq for other, seq in seqs.items() if seq < seqs[record] - 1}
        if earlier and max(Counter(earlier.values()).values()) == 1:
            yield reader.as_stand_in(max(earlier, key=earlier.__getitem__), record)
