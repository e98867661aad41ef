"""The tap journal restores unfinished taps, the last sale and receipt numbers after a restart."""

from copy import replace

import pytest

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import SaleBody, decode_sale
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.running.device import open_device
from reader.orders.intent import Intent, OpenIntent, decode_intent, next_basket
from reader.orders.order import CheckoutOrder, OrderPayment, order_for_amount
from reader.payments.refunds import plan_refund
from reader.program.journal import open_journal
from reader.tap import checkout
from reader.tap.commands import NewOrder
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband

VENUE = Venue()
BAR = VENUE.device("bar", Role.READER, Role.TILL)


@pytest.fixture
def directory(tmp_path):
    return BAR.write_directory(tmp_path / "bar")


def _intent(device: EnrolledDevice, band: Wristband) -> Intent:
    body = band.propose(device, Operation.TOP_UP, 500)
    assert decode_record(body.written[:RECORD_BYTES]).card == band.card
    return Intent(
        body.tap_id, band.card, body.operation, body.amount_minor, body.witness, body.written, 0, body.document
    )


async def test_taps_that_were_under_way_are_there_after_a_restart(directory):
    torn, paid, aborted, seen = (_intent(BAR, Wristband(VENUE, number)) for number in range(4))
    async with open_device(directory) as device:
        journal = await open_journal(device)
        for order, intent in enumerate((torn, paid, aborted, seen)):
            journal.commit(checkout.intent_transaction(OpenIntent(intent, False, order)))
        journal.commit(checkout.commit_transaction(OpenIntent(paid, False, 1), 1, device.certificate.roles))
        journal.commit(checkout.commit_transaction(OpenIntent(seen, False, 3), 1, device.certificate.roles))
        journal.commit(checkout.abort_transaction(aborted))
        journal.commit(checkout.drop_intent_transaction(seen.tap_id))
    async with open_device(directory) as device:
        after = (await open_journal(device)).open_intents
    assert after == [OpenIntent(torn, False, 0), OpenIntent(paid, True, 1)]


async def test_last_sale_is_restored_until_it_is_voided(directory):
    band = Wristband(VENUE, 1)

    async def run_reader(*bodies: TapBody) -> CheckoutOrder | None:
        async with open_device(directory) as device:
            await device.open_lane(Lane.MONEY)
            for body in bodies:
                await device.append(Lane.MONEY, Kind.TAP, body.encode())
            return (await open_journal(device)).sales_state.last_sale

    writer = LogWriter(BAR)
    top_up, sale, more = band.top_up(writer, 2000), band.sell(writer, 650), band.top_up(writer, 100)
    assert await run_reader() is None
    await run_reader(top_up, sale, more)
    last = await run_reader()
    assert last is not None and last.total_minor == 650
    assert [(part.reference, part.card, part.amount_minor) for part in last.payments] == [(sale.tap_id, band.card, 650)]
    await run_reader(band.void(writer, sale))
    assert await run_reader() is None


async def test_receipt_numbers_and_lines_continue_across_restarts_and_voids(directory):
    band = Wristband(VENUE, 1)
    band.issue(LogWriter(BAR), 2000)
    sales: list[SaleBody] = []

    async def run_reader(*operations: Operation) -> None:
        async with open_device(directory) as device:
            journal = await open_journal(device)
            last = journal.sales_state.last_sale
            for receipt, operation in enumerate(operations, journal.sales_state.receipt + 1):
                order = NewOrder(operation, 650).to_basket(bytes([len(sales)]) * 16, 1_780_000_000_000)
                if operation is Operation.VOID:
                    assert last is not None
                    order = next_basket(plan_refund(last, order.tap_id))
                tap = band.propose(BAR, operation, 650)
                band.sealed = tap.written
                intent = Intent(
                    order.tap_id,
                    band.card,
                    operation,
                    650,
                    tap.witness,
                    tap.written,
                    0,
                    tap.document,
                    order.about,
                    order.order,
                )
                assert decode_intent(intent.encode()) == intent
                last = intent.order_after
                work = checkout.commit_transaction(OpenIntent(intent, False), receipt, device.certificate.roles)
                journal.commit(work)
                sales.append(decode_sale(work.entries[-1].body))
            journal.publish()

    await run_reader(Operation.SALE, Operation.SALE)
    await run_reader()
    await run_reader(Operation.VOID)
    await run_reader(Operation.SALE)
    assert [sale.number for sale in sales] == [1, 2, 3, 4]
    assert [sale.order.lines[0].gross_minor for sale in sales] == [650, 650, -650, 650]
    assert (sales[2].about, sales[2].tenders[0].amount_minor) == (sales[1].nonce, -650)


async def test_every_part_of_the_last_sale_is_known_after_a_restart(directory):
    parts = (
        OrderPayment(PaymentMethod.CASH, 300),
        OrderPayment(PaymentMethod.CARD, 500),
        OrderPayment(PaymentMethod.CASH, 200),
    )
    async with open_device(directory) as device:
        journal = await open_journal(device)
        journal.commit(checkout.sale_transaction(replace(order_for_amount(1000, bytes(16), 0), payments=parts), 1))
    async with open_device(directory) as device:
        last = (await open_journal(device)).sales_state.last_sale
    assert last is not None and last.payments == parts, "a refund needs each payment method"
