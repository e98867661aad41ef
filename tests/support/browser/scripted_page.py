"""The real page with a scripted reader, for layout tests and screenshots.

The page's files are served on loopback. Only the WebSocket and the JSON routes are stubbed, in the browser.
"""

import json
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.resources import files
from typing import Final

from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.formats.currency import Currency
from mesh.web.pages import SHARED_FILES
from reader.display.panel_parts import CheckoutStatus, Choice, Light, NightStatus, Panel, ScreenState
from reader.display.translation import ENGLISH, Translator
from reader.screen.outcomes import Outcome
from reader.screen.page_protocol import (
    CATALOGUE_PATH,
    FILES,
    ReceiptSummary,
    RegisterInfo,
    encode_about,
    encode_catalogue,
    encode_outcomes,
    encode_prices,
    encode_receipts,
    encode_state,
)
from tests.support.browser.chromium import Chromium, Page
from tests.support.wording import Headline, Prompt

EUR: Final = Currency("EUR", 2)
READER: Final = """
  said = [];
  answers = {};
  WebSocket = class {
    static OPEN = 1;
    readyState = 1;
    constructor() { globalThis.reader = this; }
    send(text) {
      const [, id, command] = text.match(/^(?:do [0-9]+|new [0-9]+ ([0-9a-f]+)\\S*) (.*)/) ?? [];
      if (command) said.push(command);
      globalThis.orderId = id ?? globalThis.orderId;
    }
    close() {}
  };
  const over = fetch;
  fetch = async (path, ...rest) => (path in answers ? new Response(answers[path]) : over(path, ...rest));
"""
_TYPES: Final = {"html": "text/html", "css": "text/css", "js": "text/javascript"}


class _Files(BaseHTTPRequestHandler):
    texts = ENGLISH

    def do_GET(self) -> None:
        path = self.path.partition("?")[0]
        package, name = (
            ("mesh.web", SHARED_FILES[path]) if path in SHARED_FILES else ("reader.screen", FILES.get(path, ""))
        )
        if path == CATALOGUE_PATH:
            name, body = path, encode_catalogue(self.texts)
        elif name:
            body = files(package).joinpath(name).read_bytes()
        else:
            self.send_error(404)
            return
        self.send_response(200)
        self.send_header("content-type", f"{_TYPES[name.rpartition('.')[2]]}; charset=utf-8")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Suppress request logging."""


class StillPage:
    """An open page, with methods to send it panels and to collect its commands."""

    def __init__(self, page: Page, texts: Translator = ENGLISH) -> None:
        self.page, self._texts = page, texts
        self._number = 0

    def says(
        self,
        panel: Panel,
        seconds: float | None = None,
        change_minor: int | None = None,
        night: NightStatus | None = None,
        *,
        is_top_up: bool = False,
    ) -> None:
        """The reader shows this."""
        self._number += 1
        due = EUR.parse(panel.amount) if "cash" in panel.choices else None
        checkout = CheckoutStatus(cash_due_minor=due, change_minor=change_minor, has_top_up_receipt=is_top_up)
        state = ScreenState(
            self._number, panel, None, "", EUR, seconds, checkout=checkout, night=night or NightStatus("Night 1")
        )
        self.receive(encode_state(state, self._texts.translate))

    def resize(self, width: int, height: int) -> None:
        """The page learns of its new size only in the next frame, and then draws itself again."""
        self.page.resize(width, height)
        self.page.next_frame()

    def answers(self, outcome: Outcome) -> None:
        """The reader reports this outcome for the latest order."""
        self.receive(encode_outcomes({bytes.fromhex(self.page.run("orderId")): outcome}))

    def receive(self, message: str) -> None:
        self.page.run(f"reader.onmessage({{data: {json.dumps(message)}}})")

    @property
    def said(self) -> list[str]:
        """The commands that staff gave, since this was asked last."""
        found: list[str] = self.page.run("said.splice(0)")
        return found


@contextmanager
def still_page(
    browser: Chromium,
    products: Sequence[Product] = (),
    about: RegisterInfo | None = None,
    size: tuple[int, int] = (1280, 800),
    look: dict[str, str] | None = None,
    often: Sequence[int] = (),
    receipts: Sequence[ReceiptSummary] = (),
    texts: Translator = ENGLISH,
) -> Iterator[StillPage]:
    """A page that sells these products."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), type("_Files", (_Files,), {"texts": texts}))
    serving = threading.Thread(target=partial(server.serve_forever, 0.01), daemon=True)
    serving.start()
    catalogue = Catalogue(tuple(products), digest=b"\1" * 32) if products else None
    name = "" if catalogue is None else catalogue.digest.hex()[:16]
    may = (Choice.SALE, Choice.TOP_UP, Choice.REFUND, Choice.PAYOUT, Choice.CORRECT, Choice.ISSUE, Choice.REISSUE)
    about = about or RegisterInfo(
        "Forest bar", 22 * 60 + 47, False, 41250, "", False, may, ("cash", "card"), list=name, has_open_drawer=True
    )
    answers = {
        "/about": encode_about(about),
        "/prices": encode_prices(catalogue, often),
        "/receipts": encode_receipts(receipts),
    }
    kept = f"localStorage.setItem('look', {json.dumps(json.dumps(look or {}))})"
    try:
        page = browser.open("about:blank", *size)
        page.call("Page.enable")
        source = f"{READER} answers = {json.dumps(answers)}; try {{ {kept} }} catch {{}}"
        page.call("Page.addScriptToEvaluateOnNewDocument", source=source)
        origin = f"http://127.0.0.1:{server.server_port}"  # An earlier test in this browser may have had the same port.
        page.call("Storage.clearDataForOrigin", origin=origin, storageTypes="local_storage")
        page.call("Page.navigate", url=f"{origin}/#key")
        page.until("document.querySelector('.clock').textContent === '22:47'")
        made = StillPage(page, texts)
        made.says(Panel(Light.PLAIN, Headline.READY, attendee=f"{Prompt.TAP_WRISTBAND}.", choices=(*may, Choice.VOID)))
        yield made
        browser.call("Target.closeTarget", targetId=page.call("Target.getTargetInfo")["targetInfo"]["targetId"])
    finally:
        server.shutdown()
        server.server_close()
        serving.join()
