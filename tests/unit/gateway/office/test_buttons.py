"""A remedy is a command on a terminal, and a button on a page."""

import json
import re
import shlex
from urllib.parse import urlsplit

import pytest
from click.testing import CliRunner

from gateway.office.buttons import BUTTONS, with_buttons
from gateway.office.pages import ROUTES
from gateway.office.progress import describe_failure
from mesh.cli import main
from mesh.errors import LocalError
from mesh.payments.remedies import (
    Caution,
    CloseFor,
    EndEvent,
    Publish,
    Remedy,
    Revoke,
    WriteOff,
    advise,
    is_caution,
    option,
    remedies_in,
)
from mesh.payments.views.night.remedies import Remedies, at_office
from mesh.payments.views.night.report import Problem, Severity
from tests.support.paths import TREE
from tests.support.values import field_values


def template_source(name):
    source = (TREE / "gateway/office/templates" / name).read_text()
    return re.sub(r'{% include "(.+?)" %}', lambda match: template_source(match[1]), source)


@pytest.mark.parametrize("remedy", Remedy.__subclasses__())
def test_every_remedy_has_a_command_and_a_page(remedy):
    words, *flags = re.split(r" (?=--)", remedy.words)
    usage = CliRunner().invoke(main, [*words.split(), "--help"])
    assert usage.exit_code == 0 and all(flag in usage.output for flag in flags)
    assert BUTTONS[remedy].form in {"", *ROUTES.actions}
    for address in map(urlsplit, filter(None, BUTTONS[remedy][1:3])):
        assert address.path in ROUTES.pages
        if address.fragment:
            assert re.search(rf'(id=|forms.action\()"{address.fragment}"', template_source(f"{address.path[1:]}.html"))


@pytest.mark.parametrize(
    ("remedy", "address"),
    [
        (Remedies(()).show_case("3f9a-77c2"), "/cases/show?case=3f9a-77c2"),
        (Remedies((), observer="{} manager", directory="/a b").show(2), "/closing?night=2"),
        (Revoke("3f9a 77c2"), "/devices/remove?device=3f9a+77c2"),
        (Revoke(), "/devices#enrolled"),
        (at_office(EndEvent(night=2)), "/closing?night=2"),
        (WriteOff('A&"B', night=1), "/closing?device=A%26%22B&amp;night=1"),
        (CloseFor("A", night=1), "/closing?decision=closed&amp;device=A&amp;night=1"),
        (WriteOff("A", "B", night=1), "/closing?night=1"),
    ],
)
def test_remedy_has_a_button_in_place_of_its_command(remedy, address):
    html = with_buttons(advise("If so, ", remedy)).source
    assert f'href="{address}"' in html and "tapmesh" not in html


def test_error_keeps_its_remedy_and_options_through_a_nursery():
    error = LocalError(advise("check ", option("--iban", "the IBAN"), ", or ", Revoke("Till")))
    assert str(error) == "check --iban, or run 'tapmesh venue revoke Till'"
    html = with_buttons(describe_failure(ExceptionGroup("", [error]))).source
    assert html.startswith("check the IBAN, or revoke it <a ") and "device=Till" in html


def test_name_that_looks_like_a_command_or_markup_stays_text():
    name = "<b>{} run at the office: tapmesh venue revoke Till"
    assert with_buttons(advise(name)).source == "&lt;b&gt;{} run at the office: tapmesh venue revoke Till"
    assert shlex.split(Revoke(name).phrase("{}")) == ["tapmesh", "venue", "revoke", name]


def test_json_has_the_sentence_with_the_command():
    problem = Problem("silent", Severity.BLOCKING, "Bar A", "", advise("Or ", at_office(WriteOff("Bar A", night=1))))
    stored = json.loads(json.dumps(field_values(problem)))
    assert stored["remedy"] == "Or run at the office: tapmesh night write-off 'Bar A' --night 1"


def test_caution_is_recognised_by_its_type_and_keeps_its_buttons():
    line = advise(Caution("Careful: "), Publish())
    assert is_caution(line) and is_caution(Caution("Careful"))
    assert remedies_in(line) == [Publish()]
    assert not is_caution("Warning Bar is retired.")
