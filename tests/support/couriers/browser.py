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
        self._relay.target = urlsplit(url).port
        if not self._is_open:
            self.page.navigate(f"http://{HOST}:{self._relay.server_address[1]}/")
            self.page.watch_errors()
            self._is_open = True
        self.page.until("(wake(), Boolean(here) && visit.isSynced && state === here.state)")

    def leave(self):
        self._relay.target = None
        self.page.until("(wake(), !here)")
        assert self.page.errors() == []

    def text(self, selector):
        return self.page.run(f"element({selector!r}).innerText")


@contextmanager
def open_phone(chromium, profile, language="en"):
    """Start the program `chromium` with its profile in the directory `profile`."""
    with socketserver.ThreadingTCPServer((HOST, 0), _Relay) as relay:
        relay.target, relay.daemon_threads = None, True
        threading.Thread(target=relay.serve_forever, args=(0.05,)).start()
        try:
            with Chromium(chromium, profile, f"--accept-lang={language}") as browser:
                yield BrowserPhone(browser.open("about:blank", 390, 844), relay)
        finally:
            relay.shutdown()
