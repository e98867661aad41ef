"""`tapmesh office` in a thread of this process, and a client that fills in its forms as a browser would."""

import re
import ssl
import threading
import time
from contextlib import closing, contextmanager
from html.parser import HTMLParser

import httpx2
import trio

from gateway.office.cli import serve_office
from gateway.office.office import Office
from gateway.office.sharing import CERTIFICATE_FILE
from mesh.advice import use_advice
from mesh.commands.advice import PAYMENT_ADVICE
from mesh.office.join_server import JoinServerOptions
from mesh.shell.net.network import Endpoint, NetworkSettings
from tests.support.deadline import DEADLINE_S

COMMAND_ONLY = (
    "board setup|cases credit-top-up|device load|doctor|fiscal status|gateway (dead-letters|resend)|"
    "guest-page run|log |office|"
    "payouts (confirm|cancel .*--not-submitted)|plan|settlement (show|summary)|status|traders verify|"
    "venue restore FILE DIRECTORY|"
    "venue revoke --(list|help|exclude-payouts)|wristband personalise|join CODE|reader open"
)
"""What the office cannot do. Every page that a test opens is checked for any other command."""
JARGON = re.compile(r"\b([Bb]ranch|[Rr]eissu|(of|from) \d+ bars?\b(?! night)|(?<![.\d])(?<!JPY )\d+ (other )?bars\b)")
"""Nor may any page have these words, or count registers as bars."""


def read_join_slip(text):
    """Return the office's port and the join code from the text of the page that issued it."""
    return re.search(r"ADDRESS:(\d+).* ((?:\w{5}-){4}\w{5})", text).groups()


class Document(HTMLParser):
    """A response. `forms` has the action and the (name, value) pairs that each form would submit untouched."""

    def __init__(self, response):
        super().__init__()
        self.status, self.body, self.headers = response.status_code, response.content, response.headers
        self.url, self.html = response.url, response.text if "html" in response.headers["content-type"] else ""
        self.forms, self.links, self._words, self._select = [], [], [], None
        self._is_in_amount = False
        self.help = None  # Apart from the links, because it exists only after `make docs`.
        self.feed(self.html)
        self.text = " ".join(" ".join(self._words).split())

    def handle_data(self, data):
        if self._is_in_amount:
            self._words[-1] += data
        elif self.lasttag != "style":
            self._words.append(data)

    def handle_endtag(self, tag):
        if tag == "data":
            self._is_in_amount = False

    def handle_starttag(self, tag, attrs):
        attrs = dict(attrs)
        if attrs.get("id") == "help":
            self.help = attrs["href"]
        elif tag == "data":  # Its currency, digits and decimals are styled separately.
            self._words.append("")
            self._is_in_amount = True
        elif tag == "a":
            self.links.append(attrs.get("href"))
        elif tag == "form":
            self.forms.append((attrs.get("action"), {}))
        elif tag == "select":
            self._select = attrs["name"]
        elif tag == "datalist":
            self._select = None
        elif tag == "input" and attrs["name"] == "cell":  # The price list's table is read like text.
            if attrs.get("type") != "checkbox" or "checked" in attrs:
                self._words.append(attrs.get("value") or "")
        elif tag == "option" and self._select and ("selected" in attrs or self._select not in self.forms[-1][1]):
            self.forms[-1][1][self._select] = [attrs["value"]]
        elif tag == "input" and (attrs.get("type") not in {"file", "checkbox", "radio"} or "checked" in attrs):
            self.forms[-1][1].setdefault(attrs["name"], []).append(attrs.get("value") or "")

    def fields(self, action):
        return next(fields for target, fields in self.forms if target == action)


