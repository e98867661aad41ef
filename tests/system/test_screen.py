"""A bar that works with its screen alone: the real reader, an emulated wristband, and a real browser or terminal."""

from __future__ import annotations

import fcntl
import os
import pty
import struct
import subprocess
import sys
import termios
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import pytest
import trio

from mesh.core.kinds import Kind
from mesh.entries.sale import decode_sale
from mesh.entries.tap_body import decode_tap
from mesh.shell.storage.read_only import inspect_directory
from reader.display.translation import toml_template
from tests.browser import Socket
from tests.chromium import Chromium
from tests.fingers import Fingers
from tests.programs import PATIENCE_S, TREE, Line, Program, free_udp_port, run
from tests.system.wristbands import until_gone

READER, WRISTBAND, VENUE = "reader.cli:reader", "reader.cli_wristband:wristband", "mesh.commands.venue:venue"
CATALOGUE, STAFF = "mesh.commands.catalogue:catalogue", "mesh.commands.staff:staff"
STOCK = "mesh.commands.stock:stock"
ALONE = ("--no-mdns", "--listen", "127.0.0.1:0")
SOUND_ALLOWED = "--autoplay-policy=no-user-gesture-required"
ROLES: Final = ("--role", "reader", "--role", "till")
DRINKS: Final = "".join(f"Drink {n};{n},50;20;{'Beer' if n < 20 else 'Wine'};Cup\n" for n in range(1, 40))
PRICES: Final = f"product;price;vat;category;deposit\n{DRINKS}Fries;4,35;10;Food;\nCup;2;;;\n"


