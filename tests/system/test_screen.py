"""A real reader operated through its screen, in a browser or a terminal."""

import fcntl
import os
import pty
import re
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
from mesh.payments.entries.sale import decode_sale
from mesh.payments.entries.tap_body import decode_tap
from reader.display.translation import export_po
from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.deadline import DEADLINE_S
from tests.support.devices.stored_logs import inspect_directory
from tests.support.hardware.wristbands import until_gone
from tests.support.manager_pin import manager_pin
from tests.support.network.http_clients import Socket
from tests.support.paths import TREE
from tests.support.processes.commands import CATALOGUE, NODE, READER, STAFF, STOCK, WRISTBAND
from tests.support.processes.deployment import Reader, create_office, enrol, publish_list
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.processes.programs import Line, Program, free_udp_port, run, unwrap
from tests.support.wording import Button, Headline, Prompt, ShiftNotice

__all__ = ["hold_panels"]

NETWORK_OPTIONS = ("--no-mdns", "--listen", "127.0.0.1:0")
SOUND_ALLOWED = "--autoplay-policy=no-user-gesture-required"
DRINKS: Final = "".join(f"Drink {n};{n},50;20;{'Beer' if n < 20 else 'Wine'};Cup\n" for n in range(1, 40))
PRICES: Final = f"product;price;vat;category;deposit\n{DRINKS}Fries;4,35;10;Food;\nCup;2;;;\n"


