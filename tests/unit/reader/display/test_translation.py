"""Translation of panels, receipts and reports, from PO files and from released TOML files."""

import ast
import hashlib
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from copy import replace
from pathlib import Path
from typing import Any, Final

import pytest

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Operation
from mesh.errors import LocalError
from mesh.messages import _, message_of
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody, Tender
from mesh.payments.entries.till import TillAction
from mesh.payments.views.register.day import add_entry
from mesh.payments.views.register.z_report import z_report_lines as report_lines
from mesh.payments.views.wristbands.number import find_wristband
from reader.display import translation
from reader.display.legacy_toml import key_of
from reader.display.lines import notice_text
from reader.display.panel_parts import Panel
from reader.display.panels import steady_panel, transient_panel
from reader.display.payment_panels import settled_panel
from reader.display.reworded import fits, original_wording, previous_wording, split_sentences
from reader.orders.order import CheckoutOrder, OrderPayment, decode_checkout_order, summarise
from reader.payments.abilities import Abilities
from reader.register.receipt import ReceiptHeading, build_receipt
from reader.tap.events import Amber, OrderSettled, TapNotice
from reader.tap.phases import Idle
from reader.tap.state import TapState
from reader.tap.venue_views import NO_CURRENCY
from tests.support.register.business_day import HEADING, worked_example
from tests.support.register.checkout import EUR, Counter, World
from tests.support.register.tap_scenarios import ALL_NOTICES, all_scenarios
from tests.support.register.translations import GERMAN, foreign, german_texts
from tests.support.wording import Effect, Prompt
from tools import texts as tool

NAMES: Final = re.compile(
    r"EUR|[Bb]ar [A-Z]\b|[Tt]ill [A-Z]\b|--[a-z-]+|[0-9a-f]{4}-[0-9a-f]{4}|\b[0-9a-f]{8}\b|"
    rf"beer|Unknown command|The storage is full. {Effect.NOTHING_CHARGED}|it was refused"
)
"""Names, and plain strings that the scenarios themselves supply."""


SOLD: Final = Order(b"", 0, 0, 0, (OrderLine(LineKind.GOODS, 1, 1, 1650, 0, 0, None, 1650, None),))
PART_PAID: Final = CheckoutOrder(
    b"", SOLD, payments=(OrderPayment(PaymentMethod.CASH, 500), OrderPayment(PaymentMethod.WRISTBAND, 500))
)


def english_left(text: str) -> str:
    return " ".join(re.findall("[A-Za-z]{2,}", NAMES.sub("", foreign().translate(text))))


def texts_of(panel: Panel) -> Iterator[str]:
    yield from (panel.title, panel.attendee, panel.staff, *(name for name, _ in panel.offers))


def wordings() -> set[str]:
    return {wording for text in translation.message_ids() for wording in (text, previous_wording(text))}


def test_template_is_current():
    assert set(translation.message_ids()) == {message.id for message in tool.extract() if message.id}, (
        "run: python -m tools.texts"
    )


def test_messages_are_extractable_literals_with_plain_placeholders():
    for path in tool.python_sources():
        for node in ast.walk(ast.parse(path.read_text("utf-8"))):
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "_":
                assert re.fullmatch(r"([^{}]|\{[a-z_]+\})+", ast.literal_eval(node.args[0])), f"{path}:{node.lineno}"


@pytest.mark.full
def test_english_start_up_does_not_import_babel():
    script = "import sys, reader.cli, reader.program.run; sys.exit('babel' in sys.modules)"
    subprocess.run([sys.executable, "-c", script], cwd=tool.TREE, check=True)


