"""What a reader keeps of taps that are under way, in its own store: across a restart nothing of it is lost."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.entries.sale import SaleBody, TenderKind, decode_sale
from mesh.entries.tap_body import TapBody
from mesh.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.shell.devices.device import open_device
from reader.orders.intent import Intent, OpenIntent, decode_intent, next_part, ring
from reader.orders.order import Part, Rung, rung_up
from reader.program.journal import open_journal
from reader.tap.checkout import aborting, committing, forgetting, opening, selling
from tests.factory import LogWriter, Venue, VenueDevice, Wristband


def _intent(device: VenueDevice, band: Wristband) -> Intent:
    body = band.propose(device, Operation.TOP_UP, 500)
    assert decode_record(body.written[:RECORD_BYTES]).card == band.card
    return Intent(
        body.tap_id, band.card, body.operation, body.amount_minor, body.witness, body.written, 0, body.document
    )


async def test_taps_that_were_under_way_are_there_after_a_restart(tmp_path: Path) -> None:
    venue = Venue()
    bar = venue.device("bar", Role.READER, Role.TILL)
    directory = bar.write_directory(tmp_path / "bar")
    torn, paid, given_up, seen = (_intent(bar, Wristband(venue, number)) for number in range(4))
    async with open_device(directory) as device:
        journal = await open_journal(device)
        for order, intent in enumerate((torn, paid, given_up, seen)):
            journal.keep(opening(OpenIntent(intent, False, order)))
        journal.keep(committing(OpenIntent(paid, False, 1), 1))
        journal.keep(committing(OpenIntent(seen, False, 3), 1))
        journal.keep(aborting(given_up))
        journal.keep(forgetting(seen.tap_id))
    async with open_device(directory) as device:
        after = (await open_journal(device)).open_intents
    assert after == [OpenIntent(torn, False, 0), OpenIntent(paid, True, 1)]


async def test_the_last_sale_of_earlier_runs_is_known_until_it_is_taken_back(tmp_path: Path) -> None:
    venue = Venue()
    bar = venue.device("bar", Role.READER, Role.TILL)
    directory = bar.write_directory(tmp_path / "bar")
    band = Wristband(venue, 1)

    async def live(*bodies: TapBody) -> Rung | None:
        async with open_device(directory) as device:
            await device.open_lane(Lane.MONEY)
            for body in bodies:
                await device.append(Lane.MONEY, Kind.TAP, body.encode())
            return (await open_journal(device)).sold.last

    writer = LogWriter(bar)
    top_up, sale, more = band.top_up(writer, 2000), band.sell(writer, 650), band.top_up(writer, 100)
    assert await live() is None
    await live(top_up, sale, more)
    last = await live()
    assert last is not None and last.total_minor == 650
    assert [(part.reference, part.card, part.amount_minor) for part in last.paid] == [(sale.tap_id, band.card, 650)]
    await live(band.void(writer, sale))
    assert await live() is None


async def test_every_sale_has_its_lines_behind_it_and_a_receipt_number_without_a_gap(tmp_path: Path) -> None:
    """Across restarts, also for a sale that is taken back after one."""
    venue = Venue()
    bar = venue.device("bar", Role.READER, Role.TILL)
    directory, band = bar.write_directory(tmp_path / "bar"), Wristband(venue, 1)
    band.issue(LogWriter(bar), 2000)
    sales: list[SaleBody] = []

    async def live(*operations: Operation) -> None:
        async with open_device(directory) as device:
            journal = await open_journal(device)
            last = journal.sold.last
            for receipt, operation in enumerate(operations, journal.sold.receipt + 1):
                order = ring(operation, 650, bytes([len(sales)]) * 16, 1_780_000_000_000)
                if operation is Operation.VOID:
                    assert last is not None
                    order = next_part(last.taken_back(order.tap_id))
                tap = band.propose(bar, operation, 650)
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
                    order.rung,
                )
                assert decode_intent(intent.encode()) == intent
                last = intent.rung_after
                work = committing(OpenIntent(intent, False), receipt)
                journal.keep(work)
                sales.append(decode_sale(work.entries[1].body))
            journal.tell()

    await live(Operation.SALE, Operation.SALE)
    await live()
    await live(Operation.VOID)
    await live(Operation.SALE)
    assert [sale.number for sale in sales] == [1, 2, 3, 4]
    assert [sale.order.lines[0].gross_minor for sale in sales] == [650, 650, -650, 650]
    assert (sales[2].about, sales[2].tenders[0].amount_minor) == (sales[1].nonce, -650)


async def test_every_part_of_the_last_sale_is_known_after_a_restart(tmp_path: Path) -> None:
    bar = Venue().device("bar", Role.READER)
    directory = bar.write_directory(tmp_path / "bar")
    parts = (Part(TenderKind.CASH, 300), Part(TenderKind.CARD, 500), Part(TenderKind.CASH, 200))
    async with open_device(directory) as device:
        journal = await open_journal(device)
        journal.keep(selling(replace(rung_up(1000, bytes(16), 0), paid=parts), 1))
    async with open_device(directory) as device:
        last = (await open_journal(device)).sold.last
    assert last is not None and last.paid == parts, "each goes back as it was paid"
