"""Test vectors for tap bodies (tap.json): each operation, and invalid taps."""

from collections.abc import Iterator
from copy import replace

from mesh.core.codec import Value, encode
from mesh.core.kinds import Operation
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.entries.wristband_record import RECORD_BYTES
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband

Vector = dict[str, object]


def tap_vectors(venue: Venue, till: EnrolledDevice, bar: EnrolledDevice) -> Vector:
    logs = {till: LogWriter(till), bar: LogWriter(bar)}
    first, second = Wristband(venue, 1), Wristband(venue, 2)
    said = [(till, first.issue(logs[till], 2000)), (till, first.top_up(logs[till], 1000))]
    sale = first.sell(logs[bar], 650)
    said += [(bar, sale), (bar, first.void(logs[bar], sale)), (bar, first.sell(logs[bar], 400))]
    said.append((till, first.tap(logs[till], Operation.REFUND, 150)))
    said.append((till, first.reissue(logs[till], first, 50)))
    said.append((till, second.reissue(logs[till], first, 2750)))
    said.append((till, second.tap(logs[till], Operation.PAYOUT, 2750)))
    void, reissue = said[3][1], said[7][1]
    return {
        "root": venue.root.der.hex(),
        "valid": [_vector(device, tap) for device, tap in said],
        "counts_for_nothing": [
            {"name": name, "device": device.certificate.name, "body": body.hex()}
            for name, device, body in _odd(sale, void, reissue, till, bar)
        ],
        "logs": [[entry.hex() for entry in log.entries] for log in logs.values()],
        "balances_minor": {first.card.hex(): 0, second.card.hex(): 0},
    }


def _vector(device: EnrolledDevice, tap: TapBody) -> Vector:
    return {
        "device": device.certificate.name,
        "body": tap.encode().hex(),
        "tap_id": tap.tap_id.hex(),
        "operation": tap.operation.name.lower(),
        "amount_minor": tap.amount_minor,
        "about": tap.about.hex(),
    }


def _odd(
    sale: TapBody, void: TapBody, reissue: TapBody, till: EnrolledDevice, bar: EnrolledDevice
) -> Iterator[tuple[str, EnrolledDevice, bytes]]:
    fields: list[Value] = [sale.tap_id, 2, sale.amount_minor, sale.witness, sale.written, sale.document]
    yield "sale that is about something", bar, encode([*fields, sale.tap_id])
    yield "operation 7", bar, encode([fields[0], 7, *fields[2:]])
    yield "void that names no tap", bar, replace(void, about=b"").encode()
    yield "void that names 15 bytes", bar, replace(void, about=void.about[1:]).encode()
    yield "void that names two taps", bar, encode([*fields, sale.tap_id, sale.tap_id])
    yield "void by a till", till, void.encode()
    yield "reissue by a bar", bar, reissue.encode()
    yield "reissue of a sealed record", till, replace(reissue, about=reissue.about + bytes(64)).encode()
    other_event = reissue.about[:9] + b"2030" + reissue.about[13:]
    yield "reissue of a wristband of another event", till, replace(reissue, about=other_event).encode()
    own_past = reissue.written[:RECORD_BYTES]
    yield "correction of a record that was not shown", till, replace(reissue, about=own_past).encode()
