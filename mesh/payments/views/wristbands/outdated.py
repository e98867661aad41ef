"""Summarise a wristband's history in a few bytes, and recognise an outdated record by them (docs/spec/standings.md).

The summary must never make a bar decline a record that `WristbandsView.standing` accepts with all the logs. It
therefore trusts no seq that a tap merely claims. It counts the writes of the unbroken chain from the blank chip, and
lists the spent records beyond that chain by their hashes.

Suppose that the ledger has the taps that wrote records 1, 2 and 6 of a wristband, and lacks the others. Its current
record is then number 2, and records 2 and 5 are listed as spent. Record 4 is not outdated: a stolen reader may have
invented the last tap, and the guest may really have record 4.
"""

from collections import Counter
from collections.abc import Sequence

from mesh.limits import STANDING_SPENT_MAX
from mesh.payments.entries.standings import RECORD_PREFIX_BYTES, SEQ_MAX, SPENT_PREFIX_BYTES, Standing, StandingState
from mesh.payments.entries.transaction import BLANK, MOVED_AWAY, Transaction
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.wristbands.account import ConflictBranches, WristbandAccount, index_by_record_read
from mesh.payments.views.wristbands.decisions import rejected_records
from mesh.payments.views.wristbands.history import ReadRecords


def derive_standing(
    account: WristbandAccount, blocking: Sequence[ConflictBranches], taps: Sequence[Transaction], read: ReadRecords
) -> Standing:
    """Return the standing that the ledger publishes.

    Args:
        account: The wristband's account.
        blocking: The double spends that block the wristband.
        taps: The part of its history that counts against a record (:func:`.uncorroborated.corroborated_history`).
        read: Called only if the history has a gap or a fork.
    """
    if blocking or any(tap.operation == MOVED_AWAY for tap in taps):
        return derive_blocked_standing(blocking)
    rejected = rejected_records(account)
    chain = _follow_chain([tap for tap in taps if tap.written not in rejected], read)
    passed = {tap.consumed for tap in chain}
    strays = (tap for tap in (*account.history, *account.uncounted) if tap.consumed not in passed)
    if any(tap.written not in rejected and read(tap).seq < len(chain) for tap in strays):
        # Another branch runs beside the chain without a provable fork, so either may be the guest's.
        chain, passed = [], set()
    spent: dict[bytes, None] = {}
    for tap in sorted(set(taps) - set(chain), key=lambda tap: (read(tap).seq, tap.written)):
        if tap.consumed not in passed:
            spent[tap.consumed[:SPENT_PREFIX_BYTES]] = None
        if tap.written in rejected:
            spent[tap.written[:SPENT_PREFIX_BYTES]] = None
    current = chain[-1].written if chain else BLANK
    newest_spent = tuple(spent)[-STANDING_SPENT_MAX:]
    return Standing(StandingState.CURRENT, len(chain), current[:RECORD_PREFIX_BYTES], newest_spent)


def derive_blocked_standing(blocking: Sequence[ConflictBranches]) -> Standing:
    """Return the standing of a wristband that these double spends block, or else that was replaced."""
    if not blocking:
        return Standing(StandingState.REPLACED)
    forked = blocking[0].consumed or BLANK  # Two reissues of one account need not have consumed the same record.
    return Standing(StandingState.HELD, record=forked[:RECORD_PREFIX_BYTES])


def _follow_chain(taps: Sequence[Transaction], read: ReadRecords) -> list[Transaction]:
    """Return the writes from the blank chip up to the first fork, or the first gap of more than one write."""
    children = index_by_record_read(taps)
    chain: list[Transaction] = []
    record = BLANK
    while len(chain) < SEQ_MAX and len(children.get(record, ())) == 1:
        (tap,) = children[record]
        if tap.is_stand_in and read(tap).seq != len(chain) + 1:
            break
        chain.append(tap)
        record = tap.written
    return chain


def presumed_verdict(standing: Standing, seq: int, digest: bytes, known: WristbandAccount) -> CheckVerdict | None:
    """Return the verdict that an online check of a record is expected to have, or None unless it is outdated.

    `seq` and `digest` are the record's, or 0 and zeros for a blank chip. `known` is the account at this device. If that
    has the taps in question, valid or not, the device's own rules decide. It may know of a revocation or a manager's
    decision before the ledger does, and it can tell its own torn tap from a copy's.
    """
    taps = (*known.counted, *known.uncounted)
    match standing.state:
        case StandingState.HELD:
            uses = Counter(tap.consumed for tap in taps)
            forks = {record for record, count in uses.items() if count > 1} | {one.consumed for one in known.conflicts}
            is_known = any(record.startswith(standing.record) for record in forks)
            return None if is_known else CheckVerdict.HELD
        case StandingState.REPLACED:
            is_known = any(tap.operation == MOVED_AWAY for tap in taps)
            return None if is_known else CheckVerdict.SPENT
        case StandingState.CURRENT:
            return CheckVerdict.SPENT if _is_superseded(standing, seq, digest, taps) else None


def _is_superseded(standing: Standing, seq: int, digest: bytes, known: Sequence[Transaction]) -> bool:
    if seq < standing.seq or digest[:SPENT_PREFIX_BYTES] in standing.spent:
        return not any(digest.startswith(tap.consumed) for tap in known)
    if seq == standing.seq and not digest.startswith(standing.record):  # Another copy has taken the same step.
        return not any(tap.written.startswith(standing.record) for tap in known)
    return False
