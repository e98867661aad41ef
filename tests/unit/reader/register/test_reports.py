"""X and Z reports on paper, from a real device with a fake printer."""

import re
from copy import replace

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.errors import LocalError
from mesh.payments.entries.till import TillAction
from mesh.payments.formats.currency import Currency
from mesh.payments.views.register.day import add_entry
from mesh.payments.views.register.z_report import z_report_lines
from reader.register.commands import Register
from reader.register.drawer import load_drawer
from reader.register.escpos import PAPER_COLUMNS, encode_report
from reader.register.print_queue import JOBS_MAX
from reader.register.report_paper import report_paper_rows
from tests.support.hardware.printer import FAULTS, READY, FakePrinter, never_reads
from tests.support.register.business_day import EUR, HEADING, worked_example
from tests.support.register.receipts import FRENCH, bar
from tests.support.register.translations import foreign, german_texts

__all__ = ["bar"]


def amounts(text):
    return re.findall(r"-?\d+\.\d\d\b", text)


def words(text):
    return " ".join(text.split())


async def run_day(bar, receipt, counted):
    """Sell for 6.50 in cash and close the day. Return the reply and the printed report."""
    await bar.register.drawer.open(5000, 0)
    await bar.sell(receipt)
    reply = await bar.register.execute(f"count {counted}", "0/own")
    return reply, await bar.paper()


@pytest.mark.proves("S3.12")
async def test_count_prints_the_z_report_and_any_z_report_can_be_printed_again(bar):
    async with bar.running(config=FRENCH):
        reply, first = await run_day(bar, 1, "56")
        assert "Z 1" in first and "DIFFERENCE -0.50" in words(first) and "SIRET 12345678200010" in first
        assert amounts(first) == amounts(reply.panel.sheet) and reply.panel.offers == (("Print", "print z 1"),)
        _, second = await run_day(bar, 2, "57")
    async with bar.running():
        await bar.sell(3)
        for command, original in (("print z", second), ("print z 1", first), ("print z2", second)):
            reply = await bar.register.execute(command)
            assert not reply.panel.sheet and "is being printed" in reply.text
            assert amounts(await bar.paper()) == amounts(original)
        assert await bar.prints() == [], "a report is not a receipt"
    on_screen = CliRunner().invoke(main, ["report", str(bar.directory), "--z", "1"]).output
    assert amounts(on_screen.partition("by product")[0]) == amounts(first)


async def test_x_report_on_paper_cannot_pass_for_a_z_report_and_closes_nothing(bar):
    async with bar.running():
        await bar.register.drawer.open(5000, 0)
        await bar.sell(1)
        assert (await bar.register.execute("report")).panel.offers == (("Print", "print report"),)
        paper = await bar.print("print report")
        assert paper.count("NOT A Z REPORT") == 2 and "Cash sales 6.50" in words(paper)
        assert not re.search(r"Z \d|Expected|56\.50|Signature", paper)
        assert bar.register.drawer.state.is_open
        for command, problem in (("print z", "no Z report yet"), ("print z 1", "no Z report 1"), ("print z 0", "no Z")):
            with pytest.raises(LocalError, match=problem):
                await bar.register.execute(command)


async def test_day_closes_without_paper_and_the_failure_offers_another_print(bar):
    async with bar.running(FakePrinter(FAULTS["no paper"][0])):
        reply, paper = await run_day(bar, 1, "56.50")
        assert paper == "" and reply.fields["z"] == 1 and not bar.register.drawer.state.is_open
        bar.printer.status = READY
        assert "Counted 56.50" in words(await bar.print("print z 1"))
    ((failure, screen),) = bar.problems
    assert screen == "0/own"
    assert "out of paper" in failure.text and "The day is closed" in failure.text and "type 'print z 1'" in failure.text
    assert (failure.panel.sheet, failure.panel.offers) == (reply.panel.sheet, reply.panel.offers)


async def test_day_closes_while_the_printer_hangs_with_a_full_queue(bar):
    async with bar.running(never_reads):
        await bar.sell(1)
        await bar.register.execute("print report")
        await trio.lowlevel.checkpoint()
        for _ in range(JOBS_MAX):
            await bar.register.execute("print report")
        reply = await bar.register.execute("count 6.50")
        assert reply.fields["z"] == 1 and "type 'print z 1'" in reply.text and "Counted" in reply.panel.sheet


async def test_register_without_a_printer_offers_no_print(bar):
    async with bar.running():
        register = Register(bar.device, await load_drawer(bar.device), lambda: EUR, None)
        await bar.sell(1)
        assert (await register.execute("count 6.50")).panel.offers == ()
        with pytest.raises(LocalError, match="no printer"):
            await register.execute("print z")


def closed_example(scale=1):
    register, day = worked_example()
    register.record_action(TillAction.CLOSE, 8250, closing=day.closing)
    add_entry(day, register.entries[-1])
    day.drawer.taken_out.append((100, "Bœuf\x1b@ 寿司"))
    day.total_before_minor *= scale
    day.absolute_before_minor *= scale
    for rate in day.rates.values():
        rate.gross_minor, rate.net_minor = rate.gross_minor * scale, rate.net_minor * scale
    return day


@pytest.mark.parametrize("scale", [1, 1000, 10**11])
@pytest.mark.parametrize("translate", [lambda: str, lambda: german_texts().translate], ids=["English", "German"])
def test_paper_has_every_amount_within_its_width_and_code_page(translate, scale):
    day, heading = (
        closed_example(scale),
        replace(HEADING, register="Œ" * 64, name_of=lambda number: "Łukasz œœœœœœ"),
    )
    rows = list(report_paper_rows(day, heading, EUR, translate(), letterhead=["Crêpes ☕"], printed_ms=1))
    paper = "\n".join(row.text for row in rows)
    assert amounts(paper) == amounts("\n".join(z_report_lines(day, heading, EUR)))
    assert max(len(row.text) for row in rows) == PAPER_COLUMNS and "Boeuf" in paper and "Crêpes ?" in paper
    assert encode_report(rows).count(b"\x1b@") == 1, "a note is not a printer command"


def test_paper_is_translated_and_keeps_its_columns():
    def paper(day, translate):
        rows = report_paper_rows(day, HEADING, Currency("EUR", 2), translate, letterhead=[], printed_ms=1)
        return [row.text for row in rows]

    for day in (worked_example()[1], closed_example()):
        english = set(re.findall("[A-Za-z]{2,}", " ".join(paper(day, foreign().translate))))
        assert english <= {"Main", "stage", "bar", "To", "the", "safe", "EUR", "Boeuf"}
    lines = paper(closed_example(), str)
    at = lines.index("SALES       incl. VAT   net  VAT")
    assert lines[at + 1] == " 20 %           30.50 25.42 5.08"
    assert f" DIFFERENCE{'0.50':>21}" in lines
