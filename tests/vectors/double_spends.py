"""Test vectors for the rules about taps in a double-spend proof (case.json): operations and record versions."""

from copy import replace

from mesh.core.codec import encode
from mesh.core.entry import entry_id
from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.tap_validation import REQUIRED_ROLE
from mesh.payments.entries.wristband_record import RECORD_BYTES
from tests.support.factory import LogWriter, Wristband

MAC_KEY = bytes(range(16))


def valid_proofs(venue, till, bar):
    def vector(name, *taps):
        return {
            "name": name,
            "case": _proof(venue, taps),
            "devices": sorted(device.certificate.name for device, _ in taps),
            "amounts_minor": [tap.amount_minor for _, tap in taps],
        }

    full, small, blank = _wristbands(venue, till)
    yield vector("NTAG21x records", _tap(small, bar), _tap(small, till, Operation.PAYOUT))
    yield vector("blank wristband", _tap(blank, till, Operation.ISSUE), _tap(blank, till, Operation.ISSUE, 500))
    about = {Operation.VOID: bytes(16), Operation.REISSUE: full.sealed[:RECORD_BYTES]}
    devices = {Role.TILL: till, Role.READER: bar}
    taps = [_tap(full, devices[REQUIRED_ROLE[one]], one, 100 + one, about=about.get(one, b"")) for one in Operation]
    yield vector("every operation", *taps)


def invalid_proofs(venue, till, bar):
    """Yield correctly signed proofs that each break one rule."""
    full, small, blank = _wristbands(venue, till)
    mixed = full.clone()
    mixed.mac_key = MAC_KEY
    sale = _tap(full, bar, amount_minor=400)
    proofs = {
        "mixed record versions": [sale, _tap(mixed, bar)],
        "deposit return by a till": [sale, _tap(full, till, Operation.DEPOSIT_RETURN)],
        "same device and tap id": [sale, _tap(full, bar, tap_id=sale[1].tap_id)],
        "same written record": [sale, _tap(full, bar, amount_minor=400, tap_id=bytes(16))],
        "wrong balance": [sale, _patched(_tap(full, bar), 17, bytes(4))],
        "offline spent out of range": [sale, _patched(_tap(full, bar), 21, b"\x80")],
        "wrong writer": [sale, _patched(_tap(full, bar), 30, bytes(4))],
        "wrong parent": [sale, _patched(_tap(full, bar), 34, bytes(8))],
        "NTAG21x record of period 64": [_tap(small, till, Operation.PAYOUT), _patched(_tap(small, bar), 29, b"\x40")],
        "first record with seq 2": [
            _tap(blank, till, Operation.ISSUE),
            _patched(_tap(blank, till, Operation.ISSUE, 500), 16, b"\x02"),
        ],
        "seventeen different taps": [_tap(small, bar, amount_minor=amount) for amount in range(1, 18)],
    }
    for name, taps in proofs.items():
        yield {"name": name, "case": _proof(venue, taps), "error": "NoCase"}


def _wristbands(venue, till):
    """Return one wristband id with a version 1 record, a version 2 record and none."""
    full, small = Wristband(venue, 1), Wristband(venue, 1, MAC_KEY)
    for wristband in (full, small):
        wristband.issue(LogWriter(till), 2000)
    return full, small, Wristband(venue, 1)


def _tap(wristband, device, operation=Operation.SALE, amount_minor=650, **fields):
    return device, wristband.propose(device, operation, amount_minor, **fields)


def _patched(tap, offset, data):
    """Overwrite part of the written record. docs/spec/card.md lists the offsets."""
    device, body = tap
    return device, replace(body, written=body.written[:offset] + data + body.written[offset + len(data) :])


def _proof(venue, taps):
    pairs = []
    for number, (device, body) in enumerate(taps):
        log = LogWriter(device, number=number)
        log.append(Kind.TAP, body.encode())
        pairs.append(log.entries)
    return encode([1, venue.root.der, sorted(pairs, key=lambda pair: entry_id(pair[1]))]).hex()
