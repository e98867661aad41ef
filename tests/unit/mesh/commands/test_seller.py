"""The seller's details in `tapmesh venue edit`."""

import pytest
from click.testing import CliRunner

from mesh.commands.venue import venue

DETAILS = (
    *("--seller-name", "Riverside SAS", "--seller-address", " 1 rue du Port,\n75012 Paris"),
    *("--siret", "123 456 782 00010", "--vat-number", "fr 11 123456782"),
)


@pytest.fixture
def edit(tmp_path):
    def run(*arguments, exit_code=0):
        result = CliRunner().invoke(venue, arguments)
        assert result.exit_code == exit_code, result.output
        return " ".join(result.output.split())

    run("init", str(tmp_path / "event"), "--name", "Riverside", "--zone", "north", "--per-tap-cap", "50")
    return lambda *options, **expected: run("edit", "--venue", str(tmp_path / "event"), *options, **expected)


def test_fiscal_mode_warns_until_every_detail_is_stated(edit):
    assert "WARNING" not in edit()
    assert "with --seller-name, --seller-address, --siret, --vat-number," in edit("--fiscal", "fr")
    output = edit(*DETAILS)
    assert "Riverside SAS 1 rue du Port, 75012 Paris SIRET 12345678200010 VAT number FR11123456782" in output
    assert "WARNING" not in output and "Not published yet" in output
    assert "Not published yet" not in edit(*DETAILS), "the same details are no change"
    assert "with --siret, and" in edit("--siret", "")


def test_invalid_details_change_nothing(edit):
    edit(*DETAILS)
    before = edit()
    for option, value, error in (
        ("--siret", "123 456 782 00011", "not a valid SIRET"),
        ("--vat-number", "DE123456789", "French VAT number"),
        ("--siret", "732 829 320 00074", "different companies"),
        ("--seller-name", "\x1b@", "printable characters"),
        ("--seller-address", "x" * 129, "at most 128"),
    ):
        assert error in edit("--fiscal", "fr", option, value, exit_code=2)
    assert edit() == before