def test_every_displayed_key_of_the_released_german_file_is_still_used():
    data = (GERMAN / "german.toml").read_bytes()
    assert hashlib.sha256(data).hexdigest().startswith("ce599383be1d37ed"), "this is the file of release 0.1b"
    sentences = {one for text in wordings() for one in split_sentences(text)}
    used = {key_of(wording) for sentence in sentences for wording in (sentence, original_wording(sentence))}
    unused = tomllib.loads(data.decode()).keys() - used
    never_displayed = Path(__file__).with_name("unused_toml_keys.txt").read_text("utf-8").splitlines()[1:]
    assert unused == set(never_displayed), "list a reworded sentence in reader/display/reworded.toml"


def test_reworded_table_lists_current_messages_with_their_placeholders():
    sentences = tomllib.loads((tool.TREE / "reader/display/reworded.toml").read_text("utf-8"))
    messages = sentences.pop("messages")
    assert messages.keys() <= set(translation.message_ids())
    for current, earlier in (messages | sentences).items():
        assert fits(current, earlier), current
    panel = steady_panel(TapState(Idle(), ()), NO_CURRENCY, Abilities())
    assert german_texts().translate(panel.staff).startswith("Dieses Gerät kennt")


def test_toml_converts_to_po_without_loss():
    for translator in (german_texts(), foreign(), translation.ENGLISH):
        assert translation.parse_translation(translation.export_po(translator), "de.po") == translator


def test_fuzzy_and_empty_po_entries_stay_english():
    po = '#, fuzzy\nmsgid "PAID"\nmsgstr "X"\n\nmsgid "DONE"\nmsgstr ""\n\nmsgid "READY"\r\nmsgstr "{{5%}}"\r\n'
    translate = translation.parse_translation(po, "de.po").translate
    assert [translate(text) for text in (_("PAID"), _("DONE"), _("READY"))] == ["PAID", "DONE", "{5%}"]


def test_errors_from_below_the_reader_are_translated():
    for fail in (lambda: EUR.parse("1.2.3"), lambda: EUR.parse("1,000"), lambda: find_wristband("1", [])):
        with pytest.raises(LocalError) as raised:
            fail()
        assert not english_left(message_of(raised.value))


def shown_by(counters: list[Counter]) -> Iterator[str]:
    for counter in counters:
        for screen in counter.screens:
            if (shown := transient_panel(screen, EUR)) is not None:
                yield from texts_of(shown[0])
        yield from texts_of(steady_panel(counter.machine, EUR, Abilities()))


@pytest.mark.parametrize("operation", [None, *Operation])
def test_no_notice_stays_english_by_accident(operation):
    for notice in ALL_NOTICES:
        for order in (None, PART_PAID):
            screen = Amber(notice, b"", operation, 650, order=order)
            shown = transient_panel(screen, EUR)
            panels = [] if shown is None else [shown[0]]
            for text in (notice_text(screen, EUR), *(text for panel in panels for text in texts_of(panel))):
                assert not english_left(text), f"{notice}: {text}"


@pytest.mark.full
def test_nothing_that_a_tap_can_show_stays_english_by_accident(monkeypatch):
    counters: list[Counter] = []
    make = World.counter

    def counter(world: World, *arguments: Any, **options: Any) -> Counter:
        counters.append(make(world, *arguments, **options))
        return counters[-1]

    monkeypatch.setattr(World, "counter", counter)
    for scenario in all_scenarios():
        world = World()
        scenario(world, world.counter("bar A"))
    wrong = {text: left for text in shown_by(counters) if (left := english_left(text))}
    assert not wrong, "\n".join(f"{left}: {text}" for text, left in wrong.items())


