"""Whether a balance may have been forged with the key of a revoked device that is still missing.

A signed record names its writer, so one that shows more than its account is declined. Any holder of the shared key may
have written a MAC record, and an honest guest's shows more while a top-up is in transit. It therefore pays up to its
account. Later records inherit that limit, because an honest bar copies a forged balance into the record that it writes.
"""

from mesh.payments.entries.transaction import BLANK, HASH_PREFIX_BYTES, MOVED_AWAY
from mesh.payments.entries.wristband_record import PACKED_VERSION, WristbandRecord, decode_record, record_hash
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.membership.returns import may_have_mac_key


def missing_signer(views: DeviceViews, card: bytes, digest: bytes, writer: bytes) -> str | None:
    """Name the missing device with the key id `writer`, unless a trusted entry confirms the record with this hash."""
    missing = (device.name for device in views.devices.sealing(writer) if views.returns.is_missing(device.serial))
    name = next(missing, None)
    if name is None:
        return None
    if views.cards.writes(card, digest) or views.cards.given_up_by(digest[:HASH_PREFIX_BYTES]):
        return None
    return name


def may_be_forged(views: DeviceViews, record: WristbandRecord) -> bool:
    """Return True for a MAC record whose balance nothing confirms, while a device with that key is missing."""
    if record.version != PACKED_VERSION:
        return False
    missing = filter(views.returns.is_missing, views.trust.revocations.serials())
    is_exposed = any(may_have_mac_key(views.devices.by_serial(serial), views.venue.document()) for serial in missing)
    return is_exposed and not _is_confirmed(views, record)


def _is_confirmed(views: DeviceViews, record: WristbandRecord) -> bool:
    """Return True if valid taps lead to the record from a blank chip, or from a balance that the ledger approved.

    The approval must cover that whole balance, or the rest may be forged (spec/revocation.md, "Wristband records").
    """
    card = record.card
    valid = {txn for txn in views.cards.account(card).counted if txn.operation != MOVED_AWAY}
    writers = {txn.written: (txn, written) for txn, written in views.cards.taps(card) if txn in valid}
    allowed_minor = _allowed_amounts(views, card)
    ancestor = record_hash(record.encode())[:HASH_PREFIX_BYTES]
    while ancestor in writers:
        txn, written = writers.pop(ancestor)
        ancestor = txn.consumed
        if ancestor in allowed_minor:
            balance_before_minor = decode_record(written).balance - txn.delta_minor
            if allowed_minor[ancestor] >= balance_before_minor:
                return True
    return ancestor == BLANK


def _allowed_amounts(views: DeviceViews, card: bytes) -> dict[bytes, int]:
    """Return what the responses to online checks have allowed, by the hash prefix of the checked record."""
    allowed_minor = {}
    for approval in views.approvals.known(card):
        response = views.checks.answer(card, approval.subject)
        if response is not None:
            allowed_minor[approval.record] = response.allowed_minor
    return allowed_minor
