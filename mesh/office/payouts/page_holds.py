"""What the office tells the guest page about the claims that it holds back, enters or decides (docs/spec/claims.md).

The page can open no claim and knows no imported one, so only the office can tell whether a claim will be paid.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from mesh.core.codec import Value, decode_array, encode
from mesh.errors import PeerError
from mesh.limits import GUEST_REQUEST_BYTES_MAX
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.payee import account_ending
from mesh.office.payouts.planning import Plan
from mesh.office.payouts.selection import Decision, StoredClaim, by_wristband, destination

_ABOUT_CLAIMS: Final = frozenset(
    {
        ClaimHold.COMPETING,
        ClaimHold.LOST_WRISTBAND,
        ClaimHold.MISSING_REGISTER,
        ClaimHold.NAME_NOT_LATIN,
        ClaimHold.INVALID_ACCOUNT,
    }
)


class PageHold(NamedTuple):
    reason: str
    amount_minor: int
    claimed_ms: int
    """The time of the wristband's newest claim from the page, among those that the office had."""


class OfficeClaim(NamedTuple):
    """A claim that the office has entered or decided, or has compared with its wristband's other claims."""

    id: bytes
    original: bytes
    time_ms: int
    account_ending: str | None
    """Empty for a donation. None if the claim was only compared: the page has it, or has dropped it."""
    decision: Decision | None
    account_id: bytes
    """The id of one of the wristband's claims, which all those for the same account share."""


def encode_holds(plan: Plan, claims: Sequence[StoredClaim]) -> dict[bytes, bytes]:
    """Return the holds by wristband id, and each `OfficeClaim` by the ids of its wristband and itself.

    Until a run can be signed, the holds about balances are likely to pass, and are left out.
    """
    claimed_ms, holds = defaultdict[bytes, int](int), defaultdict[bytes, list[Value]](list)
    for claim in (stored.claim for stored in claims if stored.from_page):
        claimed_ms[claim.wristband] = max(claimed_ms[claim.wristband], claim.time_ms)
    for one in plan.held:
        for reason in (reason for reason in one.reasons if reason in _ABOUT_CLAIMS or not plan.obstacles):
            if reason is not ClaimHold.RETURNED:  # The page finds this in the ledger, and asks for a new claim.
                holds[one.wristband].append([reason.value, one.amount_minor, claimed_ms[one.wristband]])
    listed = {wristband: encode(rows) for wristband, rows in holds.items()}
    for group in by_wristband(claims).values():
        listed.update(_encode_office_claims(group))
    return listed


def _encode_office_claims(group: Sequence[StoredClaim]) -> Iterator[tuple[bytes, bytes]]:
    account_ids: dict[str | None, bytes] = {}
    for stored in group:
        claim, decision = stored.claim, stored.decision and stored.decision.value
        ending = account_ending(claim.payee) if decision or not stored.from_page else None
        if ending is not None or len(group) > 1:
            account_id = account_ids.setdefault(destination(claim), claim.id)
            yield claim.wristband + claim.id, encode([claim.original, claim.time_ms, ending, decision, account_id])


def decode_office_claim(claim_id: bytes, data: bytes) -> OfficeClaim:
    """Raises `PeerError`."""
    match decode_array(data, bytes_max=GUEST_REQUEST_BYTES_MAX):
        case [bytes(original), int(ms), str() | None as ending, "chosen" | "rejected" | None as word, bytes(same), *_]:
            return OfficeClaim(claim_id, original, ms, ending, None if word is None else Decision(word), same)
        case _:
            raise PeerError("the office has sent a malformed claim")


def decode_holds(data: bytes) -> list[PageHold]:
    """Return one wristband's holds. Raises `PeerError`."""
    holds = []
    for row in decode_array(data, bytes_max=GUEST_REQUEST_BYTES_MAX):
        match row:
            case [str(reason), int(amount_minor), int(claimed_ms), *_]:
                holds.append(PageHold(reason, amount_minor, claimed_ms))
            case _:
                pass
    return holds