@pytest.fixture(scope="module")
def device(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An enrolled reader and till, shared by the tests of this module."""
    return enrol(create_office(tmp_path_factory.mktemp("screen") / "event"), "Bar A", "reader", "till")


@pytest.fixture(scope="module")
def register(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A register at a test event with prices, staff and stock. Anna's PIN is 4711."""
    office = create_office(tmp_path_factory.mktemp("register") / "event", "--test-event")
    publish_list(office, CATALOGUE, "\N{BYTE ORDER MARK}" + PRICES)
    publish_list(office, STAFF, "name,pin\nAnna,4711\n")
    publish_list(office, STOCK, "bar;product;number\nForest bar;Drink 1;5\nForest bar;Drink 2;99\n")
    return enrol(office, "Forest bar", "reader", "till")


class NfcField:
    """The reader's emulated NFC field."""

    def __init__(self, image: Path) -> None:
        self.port = free_udp_port()
        self._image, self._held = image, list[Program]()

    def present(self, name: str = "band") -> None:
        """Present a wristband in place of the current one."""
        self.end()
        image = self._image.with_name(name)
        band = Program(WRISTBAND, "run", "--port", str(self.port), "--image", image, "--json")
        self._held.append(band)
        band.until("ready")

    def present_again(self, selling: Program, staff: Fingers, name: str = "band") -> Line:
        """Remove the wristband and present it again, so that it can pay again."""
        self.end()
        until_gone(selling)
        self.present(name)
        balance = selling.until("balance")
        staff.sees("plain", Headline.BALANCE)  # Touches on an outdated screen are ignored.
        return balance

    def end(self) -> None:
        while self._held:
            self._held.pop().kill()


@pytest.fixture
def field(tmp_path: Path) -> Iterator[NfcField]:
    made = NfcField(tmp_path / "band")
    yield made
    made.end()


@pytest.fixture
def browser(require_program: Callable[[str], str], tmp_path: Path) -> Iterator[Chromium]:
    with Chromium(require_program("chromium"), tmp_path / "profile", SOUND_ALLOWED) as started:
        yield started


def reader(device: Path, nfc_port: int, page_port: int = 0, *options: str) -> Program:
    where = ("--dir", device, "--device", f"udp:127.0.0.1:{nfc_port}", "--screen", str(page_port))
    return Program(READER, "run", *where, "--json", *NETWORK_OPTIONS, *options)


def amounts_stored(device: Path) -> list[int]:
    look = inspect_directory(device)
    entries = [seen.entry for log in look.logs() for seen in look.entries(log)]
    return [decode_tap(e.body).amount_minor for e in entries if e is not None and e.kind == Kind.TAP]


def lines_sold(device: Path) -> list[list[tuple[int, int]]]:
    """Return the (quantity, gross amount) lines of each sale."""
    look = inspect_directory(device)
    entries = [seen.entry for log in look.logs() for seen in look.entries(log)]
    sales = [decode_sale(entry.body) for entry in entries if entry is not None and entry.kind == Kind.SALE]
    return [[(line.quantity, line.gross_minor) for line in sale.order.lines] for sale in sales]


def enter_float(staff: Fingers, amount: str) -> None:
    staff.reads(Prompt.OPENING_FLOAT)
    staff.type(amount)
    staff.touch("OK")


def sign_in_and_top_up(staff: Fingers, field: NfcField, selling: Program) -> None:
    """Sign in at the PIN prompt, and top up EUR 40."""
    staff.reads(Prompt.ENTER_PIN)
    staff.type("1111")
    staff.touch(Button.SIGN_IN)
    staff.reads("rong PIN")
    staff.reads(Prompt.ENTER_PIN)
    staff.type("4711")
    staff.touch(Button.SIGN_IN)
    staff.reads(ShiftNotice.SIGNED_IN.format(name="Anna"))
    staff.touch(Button.MORE, Button.TOP_UP)
    staff.type("40")
    staff.touch("OK")
    enter_float(staff, "60")
    field.present()
    staff.sees("green", Headline.TOPPED_UP)
    field.end()
    until_gone(selling)


def refund_one_line(staff: Fingers) -> None:
    staff.touch(Button.MORE, "Receipts", "Find by number")
    staff.type("999")
    staff.touch("OK")
    staff.reads("Receipt 999 was not found at this register.")
    staff.type("1")
    staff.touch("OK")
    staff.reads("Receipt 1, ")
    staff.touch("Back")
    staff.touch(Button.MORE, "Receipts", "2 Drink 2, 2 Cup, 1 Cup back", "Refund 1 Drink 2")
    staff.reads("It was paid in cash.")
    expire_panels()
    staff.sees("plain", Headline.REFUND)
    staff.choose(Button.CASH)
    staff.sees("green", Headline.REFUNDED)


def close_and_open(staff: Fingers, selling: Program) -> None:
    """Close the night with the button that follows a count, then open and close the next from the menu."""
    staff.choose("Close night 1")
    selling.until("closed")
    staff.sees("plain", Headline.NIGHT_CLOSED)
    staff.reads(Prompt.ENTER_PIN)
    staff.type("4711")
    staff.touch(Button.SIGN_IN)
    staff.reads(ShiftNotice.SIGNED_IN.format(name="Anna"))
    staff.reads("Which night is it?")
    staff.touch("Open night 2")
    staff.reads("Night 2 is open.")
    staff.touch(Button.MORE, Button.CASH_DRAWER, "Close the night")
    staff.reads(ShiftNotice.NIGHT_CLOSED.format(night=2))
    staff.reads(Prompt.ENTER_PIN)
    staff.touch(Button.BACK)


@pytest.mark.proves("S2.17", "S3.1")
@pytest.mark.journey
def test_a_register_sells_a_whole_evening_with_its_page_alone(
    register: Path, field: NfcField, browser: Chromium
) -> None:
    with reader(register, field.port, 0, "--tablets", "127.0.0.1:0") as selling:
        selling.until("screen")
        staff = Fingers(browser.open((register / "screen.html").as_uri(), 800, 480))
        sign_in_and_top_up(staff, field, selling)

        # A common sale is two touches. The next order is typed while this guest pays, and stays as it is.
        staff.touch("Drink 1", Button.PAY)
        staff.sees("plain", Headline.TO_PAY)
        staff.touch("Drink 2", "Drink 2", "Drink 2", "Cup back", Button.MORE, "Remove item", "3 Drink 2", Button.BACK)
        field.present()
        staff.sees("green", Headline.PAID)
        assert staff.text(".staff .say") == Prompt.SERVE.format(items="1 Drink 1")
        assert staff.text(".sell .go span:last-child") == "7.00"
        field.end()
        until_gone(selling)
        staff.touch(Button.PAY)
        staff.sees("plain", Headline.TO_PAY)

        # A part on one wristband, and the rest in cash.
        staff.choose("Split")
        staff.type("4")
        staff.touch("OK")
        field.present()
        staff.sees("plain", Headline.STILL_TO_PAY)
        assert staff.text(".guest .sum") == "3.00"
        staff.choose("5")
        staff.sees("green", Headline.PAID)
        assert "Change EUR 2.00" in staff.text(".staff .say")
        field.end()
        until_gone(selling)

        refund_one_line(staff)
        staff.touch(Button.MORE, "Tablets", "Pair a tablet")
        staff.reads("Scan this with the tablet's camera")
        staff.touch(Button.BACK, Button.BACK, Button.BACK)
        staff.touch(Button.MORE, Button.CASH_DRAWER, Button.COUNT_AND_CLOSE)
        staff.type("140.5")
        staff.touch("OK", Button.END_SHIFT)
        staff.reads("Counted")
        staff.touch("Continue", "Keep the night open")
        close_and_open(staff, selling)
        staff.reads("Popular")
        staff.reads("TEST")
        staff.reads("4 left")  # Of Drink 1.
        selling.type("quit")
        assert selling.wait() == 0, "a page that is open holds nobody up"
    assert lines_sold(register) == [[(1, 150), (1, 200)], [(2, 500), (2, 400), (-1, -200)], [(-1, -250)]]


@pytest.mark.proves("S2.17")
def test_keypad_sales_are_durable_once_approved(device: Path, field: NfcField, browser: Chromium) -> None:
    with reader(device, field.port) as selling:
        screen = selling.until("screen")
        staff = Fingers(browser.open((device / "screen.html").as_uri()))
        staff.sees("plain", Headline.READY)
        staff.touch(Button.MORE, Button.TOP_UP)
        staff.type("20")
        staff.touch("OK")
        enter_float(staff, "100")
        field.present()
        staff.sees("green", Headline.TOPPED_UP)
        field.end()
        until_gone(selling)
        staff.type("6.5")
        staff.touch("Sale")
        staff.sees("plain", Headline.TO_PAY)
        field.present()
        staff.sees("green", Headline.PAID)
        selling.kill()
    assert amounts_stored(device)[-2:] == [2000, 650]
    staff.reads("The register is not responding")
    with reader(device, field.port, screen["port"]) as again:
        again.until("screen")
        # If the kill preceded the record that PAID was shown, it is shown again and the wristband must leave first.
        again.until("green", "balance")
        field.present_again(again, staff)
        staff.type("51")
        staff.touch("Sale")
        staff.sees("red", Headline.DECLINED)
        again.type("quit")
        assert again.wait() == 0, "a page that is open holds nobody up"


@pytest.mark.full
def test_page_offers_every_wristband_operation(
    device: Path, field: NfcField, browser: Chromium, tmp_path: Path
) -> None:
    desk = tmp_path / "desk"  # Another test may have opened the shared device's drawer.
    enrol(device.parent / "event", "Desk", "reader", "till", directory=desk)
    with reader(desk, field.port) as selling:
        selling.until("screen")
        staff = Fingers(browser.open((desk / "screen.html").as_uri()))

        def wristbands(what: str, typed: str = "") -> None:
            staff.touch(Button.MORE, Button.WRISTBANDS, what)
            staff.type(typed)

        def enter_pin() -> None:
            staff.reads("Manager's PIN")
            staff.touch(*manager_pin(device.parent / "event"), "OK")

        staff.sees("plain", Headline.READY)
        wristbands("New wristband")
        staff.touch("OK")
        staff.sees("plain", "NEW WRISTBAND")
        field.present()
        staff.sees("green", "READY TO USE")
        field.present_again(selling, staff)
        wristbands("New wristband", "5")
        staff.touch("OK")
        enter_float(staff, "100")
        staff.sees("red", Headline.DECLINED)
        staff.reads("already in use")
        staff.touch(Button.MORE, Button.TOP_UP)
        staff.type("20")
        staff.touch("OK")
        staff.sees("green", Headline.TOPPED_UP)
        field.present_again(selling, staff)
        wristbands("Credit without receipt", "1.50")
        staff.touch("OK", "Overcharged")
        staff.sees("green", Headline.CREDITED)
        staff.reads("Your balance: EUR 21.50")
        number = field.present_again(selling, staff)["wristband"]
        wristbands("Sync balance")
        staff.reads("already up to date")

        wristbands("Replace wristband", number.replace("-", ""))
        assert staff.text(".typed") == number
        field.end()
        staff.touch("OK")
        enter_pin()
        staff.sees("plain", Headline.BALANCE_TRANSFER)
        field.present("new band")
        staff.sees("green", "READY TO USE")
        field.present_again(selling, staff, "new band")
        wristbands("Payout")
        staff.sees("red", Headline.DECLINED)
        enter_pin()
        staff.sees("green", "PAID OUT")
        assert staff.text(".guest .sum") == "21.50"


@pytest.mark.proves("S1.22")
@pytest.mark.full
def test_screen_is_the_same_with_and_without_peers(device: Path, field: NfcField, tmp_path: Path) -> None:
    first, second, other = (tmp_path / name for name in ("first", "second", "other"))
    for made in (first, second, other):
        enrol(device.parent / "event", f"The {made.name}", "reader", "till", directory=made)

    async def evening(selling: Program, band: str) -> list[dict[str, Any]]:
        """Return the screen states of a top-up, a sale and a decline, without sequence numbers, times and ids."""
        screen = selling.until("screen")
        page, seen = await Socket.open(screen["port"], screen["address"].rpartition("#")[2]), list[dict[str, Any]]()

        async def until(word: str) -> None:
            while (state := await page.state())["word"] != word:
                pass
            state["staff"] = re.sub(r"[0-9a-f]{4}-[0-9a-f]{4}", "NUMBER", state["staff"])
            seen.append(
                {
                    name: value
                    for name, value in state.items()
                    if name not in {"number", "ms", "open_order", "paid_order"}
                }
            )

        async with page.stream:
            await until(Headline.READY)
            selling.type("topup 20.00")
            await until("TOP-UP")
            field.present(band)
            await until(Headline.TOPPED_UP)
            for typed, word in (("sale 6.50", Headline.PAID), ("sale 49", Headline.DECLINED)):
                field.end()
                until_gone(selling)
                field.present(band)
                selling.type(typed)
                await until(word)
            field.end()
        return seen

    with reader(first, field.port) as alone:
        without = trio.run(evening, alone, "one")
    with Program(NODE, "run", "--dir", other, "--zone", "north", "--json", *NETWORK_OPTIONS) as peer:
        address = f"127.0.0.1:{peer.until('ready')['port']}"
        with reader(second, field.port, 0, "--peer", address) as linked:
            peer.until("met")
            with_peer = trio.run(evening, linked, "two")
    assert without == with_peer


@pytest.mark.full
def test_page_speaks_the_venues_language_and_standard_output_english(
    device: Path, field: NfcField, tmp_path: Path
) -> None:
    printed = run(READER, "texts")
    assert printed.stdout == export_po()
    file, wrong = tmp_path / "german.toml", tmp_path / "wrong.toml"
    file.write_text(f'"{Headline.READY}" = "BEREIT"\n', encoding="utf-8")
    wrong.write_text('"Serve {0}." = "Ausgeben."\n', encoding="utf-8")
    refused = run(READER, "run", "--dir", device, "--device", "none", "--texts", wrong, *NETWORK_OPTIONS)
    assert refused.returncode != 0 and "line 1: {0} is missing" in unwrap(refused.stderr)

    async def word(screen: Line) -> str:
        page = await Socket.open(screen["port"], screen["address"].rpartition("#")[2])
        async with page.stream:
            return str((await page.state())["word"])

    with reader(device, field.port, 0, "--texts", str(file)) as selling:
        assert trio.run(word, selling.until("screen")) == "BEREIT"
        assert selling.request("cancel", "amber")["staff"].startswith("There is no order to cancel.")


@pytest.mark.full
def test_blocked_sound_is_shown_and_enabled_by_any_touch(
    device: Path, field: NfcField, require_program: Callable[[str], str], tmp_path: Path
) -> None:
    with reader(device, field.port) as selling, Chromium(require_program("chromium"), tmp_path / "strict") as browser:
        staff = Fingers(browser.open(selling.until("screen")["address"]))
        staff.reads("Touch the screen to turn on sound")
        staff.page.run("const { resume } = AudioContext.prototype")
        staff.page.run("void (AudioContext.prototype.resume = function () { return resume.call(window.audio = this) })")
        staff.type("1")
        staff.page.until(
            "audio.state === 'running' && !document.body.innerText.includes('Touch the screen to turn on sound')"
        )


@pytest.mark.full
def test_terminal_view_shows_the_same_states_and_restores_the_screen(device: Path, field: NfcField) -> None:
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
    code = "from reader.cli import reader; reader()"
    options = ["run", "--dir", str(device), "--device", f"udp:127.0.0.1:{field.port}", "--view", *NETWORK_OPTIONS]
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
    until("T O P - U P")
    field.present()
    until("T O P P E D   U P")
    until("\a")
    os.write(ours, b"quit\n")
    until("\x1b[?1049l")
    assert process.wait(timeout=DEADLINE_S) == 0
    os.close(ours)


def test_view_without_a_terminal_says_what_it_needs(device: Path) -> None:
    refused = run(READER, "run", "--dir", device, "--device", "udp:127.0.0.1:1", "--view", *NETWORK_OPTIONS)
    assert refused.returncode == 2 and "--view requires a terminal" in refused.stderr


WATCH_PREVIEW = """(() => {
  window.preview = document.querySelector(".preview");
  const observer = new MutationObserver(() => (window.wasRevealed ||= preview.matches(".revealed")));
  observer.observe(preview, { attributes: true });
})()"""


def picture_of_card(page):
    box = page.run("document.querySelector('.card').getBoundingClientRect().toJSON()")
    clip = {"x": 2, "y": 2, "width": box["width"] - 4, "height": box["height"] - 4, "scale": 1}
    return page.call("Page.captureScreenshot", format="png", clip=clip)["data"]


@pytest.mark.full
def test_result_that_was_laid_out_in_advance_is_invisible_until_it_is_real(tmp_path, stack, browser):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, PRICES)
    bar = Reader(enrol(office, "Bar A", "reader", "till"), stack)
    bar.start("--screen", "0").first("screen")
    page = browser.open((bar.directory / "screen.html").as_uri(), 800, 480)
    staff = Fingers(page)
    bar.tap("topup 20")
    staff.touch("Drink 1", Button.PAY)
    staff.sees("plain", Headline.TO_PAY)
    page.run(WATCH_PREVIEW)
    bar.present("band", "--tear-after", "0")
    page.until("document.querySelector('.faces').dataset.light === 'amber'")
    torn = picture_of_card(page)
    page.run("preview.hidden = true")
    assert picture_of_card(page) == torn and not page.run(
        f"!!window.wasRevealed || document.body.innerText.includes({Headline.PAID!r})"
    )

    page.run("preview.hidden = false")
    bar.present("band")
    staff.sees("green", Headline.PAID)
    paid = picture_of_card(page)
    assert page.run("wasRevealed && !preview.matches('.revealed')")
    page.run("preview.style.opacity = 1; document.querySelector('.faces').style.visibility = 'hidden'")
    assert picture_of_card(page) == paid != torn
