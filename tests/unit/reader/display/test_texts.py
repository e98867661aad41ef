"""A venue translates everything that staff and guests see with one file."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any, Final

import pytest
from tests.unit.mesh.views.register.test_day import HEADING, worked_example

from mesh.core.kinds import Operation
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.sale import LineKind, Order, OrderLine, SaleBody, Tender
from mesh.entries.till import TillAction
from mesh.views.register.day import add_entry
from mesh.views.register.z_report import z_report_lines as report_lines
from reader.display.lines import notice_text
from reader.display.panel_parts import Choice, Panel
from reader.display.panels import steady_panel, transient_panel
from reader.display.translation import BadTranslation, Translator, catalogue, load_translator, parse_texts
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.register.receipt import ReceiptHeading, build_receipt
from reader.tap.events import Amber, TapNotice
from tests.counter import EUR, Counter, World
from tests.unit.reader.tap.test_tap_table import MODULES
from tests.unit.tap_scenarios import SCENARIOS
from tools import texts as tool

NAMES: Final = re.compile(
    r"EUR|[Bb]ar [A-Z]\b|[Tt]ill [A-Z]\b|--[a-z-]+|[0-9a-f]{4}-[0-9a-f]{4}|\b[0-9a-f]{8}\b|"
    r"beer|Unknown command|The storage is full|it was refused"
)
"""What stays as it is in every language, and what the scenarios' own staff and disks say."""


GERMAN: Final = Path(__file__).parents[4] / "deploy" / "texts"
SOLD: Final = Order(b"", 0, 0, 0, (OrderLine(LineKind.GOODS, 1, 1, 1650, 0, 0, None, 1650, None),))
PART_PAID: Final = CheckoutOrder(
    b"", SOLD, payments=(OrderPayment(PaymentMethod.CASH, 500), OrderPayment(PaymentMethod.WRISTBAND, 500))
)


def keys() -> list[str]:
    return [
        row.partition('" = "')[0].removeprefix('"').replace('\\"', '"')
        for row in catalogue().splitlines()
        if row[:1] == '"'
    ]


def elsewhere(key: str) -> str:
    """A language of one letter: whatever is left of English shows."""
    return "".join(
        part if number % 2 else re.sub("[A-Za-z]", "ж", part) for number, part in enumerate(re.split(r"(\{\d+\})", key))
    )


@cache
def foreign() -> Translator:
    return Translator({key: elsewhere(key) for key in keys()})


def english_left(text: str) -> str:
    return " ".join(re.findall("[A-Za-z]{2,}", NAMES.sub("", foreign().translate(text))))


@cache
def german_texts() -> Translator:
    return load_translator("german.toml", GERMAN)


def said(panel: Panel) -> Iterator[str]:
    yield from (panel.title, panel.attendee, panel.staff, *(name for name, _ in panel.offers))


def test_catalogue_has_every_sentence_of_the_source() -> None:
    assert catalogue() == tool.catalogue(), "run: python -m tools.texts"


def shown_by(counters: list[Counter]) -> Iterator[str]:
    for counter in counters:
        for screen in counter.screens:
            if (shown := transient_panel(screen, EUR)) is not None:
                yield from said(shown[0])
        yield from said(steady_panel(counter.machine, EUR, (Choice.SALE,)))


@pytest.mark.parametrize("operation", [None, *Operation])
def test_no_notice_stays_english_by_accident(operation: Operation | None) -> None:
    for notice in TapNotice:
        for rung in (None, PART_PAID):
            screen = Amber(notice, b"", operation, 650, order=rung)
            shown = transient_panel(screen, EUR)
            panels = [] if shown is None else [shown[0]]
            for text in (notice_text(screen, EUR), *(text for panel in panels for text in said(panel))):
                assert not english_left(text), f"{notice}: {text}"


def test_nothing_that_a_tap_can_show_stays_english_by_accident(monkeypatch: pytest.MonkeyPatch) -> None:
    assert MODULES, "each adds its scenarios when it is imported"
    counters: list[Counter] = []
    make = World.counter

    def counter(world: World, *arguments: Any, **options: Any) -> Counter:
        counters.append(make(world, *arguments, **options))
        return counters[-1]

    monkeypatch.setattr(World, "counter", counter)
    for one in SCENARIOS:
        world = World()
        one(world, world.counter("bar A"))
    wrong = {text: left for text in shown_by(counters) if (left := english_left(text))}
    assert not wrong, "\n".join(f"{left}: {text}" for text, left in wrong.items())


