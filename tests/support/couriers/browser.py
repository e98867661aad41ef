"""Chromium as a courier between library nodes on loopback."""

import select
import socket
import socketserver
import threading
from contextlib import contextmanager, suppress
from urllib.parse import urlsplit

from tests.support.browser.chromium import Chromium
from tests.support.library import HOST


class _Relay(socketserver.BaseRequestHandler):
    """Gives all nodes one origin, as access points with the same address do."""

    def handle(self):
        if (port := self.server.target) is None:
            return
        with suppress(OSError), socket.create_connection((HOST, port)) as node:
            other = {node: self.request, self.request: node}
            for end in other:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for end in select.select(list(other), [], [])[0]:
                    if not (data := end.recv(65_536)) or self.server.target != port:
                        return
                    if end is node and self.server.cut_at and self.server.cut_at in data:
                        self.request.sendall(data.partition(self.server.cut_at)[0])
                        self.server.disconnected.wait()
                        return
                    other[end].sendall(data)


class BrowserPhone:
    """Its methods block, so call them in a thread if the nodes run in this process."""

    def __init__(self, page, relay):
        self.page, self._relay, self._is_open = page, relay, False

    def visit(self, url):
        """Sync with the node whose `serve_couriers` returned `url`, leave, and return the headline shown there."""
        self.arrive(url)
        headline = self.text("#word")
        self.leave()
        return headline

    def arrive(self, url):
        """Come into range of a node, and wait for a round that transfers nothing."""
        self.join(url)
        if not self._is_open:
            self.open()
        self.page.until("(wake(), Boolean(here) && visit.isSynced && state === here.state)")

    def join(self, url, *, cut_at=None):
        """Come into range of a node. A response stalls at the bytes `cut_at`, until the phone disconnects."""
        self._relay.disconnected.clear()
        self._relay.cut_at = cut_at
        self._relay.target = urlsplit(url).port

    def scan(self, path="/"):
        """Start loading the page in an empty tab."""
        self.page.navigate("about:blank")
        self.page.navigate(f"http://{HOST}:{self._relay.server_address[1]}{path}")

    def open(self, path="/"):
        self.scan(path)
        self.page.watch_errors()
        self._is_open = True

    def disconnect(self):
        self._relay.target = None
        self._relay.disconnected.set()

    def leave(self):
        self.disconnect()
        self.page.until("(wake(), !here)")
        assert self.page.errors() == []

    def text(self, selector):
        return self.page.run(f"element({selector!r}).innerText")


@contextmanager
def open_phone(chromium, profile, language="en"):
    """Start the program `chromium` with its profile in the directory `profile`."""
    with socketserver.ThreadingTCPServer((HOST, 0), _Relay) as relay:
        relay.target, relay.daemon_threads = None, True
        relay.cut_at = None
        relay.disconnected = threading.Event()
        threading.Thread(target=relay.serve_forever, args=(0.05,)).start()
        try:
            with Chromium(chromium, profile, f"--accept-lang={language}") as browser:
                yield BrowserPhone(browser.open("about:blank", 390, 844), relay)
        finally:
            relay.shutdown()
