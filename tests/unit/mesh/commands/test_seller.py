"""The seller's details in `tapmesh venue edit`."""

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.commands.list_import import ImportDialogue
from mesh.office.seller import seller_changes, vat_number_warning
from mesh.office.venue import edit_document
from mesh.payments.doctor.checks import ExaminedDevice
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.automerge_document import NO_FISCAL, ConfigEdit
from mesh.payments.views.config.seller import missing_seller_warning
from reader.program.stall_setup import StallSetup, create_stall, update_stall
from tests.support.night.closing import tapmesh
from tests.support.processes.programs import unwrap
from tests.support.wording import Effect

DETAILS = (
    *("--seller-name", "Riverside SAS", "--seller-address", " 1 rue du Port,\n75012 Paris"),
    *("--siret", "123 456 782 00010", "--vat-number", "fr 11 123456782"),
)


@pytest.fixture
def edit(tmp_path):
    def run(*arguments, exit_code=0):
        result = CliRunner().invoke(main, ["venue", *arguments])
        assert result.exit_code == exit_code, result.output
        return " ".join(result.output.split())

    run("init", str(tmp_path / "event"), "--name", "Riverside", "--zone", "north", "--per-tap-cap", "50")
    return lambda *options, **expected: run("edit", "--venue", str(tmp_path / "event"), *options, **expected)


def test_fiscal_mode_warns_until_every_detail_is_stated(edit):
    assert "WARNING" not in edit()
    assert "with --seller-name, --seller-address, --siret, --vat-number," in edit("--fiscal", "fr")
    output = edit(*DETAILS)
    assert "Riverside SAS 1 rue du Port, 75012 Paris SIRET 12345678200010 VAT number FR11123456782" in output
    assert "WARNING" not in output and Effect.NOT_PUBLISHED in output
    assert Effect.NOT_PUBLISHED not in edit(*DETAILS), "the same details are no change"
    assert "with --siret, and" in edit("--siret", "")


def test_invalid_details_change_nothing(edit):
    edit(*DETAILS)
    before = edit()
    for option, value, error in (
        ("--siret", "123 456 782 00011", "not a valid SIRET"),
        ("--vat-number", "DE123456789", "French VAT number"),
        ("--vat-number", "FR12123456782", "check digit"),
        ("--vat-number", "none", "is not a VAT number"),
        ("--siret", "732 829 320 00074", "different companies"),
        ("--seller-name", "\x1b@", "printable characters"),
        ("--seller-address", "x" * 129, "at most 128"),
    ):
        assert error in edit("--fiscal", "fr", option, value, exit_code=2)
    assert edit() == before


@pytest.mark.parametrize(
    ("typed", "printed", "is_mistyped"),
    [
        ("de 136 695 976", "DE136695976", False),
        ("DE123456789", "DE123456789", True),
        ("atu 135 85 627", "ATU13585627", False),
        ("nl004495445b01", "NL004495445B01", False),
        ("EL 094259216", "EL094259216", False),
        ("che-107.787.577 mwst", "CHE-107.787.577 MWST", False),
        ("CHE-107.787.578 TVA", "CHE-107.787.578 TVA", True),
        ("CHE-107.787.577", "CHE-107.787.577", False),
        ("gb 980 7806 84", "GB 980 7806 84", False),
        ("980 7806 84", "980 7806 84", False),
        ("no 995\N{NO-BREAK SPACE}525 828 mva", "NO 995 525 828 MVA", False),
        ("NO995525828", "NO995525828", False),
        ("T1180301018771", "T1180301018771", False),
        ("27aapfu0939f1zv", "27AAPFU0939F1ZV", False),
        ("16.727.230/0001-97", "16.727.230/0001-97", False),
        ("FR&010101AB1", "FR&010101AB1", False),
    ],
)
def test_vat_numbers_of_any_country_are_accepted(typed, printed, is_mistyped):
    assert (
        seller_changes({"vat_number": typed, "siret": "12345678200010"}, Currency("EUR", 2), None)["vat_number"]
        == printed
    )
    assert (vat_number_warning(printed) is not None) == is_mistyped


def test_fiscal_mode_is_refused_until_the_vat_number_is_french(tmp_path):
    def run(*words, code=0):
        return unwrap(tapmesh("venue", *words, code=code))

    event = tmp_path / "event"
    created = run("init", event, "--name", "R", "--zone", "n", "--per-tap-cap", "50", "--vat-number", "de123456789")
    assert "VAT number DE123456789 WARNING" in created
    assert "requires a French VAT number" in run("edit", "--venue", event, "--fiscal", "fr", code=2)
    assert "Fiscal mode" not in run("show", "--venue", event)
    assert "Fiscal mode" in run("edit", "--venue", event, "--fiscal", "fr", *DETAILS)
    assert "GB980780684" in run("edit", "--venue", event, "--fiscal", NO_FISCAL, "--vat-number", "GB980780684")

    merged = trio.run(edit_document, event, ConfigEdit(fiscal="fr"))  # As by another office.
    assert "with --vat-number, and" in missing_seller_warning(merged)


def test_stall_gets_the_details_at_its_creation_and_later(tmp_path):
    stall, dialogue = tmp_path / "stall", ImportDialogue(dry_run=False, yes=True)
    create_stall(stall, StallSetup("Crêpes", seller={"vat_number": "de 136695976"}), "EUR", dialogue)
    assert ExaminedDevice(stall, None, 0.0).stored.config.vat_number == "DE136695976"
    update_stall(stall, StallSetup(seller={"vat_number": "gb980780684"}), dialogue)
    assert ExaminedDevice(stall, None, 0.0).stored.config.vat_number == "GB980780684"