@pytest.mark.parametrize("language", [foreign, german_texts])
def test_reports_and_receipts_are_translated_and_keep_their_columns(language):
    translate = language().translate
    register, day = worked_example()
    register.record_action(TillAction.CLOSE, 8250, closing=day.closing)
    add_entry(day, register.entries[-1])
    english, report = list(report_lines(day, HEADING, EUR)), "\n".join(report_lines(day, HEADING, EUR, translate))
    names = {"Main", "stage", "Forest", "bar", "To", "the", "safe"}
    heading = ReceiptHeading("Forest bar", "Forest bar", "22:47", b"1234", offline=True, copy=1)
    cup = OrderLine(LineKind.CUP_OUT, 9, 2, 200, 50, 0, 2000, 350, 292)
    sale = SaleBody(12, bytes(16), replace(SOLD, lines=(*SOLD.lines, cup)), (Tender(PaymentMethod.CASH, 2000, b""),))
    paper = build_receipt(sale, heading, lambda line: "Card", EUR, translate=translate).text(42)
    assert "2 " in paper and "Card" in paper, "a product keeps its name"
    if language is foreign:
        left = set(re.findall("[A-Za-z]{2,}", f"{report} {paper}")) - names - {"Card", "EUR"}
        assert not left, f"{left}\n{report}\n{paper}"
    else:
        assert len(report.splitlines()) == len(english) and max(map(len, report.splitlines())) <= 60, report


@pytest.mark.parametrize("name", ["St. Pauli 0.5", "Card", "Food for dogs", "{items} {0} {", "5% %s", "Welcome back"])
def test_sentences_are_translated_and_names_are_not(name):
    cup = OrderLine(LineKind.CUP_BACK, 9, -2, 100, 0, 0, None, -200, None)
    content, summary = (
        replace(SOLD, catalogue=bytes(32), lines=(*SOLD.lines, cup)),
        summarise([f"1 {name}"], [(2, "Cup")]),
    )
    order = CheckoutOrder(bytes(16), content, summary=summary, payments=PART_PAID.payments)
    for copy in (order, decode_checkout_order(decode_array(encode(order.as_value()), bytes_max=4096))):
        assert copy is not None
        panel = settled_panel(OrderSettled(copy, 700), EUR)
        assert panel.staff == "Change EUR 2.00. " + Prompt.SERVE.format(items=f"1 {name}")
        assert german_texts().translate(panel.staff) == f"Wechselgeld EUR 2.00. 1 {name} ausgeben."
        assert german_texts().translate(copy.summary) == f"1 {name}, 2 Cup zurück"


def test_nested_messages_are_translated():
    text = notice_text(Amber(TapNotice.CANCELLED, b"", Operation.TOP_UP, 2000, order=PART_PAID), EUR)
    german = "Aufladung von EUR 20.00 abgebrochen. Zurück: EUR 5.00 bar."
    assert german_texts().translate(text) == german


def test_german_example_covers_common_operations():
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
        is_newer = text == "Access code"  # The example is the unchanged file of a release without access codes.
        assert not text or is_newer or german_texts().translate(text) != text, text


@pytest.mark.parametrize(
    ("text", "wrong"),
    [
        ('"PAID" = "BEZAHLT"\n"Serve {0}." = "Ausgeben."', r"german.toml, line 2: \{0\} is missing"),
        ('\n"Serve {0}." = "{0} {1}"', r"german.toml, line 2: \{1\} is not in the English"),
        ('"PAID" = 3', "german.toml, line 1: a translation must be in quotation marks"),
        ('"PAID" = "BEZAHLT"\n"PAID', "german.toml, line 2: invalid TOML"),
        ('msgid "Serve {items}."\nmsgstr "Ausgeben."', r"de.po, line 1: \{items\} is missing"),
        ('msgid "Serve {items}."\nmsgstr "{items} {items.id}"', r"de.po, line 1: \{items.id\} is not in the English"),
        ('\nmsgid "PAID"\nmsgstr "{"', "de.po, line 2: a brace is unmatched"),
        ('msgid "PAID"\nmsgstr "BEZAHLT', "de.po, line 2: invalid PO syntax"),
        ('msgid "PAID"\nmsgtsr "BEZAHLT"', "de.po, line 2: invalid PO syntax"),
    ],
)
def test_mistake_in_the_file_is_named_with_its_line(text, wrong):
    with pytest.raises(translation.BadTranslation, match=wrong):
        translation.parse_translation(text, wrong.partition(",")[0])
