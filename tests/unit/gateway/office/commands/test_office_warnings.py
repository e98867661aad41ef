"""Office warnings about chip capacity, and the formatting of long device lists."""

import pytest
from click.testing import CliRunner

from gateway.office.text.office_warnings import name_lines
from mesh.cli import main
from tests.support.wording import Effect


def tapmesh(*arguments):
    result = CliRunner().invoke(main, list(map(str, arguments)))
    assert result.exit_code == 0, result.output
    return result.output


def init(venue, currency, cap):
    return tapmesh("venue", "init", venue, "--name", "A", "--zone", "n", "--currency", currency, "--per-tap-cap", cap)


@pytest.mark.parametrize(
    ("currency", "cap", "warns"), [("IDR", 1_000_000, True), ("COP", 50_000, True), ("JPY", 1_000_000, False)]
)
def test_init_warns_if_a_small_chip_cannot_hold_the_amounts(tmp_path, currency, cap, warns):
    assert ("NTAG213" in init(tmp_path / "event", currency, cap)) == warns


def test_every_command_that_raises_an_amount_warns(tmp_path):
    init(tmp_path / "event", "EUR", 50)
    venue = ("--venue", tmp_path / "event")
    assert "NTAG213" not in tapmesh("venue", "limits", *venue, "--top-up-cap", "167772.15")
    assert "NTAG213" in tapmesh("venue", "limits", *venue, "--top-up-cap", "167772.16")
    assert "the per-tap cap" in tapmesh("venue", "edit", *venue, "--per-tap-cap", "200000")
    (tmp_path / "prices.csv").write_text("product,price\nTable,180000\n")
    assert "the highest price" in tapmesh("catalogue", "publish", tmp_path / "prices.csv", *venue, "--no-mdns")


def test_limits_mark_defaults_and_say_that_a_change_is_not_published(tmp_path):
    init(tmp_path / "event", "EUR", 50)
    venue = ("--venue", tmp_path / "event")
    assert "Not published" not in tapmesh("venue", "limits", *venue)
    words = " ".join(tapmesh("venue", "limits", *venue, "--ceiling", "120").split())
    assert "EUR 120.00 --ceiling" in words and "EUR 500.00 (default) --top-up-cap" in words
    assert f"{Effect.NOT_PUBLISHED}. No device is enrolled" in words


def test_two_hundred_devices_are_all_named_on_one_screen():
    names = [f"Bar {number}" for number in range(200)]
    lines = list(name_lines(reversed(names)))
    assert " ".join(map(str.strip, lines)).split(", ") == names
    assert len(lines) <= 20
    assert max(map(len, lines)) <= 100
