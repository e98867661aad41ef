"""What a run's preview says about claims that a thief may have made (spec/payout-runs.md, "Checks").

Whoever has a register can compute every access code, and claim every balance that its owner does not. Such claims
arrive after the theft, and tend to name few accounts. Neither proves anything: families share accounts, and most honest
claims arrive after the event. So these checks only name the claims that :mod:`.doubted_claims` does not hold back.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind
from mesh.core.revocation import parse_revocation
from mesh.errors import PeerError
from mesh.office.payouts.claim import Claim, without_corrected
from mesh.office.payouts.selection import Decision, StoredClaim, destination
from mesh.payments.views.membership.returns import may_have_mac_key
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.wristbands.replacements import current_replacements
from mesh.payments.views.wristbands.view import WristbandsView

MANY_CLAIMS: Final = 4
"""The number of wristbands from which an account is listed."""


class Transfer(NamedTuple):
    claim: Claim
    amount_minor: int


class SharedAccount(NamedTuple):
    claimed: int
    """The wristbands that are claimed for it, including those that are held back or were paid earlier."""
    transfers: Sequence[Transfer]
    """Those that it would get now. Never empty."""


class MissingDevice(NamedTuple):
    name: str
    since_ms: int | None
    """It was not stolen before this time, as far as the office was told. None if it may have been at any time."""


@dataclass(frozen=True, slots=True)
class ClaimChecks:
    shared_accounts: Sequence[SharedAccount] = ()
    """The largest sum comes first."""
    missing: Sequence[MissingDevice] = ()
    """The one that has been missing longest comes first."""
    after_loss: Sequence[Transfer] = ()
    """Those whose claim was made or imported since then. The largest comes first."""


def check_claims(holdings: Holdings, claims: Iterable[StoredClaim], payments: Iterable[Transfer]) -> ClaimChecks:
    """Check the payments of a plan against all stored claims. A donation gains a thief nothing, and is left out."""
    transfers = [payment for payment in payments if payment.claim.payee is not None]
    if not transfers:
        return ClaimChecks()
    missing = sorted(_missing_devices(holdings), key=lambda device: (device.since_ms or 0, device.name))
    after_loss = []
    if missing:
        since_ms = missing[0].since_ms or 0
        after_loss = [transfer for transfer in transfers if transfer.claim.time_ms >= since_ms]
        after_loss.sort(key=lambda transfer: -transfer.amount_minor)
    return ClaimChecks(_shared_accounts(holdings.views.cards, claims, transfers), missing, after_loss)


def sum_transfers(transfers: Iterable[Transfer]) -> int:
    return sum(transfer.amount_minor for transfer in transfers)


def _shared_accounts(
    cards: WristbandsView, claims: Iterable[StoredClaim], transfers: Iterable[Transfer]
) -> list[SharedAccount]:
    """Count all claims, not only this run's. Otherwise a thief could stay unnoticed by making a few before each run."""
    in_force = without_corrected(stored.claim for stored in claims if stored.decision is not Decision.REJECTED)
    wristbands = defaultdict[str | None, set[bytes]](set)
    for claim in in_force:
        wristbands[destination(claim)].add(claim.wristband)
    by_account = defaultdict[str | None, list[Transfer]](list)
    for transfer in transfers:
        by_account[destination(transfer.claim)].append(transfer)
    shared = []
    for account, due in by_account.items():
        claimed = wristbands[account]
        if len(claimed) < MANY_CLAIMS:
            continue
        # A wristband and its replacement are one guest's.
        count = sum(claimed.isdisjoint(current_replacements(cards, wristband)) for wristband in claimed)
        if count >= MANY_CLAIMS:
            shared.append(SharedAccount(count, due))
    return sorted(shared, key=lambda account: -sum_transfers(account.transfers))


def missing_since_ms(holdings: Holdings) -> int | None:
    """Return from when on a thief may have had every access code, or None if no register is missing."""
    return min((device.since_ms or 0 for device in _missing_devices(holdings)), default=None)


def _missing_devices(holdings: Holdings) -> Iterator[MissingDevice]:
    """Yield the revoked devices that can compute access codes, unless they were found."""
    views = holdings.views
    config = views.venue.document()
    devices = [device for device in views.devices.all() if views.returns.is_missing(device.serial)]
    revoked_ms = _revocation_times(holdings) if devices else {}
    for device in devices:
        if may_have_mac_key(device, config):
            since_ms = _last_trusted_ms(holdings, device.serial)
            if since_ms is not None:
                # A clock that ran ahead, or that the thief has set, must not hide the claims that follow.
                since_ms = min(since_ms, revoked_ms.get(device.serial, since_ms))
            yield MissingDevice(device.name, since_ms)


def _last_trusted_ms(holdings: Holdings, serial: int) -> int | None:
    """No entry has the time of a theft. But the organiser has set the cutoff by it, so it came after the cutoff."""
    views = holdings.views
    for log_id in reversed(views.closes.money_logs(serial)):
        cuts = views.trust.revocations.cuts(serial, log_id)
        last_seq = min(0 if cut is None else cut.seq for cut in cuts)
        if last_seq and (entries := entry_reader(holdings)(log_id, last_seq)):
            return min(decode_entry(entry).time_ms for entry in entries)
    return None


def _revocation_times(holdings: Holdings) -> dict[int, int]:
    """Return when each device was first revoked, by its serial."""
    times: dict[int, int] = {}
    views, read_entry = holdings.views, entry_reader(holdings)
    for log_id in filter(views.closes.has_postings, holdings.geneses):
        seqs = {indexed.seq for indexed in views.priority_entries.of(log_id) if indexed.kind == Kind.REVOCATION}
        for seq in seqs:
            for entry in map(decode_entry, read_entry(log_id, seq)):
                if entry.kind == Kind.REVOCATION:
                    with suppress(PeerError):
                        serial = parse_revocation(entry.body, views.root).serial
                        times[serial] = min(entry.time_ms, times.get(serial, entry.time_ms))
    return times
