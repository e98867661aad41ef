"""Previews, dry runs and confirmations of the commands that take a list."""

import re
import shutil
import zipfile
from pathlib import Path

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.core.kinds import Kind, Lane
from mesh.limits import STAFF_CSV_BYTES_MAX
from mesh.office.manager import open_manager
from mesh.office.spreadsheets.prices import read_prices
from mesh.office.state import load_office
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.formats.currency import Currency
from reader.program.stall import make_stall
from tests.support.processes.terminal import on_terminal

LISTS = {
    "prices.csv": "product;price;deposit;staff;17:00-18:30;bars;supplier\nBeer;6,50;2;3;5;bar a;X\nWine;5,50;;;;;X\n",
    "tenfold.csv": "product;price;supplier\nBeer;65,0;X\nWine;5,50;X\n",
    "staff.csv": "name;pin;supplier\nAnna;4711;X\nBen;;X\n",
    "stock.csv": "bar;product;number;supplier\nbar a;beer;24;X\nBra A;Wine;6;X\n",
    "devices.csv": "name;roles;supplier\nBar A;reader;X\nFood + Drinks;reader;X\n",
}
PUBLISH = "catalogue publish tenfold.csv --venue event --no-mdns"
DELIVER = "stock deliver stock.csv --venue event --no-mdns"


def tapmesh(command, status=0):
    result = CliRunner().invoke(main, command.split())
    assert result.exit_code == status, result.output
    return result.output


def files():
    return {path: path.is_file() and path.read_bytes() for path in Path().rglob("*")}


def beer_price(venue):
    return trio.run(load_office, Path(venue)).views.catalogue.current().products[0].price_minor


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    """An event that has invited its bars and has prices, a stall, and the files of `LISTS`."""
    directory = tmp_path_factory.mktemp("lists")
    for name, text in LISTS.items():
        (directory / name).write_text(text)
    tapmesh(f"venue init {directory}/event --name A --zone n --per-tap-cap 50")
    tapmesh(f"venue enrol --from {directory}/devices.csv --venue {directory}/event")
    tapmesh(f"catalogue publish {directory}/prices.csv --venue {directory}/event")
    euro = Currency("EUR", 2)
    trio.run(make_stall, directory / "stall", "Marie", euro, read_prices(b"product,price\nBeer,6.50\n", euro))
    return directory