class OfficeBrowser:
    def __init__(self, address, office=None, certificate=None):
        self.origin, _, self.token = address.replace("?pair", "").partition("/#")
        self.office = office
        no_roots = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # They are slow to load.
        if self.origin.startswith("https:"):
            no_roots.load_verify_locations(certificate or office.venue / CERTIFICATE_FILE)
        self.http = httpx2.Client(
            base_url=self.origin, follow_redirects=True, timeout=DEADLINE_S, trust_env=False, verify=no_roots
        )
        self.first_page = self.post("/sign-in", {"token": self.token})

    def close(self):
        self.http.close()

    def get(self, path):
        return self._finished(self.http.get(path))

    def walk(self, *start):
        """Yield the address and the document of each page that links lead to, but no manual or other language."""
        addresses = list(start)
        for address in addresses:
            yield address, (page := self.get(address))
            links = {link.partition("#")[0] for link in page.links if re.match("/(?!help/|.*[?&]lang=)", link)}
            addresses += sorted(links.difference(addresses))

    def post(self, action, fields, files=None):
        return self._finished(self.http.post(action, data=fields, files=files, headers={"origin": self.origin}))

    def submit(self, document, action, /, **values):
        """Submit the first form with this action. Bytes are uploaded as a file, and None clears a checkbox."""
        files = {name: ("upload", value) for name, value in values.items() if isinstance(value, bytes)}
        fields = document.fields(action) | values
        texts = {name: value for name, value in fields.items() if name not in files and value is not None}
        return self.post(action, texts, files or None)

    def confirm(self, preview):
        return self.submit(preview, "/confirm")

    def invite(self, name, role):
        """Return the address in a new QR code."""
        page = self.submit(self.get("/team"), "/team/invite", name=name, role=role)
        return re.search(r"https://\S+#\S+", page.text)[0]

    def confirm_pairing(self, their_screen):
        return self.submit(self.get("/team"), "/team/confirm", code=re.search(r"\d{3} \d{3}", their_screen)[0])

    @contextmanager
    def paired(self, name, role, certificate=None):
        with closing(OfficeBrowser(self.invite(name, role), self.office, certificate)) as browser:
            assert f"{name} is paired" in self.confirm_pairing(browser.first_page.text).text
            yield browser

    def unpair(self, name):
        member = next(one for one in self.office.team.members.values() if one.name == name)
        assert "no longer has access" in self.submit(self.get("/team"), "/team/remove", id=member.id).text

    def wait_for(self, path, text, deadline_s=DEADLINE_S):
        """Reload a page until it shows `text`."""
        deadline = time.monotonic() + deadline_s
        while text not in (document := self.get(path)).text:
            assert time.monotonic() < deadline, document.text
            time.sleep(0.2)
        return document

    def _finished(self, response):
        """Reload a progress page until the work is done. The server holds each request for a moment."""
        deadline = time.monotonic() + DEADLINE_S
        while 'id="working"' in (document := Document(response)).html:
            assert time.monotonic() < deadline, document.text
            response = self.http.get(response.url)
        assert not (command := re.search(rf"\btapmesh (?!{COMMAND_ONLY}|tapmesh )[a-z].{{,60}}", document.text)), (
            command[0]
        )
        assert not (jargon := JARGON.search(document.text)), document.text[max(0, jargon.start() - 60) :][:160]
        return document


@contextmanager
def running_office(venue, peers=(), *, shared=False, tls=None, port=0):
    """Yield a signed-in browser. The office looks only for `peers`, and listens only on loopback."""
    anywhere = Endpoint("127.0.0.1", 0)
    network = NetworkSettings(anywhere, tuple(peers), mdns=False, interfaces=(anywhere.host,))
    joining = JoinServerOptions(anywhere, mdns=False, interface=None, until_all_joined=False)
    started, handles = threading.Event(), []

    async def serve(office):
        async with trio.open_nursery() as nursery:
            address = await nursery.start(serve_office, office, port, anywhere if shared else None, tls)
            handles.extend((address, trio.lowlevel.current_trio_token(), nursery.cancel_scope))
            started.set()

    with use_advice(PAYMENT_ADVICE), closing(Office(venue, network, joining)) as office:
        thread = threading.Thread(target=trio.run, args=(serve, office), daemon=True)
        thread.start()
        assert started.wait(DEADLINE_S)
        address, token, scope = handles
        try:
            with closing(OfficeBrowser(address, office)) as browser:
                yield browser
        finally:
            token.run_sync_soon(scope.cancel)
            thread.join(DEADLINE_S)
