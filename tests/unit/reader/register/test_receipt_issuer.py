"""Originals and numbered copies of receipts, on a real device with a fake printer."""

import re

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import LogFlag
from mesh.errors import LocalError
from mesh.payments.entries.receipt_print import COPY_MAX, PrintBody
from reader.display.translation import load_translator
from reader.register.print_queue import JOBS_MAX
from reader.register.state import CONSOLE
from tests.support.hardware.printer import FAULTS, READY, FakePrinter, never_reads
from tests.support.register.receipts import CONFIG, FRENCH, bar

__all__ = ["bar"]  # Fixtures.


COVER_OPEN, _ = FAULTS["cover open"]


def mark(text):
    """Return the line that marks a receipt as a copy, or an empty string."""
    found = re.search(r"(COPY|DUPLICATA).*", text)
    return found[0] if found else ""


async def test_copies_are_numbered_for_each_receipt_across_days_and_restarts(bar):
    async with bar.running():
        await bar.sell(1)
        await bar.sell(2)
        assert [mark(await bar.print(command)) for command in ("print 1", "print 1")] == ["", "COPY 1"]
        await bar.register.drawer.close(1300, 0)
    async with bar.running():
        await bar.register.drawer.record_sign_in(7, lambda before: before.with_cashier(CONSOLE, 7))
        assert [mark(await bar.print(command)) for command in ("print 1", "print 2")] == ["COPY 2", ""]
        expected = [(1, 0, 0), (1, 1, 0), (1, 2, 7), (2, 0, 7)]
        assert await bar.prints() == [PrintBody(row[0].to_bytes(16), *row) for row in expected]


async def test_queued_prints_show_the_numbers_that_they_get(bar):
    async with bar.running():
        await bar.sell(1)
        shown = [mark((await bar.register.execute("print")).text) for _ in range(3)]
        assert shown == [mark(await bar.paper()) for _ in range(3)] == ["", "COPY 1", "COPY 2"]


async def test_showing_a_receipt_records_nothing_and_never_repeats_a_printed_original(bar):
    async with bar.running():
        await bar.sell(1)
        assert [mark((await bar.register.execute("receipt")).text) for _ in range(2)] == ["", ""]
        assert mark(await bar.print()) == ""
        assert mark((await bar.register.execute("receipt")).text) == "COPY"
        assert len(await bar.prints()) == 1


async def test_print_that_certainly_failed_leaves_the_original(bar):
    async with bar.running(FakePrinter(COVER_OPEN)):
        await bar.sell(1)
        assert await bar.print() == "" and await bar.prints() == []
        bar.printer.status = READY
        paper = await bar.print()
        assert "Receipt 1" in paper and mark(paper) == "" and len(bar.problems) == 1


async def test_interrupted_print_counts(bar):
    async with bar.running(FakePrinter(after_job=COVER_OPEN)):
        await bar.sell(1)
        await bar.print()
        bar.printer.status = READY
        assert mark(await bar.print()) == "COPY 1" and bar.problems


async def test_sale_of_a_version_that_recorded_no_prints_gets_only_copies(bar):
    async with bar.running(flags=LogFlag(0)):
        await bar.sell(1)
    async with bar.running():
        assert [mark(await bar.print()) for _ in range(2)] == ["COPY 1", "COPY 2"]


async def test_copies_end_at_four_digits(bar):
    async with bar.running():
        await bar.sell(1)
        await bar.device.append(Lane.MONEY, Kind.PRINT, PrintBody((1).to_bytes(16), 1, COPY_MAX - 1, 0).encode())
        assert mark(await bar.print()) == "COPY 9999"
        with pytest.raises(LocalError, match="at most 9999 copies"):
            await bar.print()


async def test_full_queue_refuses_the_command(bar):
    async with bar.running(never_reads):
        await bar.sell(1)
        with pytest.raises(LocalError, match="printer is busy"):  # noqa: PT012
            for _ in range(100 * JOBS_MAX):
                await bar.register.execute("print")


async def test_french_receipt_names_the_seller_and_says_duplicata(bar):
    async with bar.running(config=FRENCH):
        await bar.sell(1)
        original, copy = await bar.print(), await bar.print()
    seller = "Riverside SAS\n1 rue du Port, 75012 Paris\nSIRET 12345678200010\nN° TVA FR11123456782\n"
    assert (original.count(seller), mark(original)) == (1, "")
    assert (copy.count(seller), copy.count("\nDUPLICATA 1\n")) == (1, 1)


@pytest.mark.parametrize(
    ("config", "texts", "expected"),
    [
        (CONFIG, "de", ("Beleg 1", "SUMME EUR", "MwSt. 20% auf 5,42")),
        (FRENCH, "en", ("Ticket 1", "TOTAL TTC EUR", "TVA 20% sur 5,42 HT", "Espèces")),
        (FRENCH, "de", ("Ticket 1", "TOTAL TTC EUR")),
        (FRENCH, "own.toml", ("Note 1", "TOTAL TTC EUR")),
    ],
)
async def test_receipt_is_french_in_fiscal_mode_unless_the_venue_words_it(bar, tmp_path, config, texts, expected):
    (tmp_path / "own.toml").write_text('"Receipt {0}" = "Note {0}"', "utf-8")
    async with bar.running(config=config):
        bar.register.set_translator(load_translator(texts, tmp_path))
        await bar.sell(1)
        assert "Receipt 1" in (await bar.register.execute("receipt")).fields["text"], "JSON stays English"
        paper = await bar.print()
    assert [text for text in expected if text not in paper] == []