@pytest.fixture(scope="module")
def device(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An enrolled device that may sell and top up; a test leaves it as a bar leaves its reader."""
    directory = tmp_path_factory.mktemp("screen")
    event, made = directory / "event", directory / "bar"
    _done(VENUE, "init", event, "--name", "Test", "--zone", "north", "--per-tap-cap", "50")
    _done(VENUE, "enrol", "Bar A", *ROLES, "--venue", event, "--device", made)
    return made


@pytest.fixture(scope="module")
def register(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The same at a test event with a price list, a list of staff and a delivery: Anna's PIN is 4711."""
    directory = tmp_path_factory.mktemp("register")
    event, made, prices, people = (directory / name for name in ("event", "bar", "prices.csv", "staff.csv"))
    prices.write_text(PRICES, encoding="utf-8-sig")
    people.write_text("name,pin\nAnna,4711\n", encoding="utf-8")
    delivery = directory / "stock.csv"
    delivery.write_text("bar;product;number\nForest bar;Drink 1;5\nForest bar;Drink 2;99\n", encoding="utf-8")
    _done(VENUE, "init", event, "--name", "Test", "--zone", "north", "--per-tap-cap", "50", "--test-event")
    _done(CATALOGUE, "publish", prices, "--venue", event, "--no-mdns", "--interface", "127.0.0.1")
    _done(STAFF, "publish", people, "--venue", event, "--no-mdns", "--interface", "127.0.0.1")
    _done(STOCK, "deliver", delivery, "--venue", event, "--no-mdns", "--interface", "127.0.0.1")
    _done(VENUE, "enrol", "Forest bar", *ROLES, "--venue", event, "--device", made)
    return made


def _done(command: str, *arguments: str | Path) -> None:
    done = run(command, *arguments)
    assert done.returncode == 0, done.stderr


class Air:
    """Where this test's wristband is held to the reader."""

    def __init__(self, image: Path) -> None:
        self.port = free_udp_port()
        self._image, self._held = image, list[Program]()

    def hold(self, name: str = "band") -> None:
        """One wristband at a time; the one that was there is taken away."""
        self.end()
        image = self._image.with_name(name)
        band = Program(WRISTBAND, "run", "--port", str(self.port), "--image", image, "--json")
        self._held.append(band)
        band.until("ready")

    def hold_again(self, selling: Program, staff: Fingers, name: str = "band") -> Line:
        """The same wristband, once it was away: one that has paid does not pay again before."""
        self.end()
        until_gone(selling)
        self.hold(name)
        balance = selling.until("balance")
        staff.sees("plain", "BALANCE")  # What is touched for a screen that is over does not count.
        return balance

    def end(self) -> None:
        while self._held:
            self._held.pop().kill()


@pytest.fixture
def air(tmp_path: Path) -> Iterator[Air]:
    made = Air(tmp_path / "band")
    yield made
    made.end()


@pytest.fixture
def browser(require_program: Callable[[str], str], tmp_path: Path) -> Iterator[Chromium]:
    with Chromium(require_program("chromium"), tmp_path / "profile", SOUND_ALLOWED) as started:
        yield started


def reader(device: Path, nfc_port: int, page_port: int = 0, *options: str) -> Program:
    where = ("--dir", device, "--device", f"udp:127.0.0.1:{nfc_port}", "--screen", str(page_port))
    return Program(READER, "run", *where, "--json", *ALONE, *options)


def amounts_stored(device: Path) -> list[int]:
    look = inspect_directory(device)
    entries = [seen.entry for log in look.logs() for seen in look.entries(log)]
    return [decode_tap(e.body).amount_minor for e in entries if e is not None and e.kind == Kind.TAP]


def lines_sold(device: Path) -> list[list[tuple[int, int]]]:
    """Of each sale how many of what, and for how much."""
    look = inspect_directory(device)
    entries = [seen.entry for log in look.logs() for seen in look.entries(log)]
    sales = [decode_sale(entry.body) for entry in entries if entry is not None and entry.kind == Kind.SALE]
    return [[(line.quantity, line.gross_minor) for line in sale.order.lines] for sale in sales]


def sign_in_and_top_up(staff: Fingers, air: Air, selling: Program) -> None:
    """The page asks for the PIN by itself; then this guest gets EUR 40."""
    staff.reads("Your PIN")
    staff.type("1111")
    staff.touch("Sign in")
    staff.reads("obody has this PIN")
    staff.reads("Your PIN")
    staff.type("4711")
    staff.touch("Sign in")
    staff.reads("Anna sells here now.")
    staff.touch("More", "Top up")
    staff.type("40")
    staff.touch("OK")
    air.hold()
    staff.sees("green", "TOPPED UP")
    air.end()
    until_gone(selling)


@pytest.mark.proves("S2.17", "S3.1")
@pytest.mark.full
def test_a_register_sells_a_whole_evening_with_its_page_alone(register: Path, air: Air, browser: Chromium) -> None:
    with reader(register, air.port, 0, "--tablets", "127.0.0.1:0") as selling:
        selling.until("screen")
        staff = Fingers(browser.open((register / "screen.html").as_uri(), 800, 480))
        sign_in_and_top_up(staff, air, selling)

        # A common sale is two touches. The next order is typed while this guest pays, and stays as it is.
        staff.touch("Drink 1", "Pay")
        staff.sees("plain", "TO PAY")
        staff.touch("Drink 2", "Drink 2", "Drink 2", "Cup back", "More", "Take one off", "3 Drink 2", "Back")
        air.hold()
        staff.sees("green", "PAID")
        assert staff.text(".staff .say") == "Serve 1 Drink 1."
        assert staff.text(".sell .go span:last-child") == "7.00"
        air.end()
        until_gone(selling)
        staff.touch("Pay")
        staff.sees("plain", "TO PAY")

        # A part on one wristband, and the rest in cash: for that the drawer is opened first.
        staff.choose("Part")
        staff.type("4")
        staff.touch("OK")
        air.hold()
        staff.sees("plain", "STILL TO PAY")
        assert staff.text(".guest .sum") == "3.00"
        staff.touch("More", "Drawer", "Begin: what is in it")
        staff.type("100")
        staff.touch("OK")
        staff.choose("Cash")
        staff.choose("5")
        staff.sees("green", "PAID")
        assert "Change EUR 2.00" in staff.text(".staff .say")

        # Given back by line, and the day is counted.
        staff.touch("More", "Receipts", "2 Drink 2, 2 Cup, 1 Cup", "Give back: 1 Drink 2")
        staff.sees("plain", "TO GIVE BACK")
        staff.choose("Cash")
        staff.sees("green", "GIVEN BACK")
        staff.touch("More", "Drawer", "Count and close")
        staff.type("140.5")
        staff.touch("OK")
        staff.reads("Counted")
        staff.touch("Back")
        staff.touch("More", "Tablets", "Let a tablet in")
        staff.reads("Scan this with the tablet's camera")
        staff.touch("Back", "Back", "Back")
        staff.reads("Often")
        staff.reads("TEST")
        staff.reads("4 left")  # Of Drink 1.
        selling.type("quit")
        assert selling.wait() == 0, "a page that is open holds nobody up"
    assert lines_sold(register) == [[(1, 150), (1, 200)], [(2, 500), (2, 400), (-1, -200)], [(-1, -250)]]


@pytest.mark.proves("S2.17")
def test_bar_without_a_price_list_types_amounts_and_what_went_green_is_on_the_disk(
    device: Path, air: Air, browser: Chromium
) -> None:
    with reader(device, air.port) as selling:
        told = selling.until("screen")
        staff = Fingers(browser.open((device / "screen.html").as_uri()))
        staff.sees("plain", "READY")
        staff.touch("More", "Top up")
        staff.type("20")
        staff.touch("OK")
        air.hold()
        staff.sees("green", "TOPPED UP")
        air.end()
        until_gone(selling)
        staff.type("6.5")
        staff.touch("Pay")
        staff.sees("plain", "TO PAY")
        air.hold()
        staff.sees("green", "PAID")
        selling.kill()
    assert amounts_stored(device)[-2:] == [2000, 650]
    staff.reads("The reader does not answer")
    with reader(device, air.port, told["port"]) as again:
        again.until("screen")
        staff.type("51")
        staff.touch("Pay")
        staff.sees("red", "DECLINED")
        again.type("quit")
        assert again.wait() == 0, "a page that is open holds nobody up"


@pytest.mark.full
def test_till_without_a_keyboard_does_with_its_page_all_that_can_be_typed(
    device: Path, air: Air, browser: Chromium
) -> None:
    with reader(device, air.port) as selling:
        selling.until("screen")
        staff = Fingers(browser.open((device / "screen.html").as_uri()))

        def wristbands(what: str, typed: str = "") -> None:
            staff.touch("More", "Wristbands", what)
            staff.type(typed)

        staff.sees("plain", "READY")
        wristbands("New wristband")
        staff.touch("OK")
        staff.sees("plain", "NEW WRISTBAND")
        air.hold()
        staff.sees("green", "READY TO USE")
        air.hold_again(selling, staff)
        wristbands("New wristband", "5")
        staff.touch("OK")
        staff.sees("red", "DECLINED")
        staff.reads("in use already")
        staff.touch("More", "Top up")
        staff.type("20")
        staff.touch("OK")
        staff.sees("green", "TOPPED UP")
        air.hold_again(selling, staff)
        wristbands("Give money back", "1.50")
        staff.touch("OK")
        staff.sees("green", "GIVEN BACK")
        staff.reads("EUR 21.50 on your wristband.")
        number = air.hold_again(selling, staff)["wristband"]
        wristbands("Correct what it shows")
        staff.reads("shows all that the venue")

        wristbands("Replace a lost one", number.replace("-", ""))
        assert staff.text(".typed") == number
        air.end()
        staff.touch("OK")
        staff.sees("plain", "TO MOVE HERE")
        air.hold("new band")
        staff.sees("green", "READY TO USE")
        air.hold_again(selling, staff, "new band")
        wristbands("Pay all out in cash")
        staff.sees("green", "PAID OUT")
        assert staff.text(".guest .sum") == "21.50"


@pytest.mark.proves("S1.22")
@pytest.mark.full
def test_reader_without_any_peer_shows_what_one_with_peers_shows(device: Path, air: Air, tmp_path: Path) -> None:
    first, second, other = (tmp_path / name for name in ("first", "second", "other"))
    for made in (first, second, other):
        _done(VENUE, "enrol", f"The {made.name}", *ROLES, "--venue", device.parent / "event", "--device", made)

    async def evening(selling: Program, band: str) -> list[dict[str, Any]]:
        """Every state of a screen from opening over a top-up and a sale to a decline, but for its number and clock."""
        told = selling.until("screen")
        page, seen = await Socket.open(told["port"], told["address"].rpartition("#")[2]), list[dict[str, Any]]()

        async def until(word: str) -> None:
            while (state := await page.state())["word"] != word:
                pass
            seen.append({name: value for name, value in state.items() if name not in {"number", "ms"}})

        async with page.stream:
            await until("READY")
            selling.type("topup 20.00")
            await until("TO TOP UP")
            air.hold(band)
            await until("TOPPED UP")
            for typed, word in (("sale 6.50", "PAID"), ("sale 49", "DECLINED")):
                air.end()
                until_gone(selling)
                air.hold(band)
                selling.type(typed)
                await until(word)
            air.end()
        return seen

    with reader(first, air.port) as alone:
        without = trio.run(evening, alone, "one")
    with Program("mesh.commands.node:node", "run", "--dir", other, "--zone", "north", "--json", *ALONE) as peer:
        address = f"127.0.0.1:{peer.until('ready')['port']}"
        with reader(second, air.port, 0, "--peer", address) as linked:
            peer.until("met")
            with_peer = trio.run(evening, linked, "two")
    assert without == with_peer


def test_page_speaks_the_venues_language_and_standard_output_english(device: Path, air: Air, tmp_path: Path) -> None:
    printed = run(READER, "texts")
    assert printed.stdout == toml_template()
    file, wrong = tmp_path / "german.toml", tmp_path / "wrong.toml"
    file.write_text(printed.stdout.replace('"READY" = ""', '"READY" = "BEREIT"'), encoding="utf-8")
    wrong.write_text('"Serve {0}." = "Ausgeben."\n', encoding="utf-8")
    refused = run(READER, "run", "--dir", device, "--device", "none", "--texts", wrong, *ALONE)
    assert refused.returncode != 0 and "line 1: {0} is missing" in " ".join(refused.stderr.split())

    async def word(told: Line) -> str:
        page = await Socket.open(told["port"], told["address"].rpartition("#")[2])
        async with page.stream:
            return str((await page.state())["word"])

    with reader(device, air.port, 0, "--texts", str(file)) as selling:
        assert trio.run(word, selling.until("screen")) == "BEREIT"
        selling.type("cancel")
        assert selling.until("amber")["staff"].startswith("There is no order to cancel.")


@pytest.mark.full
def test_browser_that_allows_no_sound_says_so_and_one_touch_anywhere_is_enough(
    device: Path, air: Air, require_program: Callable[[str], str], tmp_path: Path
) -> None:
    with reader(device, air.port) as selling, Chromium(require_program("chromium"), tmp_path / "strict") as browser:
        staff = Fingers(browser.open(selling.until("screen")["address"]))
        staff.reads("Touch for sound")
        staff.type("1")
        staff.page.until("!document.body.innerText.includes('Touch for sound')")


@pytest.mark.full
def test_terminal_is_filled_with_the_same_words_and_given_back(device: Path, air: Air) -> None:
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
    code = "from reader.cli import reader; reader()"
    options = ["run", "--dir", str(device), "--device", f"udp:127.0.0.1:{air.port}", "--view", *ALONE]
    environment = {**os.environ, "PYTHONPATH": str(TREE), "TERM": "xterm"}
    process = subprocess.Popen(
        [sys.executable, "-c", code, *options], stdin=theirs, stdout=theirs, stderr=theirs, env=environment
    )
    os.close(theirs)
    seen = b""

    def until(words: str) -> None:
        nonlocal seen
        while words.encode() not in seen:
            seen += os.read(ours, 65536)
        seen = seen.partition(words.encode())[2]

    until("R E A D Y")
    os.write(ours, b"topup 5.00\n")
    until("T O   T O P   U P")
    air.hold()
    until("T O P P E D   U P")
    until("\a")
    os.write(ours, b"quit\n")
    until("\x1b[?1049l")
    assert process.wait(timeout=PATIENCE_S) == 0
    os.close(ours)


def test_view_without_a_terminal_says_what_it_needs(device: Path) -> None:
    refused = run(READER, "run", "--dir", device, "--device", "udp:127.0.0.1:1", "--view", *ALONE)
    assert refused.returncode == 2 and "--view fills the terminal" in refused.stderr