@pytest.mark.parametrize("language", [foreign, german_texts])
def test_reports_and_receipts_are_translated_and_keep_their_columns(language: Callable[[], Translator]) -> None:
    say = language().translate
    register, day = worked_example()
    register.says(TillAction.CLOSE, 8250, closing=day.closing)
    add_entry(day, register.entries[-1])
    english, report = list(report_lines(day, HEADING, EUR)), "\n".join(report_lines(day, HEADING, EUR, say))
    names = {"Main", "stage", "Forest", "bar", "To", "the", "safe"}
    heading = ReceiptHeading("Forest bar", "Forest bar", "22:47", b"1234", offline=True, copy=1)
    cup = OrderLine(LineKind.CUP_OUT, 9, 2, 200, 50, 0, 2000, 350, 292)
    sale = SaleBody(12, bytes(16), replace(SOLD, lines=(*SOLD.lines, cup)), (Tender(PaymentMethod.CASH, 2000, b""),))
    paper = build_receipt(sale, heading, lambda line: "Card", EUR, translate=say).text(42)
    assert "2 " in paper and "Card" in paper, "a product keeps its name"
    if language is foreign:
        left = set(re.findall("[A-Za-z]{2,}", f"{report} {paper}")) - names - {"Card", "EUR"}
        assert not left, f"{left}\n{report}\n{paper}"
    else:
        assert len(report.splitlines()) == len(english) and max(map(len, report.splitlines())) <= 60, report


@pytest.mark.parametrize(
    ("english", "german"),
    [
        ("Change EUR 2.00. Serve 1 St. Pauli 0.5.", "Wechselgeld EUR 2.00. 1 St. Pauli 0.5 ausgeben."),
        ("EUR 5.00 in cash, EUR 8.00 by wristband paid.", "EUR 5.00 bar, EUR 8.00 mit Armband bezahlt."),
        (
            "Top-up of EUR 20.00 cancelled. Nothing was charged.",
            "Aufladung von EUR 20.00 abgebrochen. Nichts abgebucht.",
        ),
        ("Serve 1 Card, 2 Food for dogs.", "1 Card, 2 Food for dogs ausgeben."),
        ("Cash sells here now.", "Cash verkauft jetzt hier."),
        ("PAID EUR 6.50", "BEZAHLT EUR 6.50"),
        ("Give back EUR 7.00 by wristband, EUR 3.00 in cash.", "Zurück: EUR 7.00 mit Armband, EUR 3.00 bar."),
        ("Nobody has translated this.", "Nobody has translated this."),
    ],
)
def test_sentences_are_translated_and_names_are_not(english: str, german: str) -> None:
    assert german_texts().translate(english) == german


def test_german_example_says_all_of_a_common_evening() -> None:
    """Every text of a bar's evening, from the first top-up to a part in cash and the last sale taken back."""
    world = World()
    bar, chip = world.counter("Bar A"), world.chip(500)
    bar.ring(Operation.TOP_UP, 2000)
    bar.hold(chip)
    for amount in (650, 4900):
        bar.sale(amount)
        bar.hold(chip)
    bar.cancel()
    bar.hold(chip)
    bar.void_last()
    bar.hold(chip)
    for text in shown_by([bar]):
        assert not text or german_texts().translate(text) != text, text


def test_the_pages_own_texts_keep_their_values() -> None:
    texts = Translator({"{0} only here": "`nur` hier: {0}", "Next ({0} of {1})": "{1}, {0}", "Cash": 'B"ar'})
    source = '{ cash: "Cash", "Cash": 1, a: (amount) => `${amount} only here`, b: `Next (${page} of ${pages})` }'
    said = '{ cash: "B\\"ar", "Cash": 1, a: (amount) => `\\`nur\\` hier: ${amount}`, b: `${pages}, ${page}` }'
    assert texts.script(source) == said


@pytest.mark.parametrize(
    ("text", "wrong"),
    [
        ('"PAID" = "BEZAHLT"\n"Serve {0}." = "Ausgeben."', r"german.toml, line 2: \{0\} is missing"),
        ('\n"Serve {0}." = "{0} {1}"', r"german.toml, line 2: \{1\} is not in the English"),
        ('"PAID" = 3', "german.toml, line 1: a translation stands in quotation marks"),
        ('"PAID" = "BEZAHLT"\n"PAID', "german.toml is no TOML: .*line 2"),
    ],
)
def test_mistake_in_the_file_is_named_with_its_line(text: str, wrong: str) -> None:
    with pytest.raises(BadTranslation, match=wrong):
        parse_texts(text, "german.toml")