@pytest.fixture(autouse=True)
def _work_in_a_copy(template, tmp_path, monkeypatch):
    shutil.copytree(template, tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    tapmesh("venue moved --venue event")


DRY_RUNS = {
    PUBLISH: "Beer: EUR 65.00, was EUR 6.50; deposit none",
    "stall prices tenfold.csv stall": "is 10 times the previous EUR 6.50",
    "stall open stall --prices tenfold.csv --cash-rounding 0.05 --printer lp0": "Cash would be rounded to EUR 0.05",
    "stall open other --name Marie --prices prices.csv": "new: Wine, EUR 5.50",
    "staff publish staff.csv --venue event": "new: Ben, with a generated PIN",
    DELIVER: "Bar A  Beer          0     +24               24",
    "venue enrol --from devices.csv --venue event --page codes.html --new-codes": "2 of 2 devices would get a code",
}


@pytest.mark.proves("C16")
@pytest.mark.parametrize("command", DRY_RUNS)
def test_a_dry_run_shows_the_list_and_changes_no_file(command):
    before = files()
    printed = tapmesh(f"{command} --dry-run")
    assert DRY_RUNS[command] in printed and re.search("Note: .*supplier", printed) and "Dry run: nothing" in printed
    assert not re.search(r"\b\d{4}\b|\w{5}-\w{5}-", printed), "no PIN or join code"
    assert files() == before


async def test_a_dry_run_sees_what_a_running_office_has_written():
    async with open_manager(Path("event")) as manager:
        current = manager.views.catalogue.current()
        newer = Catalogue((Product(1, "Beer", "", 700, None),), (current.digest,))
        await manager.append(Lane.CONTROL, Kind.CATALOGUE, newer.encode())
        assert "EUR 65.00, was EUR 7.00" in await trio.to_thread.run_sync(tapmesh, f"{PUBLISH} --dry-run")


@pytest.mark.parametrize("option", ["", "--dry-run"])
def test_a_dry_run_fails_like_the_real_run(option):
    bars = ", ".join(f"Bar {number}" for number in range(40))
    Path("bars.csv").write_text("product;price;bars\n" + "".join(f"Drink {one};3;{bars}\n" for one in range(130)))
    Path("long.csv").write_text(f"product;price;bars\nBeer;3;{'x' * 65}\n")
    Path("removal.csv").write_text("bar;product;number\nBar A;Beer;-1\n")
    Path("names.csv").write_text("name\n" + "".join(f"{'x' * 60}{number}\n" for number in range(500)))
    for command, cause in {
        "catalogue publish bars.csv --venue event": "Leave the column 'bars' empty",
        "stall open other --name Marie --prices bars.csv": "Of these, bars take",
        "stall prices long.csv stall": "Beer has a bar whose name exceeds 64 characters",
        "stall open missing/other --name Marie": "cannot create missing/other: No such file",
        "stock deliver removal.csv --venue event": "only 0 were delivered",
        "staff publish names.csv --venue event": "Shorten the names",
        "venue enrol --from devices.csv --venue event --page missing/codes.html": "cannot create missing/codes.html",
    }.items():
        assert cause in tapmesh(f"{command} {option}", status=2)
    tapmesh("venue edit --venue event --fiscal fr")
    assert "its VAT is missing" in tapmesh(f"{PUBLISH} {option}", status=2)
    assert beer_price("event") == beer_price("stall/office") == 650 and not Path("other").exists()


def test_only_a_workbook_may_exceed_the_size_limit_of_a_text_file():
    table = "".join(
        f"<table:table-row><table:table-cell office:value-type='string'><text:p>{text}</text:p></table:table-cell>"
        "</table:table-row>"
        for text in ("name", "Anna")
    )
    namespaces = " ".join(
        f"xmlns:{name}='urn:oasis:names:tc:opendocument:xmlns:{name}:1.0'" for name in ("office", "table", "text")
    )
    with zipfile.ZipFile("staff.ods", "w") as workbook:
        workbook.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        workbook.writestr("META-INF/manifest.xml", "<manifest/>")
        workbook.writestr(
            "content.xml",
            f"<office:document-content {namespaces}><office:body><office:spreadsheet><table:table table:name='Staff'>"
            f"{table}</table:table></office:spreadsheet></office:body></office:document-content>",
        )
        workbook.writestr("Pictures/logo.png", bytes(STAFF_CSV_BYTES_MAX))
    assert "new: Anna" in tapmesh("staff publish staff.ods --venue event --dry-run")
    Path("staff.csv").write_text("name\nAnna" + "\n" * STAFF_CSV_BYTES_MAX)
    assert f"exceeds {STAFF_CSV_BYTES_MAX} bytes" in tapmesh("staff publish staff.csv --venue event", status=2)


def test_dry_run_is_refused_for_a_single_device():
    before = files()
    tapmesh("venue enrol Tent --role reader --venue event --device tent --dry-run", status=2)
    assert files() == before


def test_a_script_is_warned_but_not_asked():
    assert "WARNING: the price of Beer, EUR 65.00, is 10 times" in tapmesh(PUBLISH)
    assert beer_price("event") == 6500
    printed = tapmesh(DELIVER)
    assert "'Bra A' (did you mean 'Bar A'?)" in printed and "Recorded 2 lines for Bar A, Bra A." in printed


def test_notes_are_repeated_for_an_unchanged_list_and_show_has_every_field():
    printed = tapmesh("catalogue publish prices.csv --venue event")
    assert re.search("Note: .*supplier", printed) and "Note: 'bar a' is read as 'Bar A'." in printed
    assert "The price list is unchanged: 3 products." in printed and "WARNING" not in printed
    details = "deposit Deposit (EUR 2.00); staff price EUR 3.00; 17:00-18:30 price EUR 5.00; bars Bar A\n"
    assert details in tapmesh("catalogue show --venue event")


def test_a_bar_whose_code_was_withdrawn_is_unknown():
    Path("new.csv").write_text("product;price;bars\nBeer;6,50;food + drinks / bar a\n")
    assert "bars Food + Drinks, Bar A, was Bar A" in tapmesh("catalogue publish new.csv --venue event")
    CliRunner().invoke(main, ["venue", "codes", "--venue", "event", "--withdraw", "Bar A"])
    assert "register is called 'bar a'" in tapmesh("catalogue publish new.csv --venue event")


def test_staff_changes_are_listed():
    tapmesh("staff publish staff.csv --venue event")
    Path("staff.csv").write_text("name;pin\nANNA;4712\nCarl;4713\n")
    assert tapmesh("staff publish staff.csv --venue event").splitlines()[:4] == [
        "ANNA: renamed from 'Anna'",
        "ANNA: new PIN from the list",
        "new: Carl, with the PIN from the list",
        "removed: Ben",
    ]


@pytest.mark.proves("C16")
@pytest.mark.parametrize("typed", ["n\n", "\n", "\x04"])
def test_declining_on_a_terminal_changes_nothing(typed, capsys):
    Path("outlier.csv").write_text("product;price\nBeer;650\nWine;5,50\nTea;3\n")
    stall = "stall open stall --prices tenfold.csv --cash-rounding 0.05"
    for command in (PUBLISH, DELIVER, stall, "stall open other --name Marie --prices outlier.csv"):
        status, output = on_terminal(command, typed)
        assert status == 2 and re.search(r"WARNING.*anyway\? \[y/N\]", output, re.DOTALL)
        assert "nothing was published or changed" in capsys.readouterr().err
    assert beer_price("event") == beer_price("stall/office") == 650 and not Path("other").exists()
    assert "No deliveries" in tapmesh("stock show --venue event")
    assert "rounded" not in tapmesh("venue show --venue stall/office")


@pytest.mark.parametrize(
    ("option", "streams", "is_asked"),
    [
        ("", ("stdin", "stdout"), True),
        ("--yes", ("stdin", "stdout"), False),
        ("", ("stdout",), False),
        ("", ("stdin",), False),
    ],
)
def test_a_list_is_published_when_confirmed_or_when_nobody_can_be_asked(option, streams, is_asked):
    status, output = on_terminal(f"{PUBLISH} {option}", "y\n" if is_asked else "n\n", streams)
    assert (status, "anyway?" in output, beer_price("event")) == (0, is_asked, 6500)
