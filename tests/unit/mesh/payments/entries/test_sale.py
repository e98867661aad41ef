"""SALE entries: validation, and their commitment to the tap that paid them."""

import hashlib
from contextlib import closing
from copy import replace
from pathlib import Path

import cbor2
import pytest

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.chain import encode_batch, parse_genesis
from mesh.core.codec import decode, encode
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.device.own_logs import EntryDraft
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import BadSale, Order, SaleBody, Tender, decode_sale, derive_tap_id, open_amount_line
from mesh.payments.entries.table import body_fields, validation_error
from mesh.payments.running.device import open_device
from mesh.payments.views.device_views import DeviceViews
from tests.support.factory import LogWriter, Venue, Wristband

NONCE = bytes(range(16))
ORDER = Order(b"", 0, 0, 1_780_000_000_000, (open_amount_line(650),))
SALE = SaleBody(1, NONCE, ORDER, (Tender(PaymentMethod.WRISTBAND, 650, derive_tap_id(NONCE, ORDER, 0)),))


async def test_sale_is_committed_with_its_tap_and_does_not_affect_postings(tmp_path: Path) -> None:
    venue = Venue()
    till, bar = LogWriter(venue.device("till", Role.TILL)), venue.device("bar", Role.READER)
    band = Wristband(venue, 1)
    band.issue(till, 2000)
    tap = replace(band.propose(bar, Operation.SALE, 650), tap_id=SALE.tenders[0].reference)
    async with open_device(bar.write_directory(tmp_path / "bar")) as device:
        with device.pen() as pen:
            drafts = [EntryDraft(Lane.MONEY, Kind.TAP, tap.encode()), EntryDraft(Lane.MONEY, Kind.SALE, SALE.encode())]
            (appended,) = pen.append_all(drafts)
    batch, genesis = appended.run, parse_genesis(appended.run.entries[0], venue.root)
    sale = decode_entry(batch.entries[-1])
    assert validation_error(sale, genesis, venue.root) is None
    lines = body_fields(sale, venue.root)["lines"]
    assert isinstance(lines, list) and [line["gross_minor"] for line in lines] == [650]
    (issue,) = till.runs()
    with closing(SqliteLedger(tmp_path / "books.db", venue.root)) as ledger:
        sold = OfferedBatch(batch.log_id, len(batch.entries), encode_batch(batch.entries))
        outcomes = ledger.accept([OfferedBatch(*issue), sold])
        assert [(o.code, o.set_aside) for o in outcomes] == [(BatchStatus.ACCEPTED, 0)] * 2
        assert ledger.totals().taps == 2
    views = DeviceViews(venue.root)
    views.fold(batch, genesis, None)
    assert [tx.delta_minor for tx in views.cards.counted()] == [-650]


def test_lines_cannot_be_changed_without_changing_the_tap() -> None:
    other = replace(ORDER, lines=(open_amount_line(649),))
    orders = ((NONCE, ORDER, 0), (NONCE, ORDER, 1), (NONCE, other, 0), (bytes(16), ORDER, 0))
    assert len({derive_tap_id(*order) for order in orders}) == 4
    line = [0, 0, 1, 650, 0, 0, None, 650, None]
    written = cbor2.dumps([NONCE, [b"", 0, 0, 1_780_000_000_000, [line]], 0])
    assert derive_tap_id(NONCE, ORDER, 0) == hashlib.sha256(b"tapmesh/order/1" + written).digest()[:16]


def test_sale_whose_tenders_do_not_pay_its_lines_is_invalid() -> None:
    venue = Venue()
    log = LogWriter(venue.device("bar", Role.READER))
    short = replace(SALE, tenders=(Tender(PaymentMethod.CASH, 600, b""),))
    entry = decode_entry(log.append(Kind.SALE, short.encode()))
    error = validation_error(entry, parse_genesis(log.entries[0], venue.root), venue.root)
    assert error == "the items total 650 but the payments 600, in minor units"


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ((0,), 2),
        ((1,), 0),
        ((1,), True),
        ((2,), bytes(15)),
        ((3, 0), bytes(31)),
        ((3, 4), []),
        ((3, 4, 0, 0), 4),
        ((3, 4, 0, 6), 10_001),
        ((3, 4, 0, 4), -1),
        ((4, 0, 0), 5),
        ((4, 0, 1), 2**31),
        ((5,), bytes(32)),
    ],
)
def test_malformed_body_is_rejected(path: tuple[int, ...], value: object) -> None:
    fields = decode(SALE.encode(), bytes_max=1024)
    assert decode_sale(encode(fields)) == SALE
    inner = fields
    for step in path[:-1]:
        inner = inner[step]
    inner[path[-1]] = value
    with pytest.raises(BadSale):
        decode_sale(encode(fields))
