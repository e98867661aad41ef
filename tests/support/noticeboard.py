"""Plays the example of docs/library/overview.md, with kills and lost responses."""

import json
import sqlite3
import threading
from collections import Counter
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import urlopen

from tests.support.library import HOST
from tests.support.processes.programs import eventually, free_tcp_ports


class _Uplink(BaseHTTPRequestHandler):
    """Delivers every batch. The response is lost the first time, and always while `loses_all` is set."""

    def do_POST(self):
        uplink, body = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        with suppress(OSError):
            urlopen(uplink.target, body).close()
            sent = [(self.path, event["id"]) for event in json.loads(body)]
            uplink.deliveries.extend(sent)
            if not uplink.loses_all and uplink.deliveries.count(sent[0]) > 1:
                self.send_response(204)
                self.end_headers()
                uplink.confirmed.update(sent)


@contextmanager
def _open_uplink(port):
    with ThreadingHTTPServer((HOST, 0), _Uplink) as uplink:
        uplink.target, uplink.deliveries, uplink.confirmed, uplink.loses_all = f"http://{HOST}:{port}", [], set(), True
        threading.Thread(target=uplink.serve_forever, args=(0.05,)).start()
        try:
            yield uplink
        finally:
            uplink.shutdown()


def _kill(script):
    script.process.kill()
    script.process.wait()


def play_noticeboard(run, phone, directory):
    assert run("enrol.py").process.wait() == 0
    server_port, *ports = free_tcp_ports(3)
    hut_page, summit_page = (f"http://{HOST}:{port}/" for port in ports)
    server = run("server.py", server_port)
    with _open_uplink(server_port) as uplink:
        url = f"http://{HOST}:{uplink.server_port}"
        options = {
            "valley": ("--folder", "stick", "--server", f"{url}/valley"),
            "hut": ("--folder", "stick", "--phones", ports[0]),
            "summit": ("--phones", ports[1], "--server", f"{url}/summit"),
        }
        valley, hut, summit = (run("board.py", name, *options[name]) for name in options)
        valley.type("path open", "lift running")
        hut.type("soup ready")
        summit.type("wind strong")
        hut.expect(str({"lift": "running", "path": "open", "soup": "ready"}))
        summit.expect(str({"wind": "strong"}))
        phone.visit(hut_page)
        phone.visit(summit_page)
        summit.expect(str({"lift": "running", "path": "open", "soup": "ready", "wind": "strong"}))

        # Both forwarders die with a batch that was stored but not confirmed.
        eventually(lambda: {path for path, _ in uplink.deliveries} == {"/valley", "/summit"})
        for script in (valley, hut, summit, server):
            _kill(script)
        uplink.loses_all = False
        run("server.py", server_port)
        valley, hut, summit = (run("board.py", name, *options[name]) for name in options)
        summit.type("path closed", "lift")
        final = str({"path": "closed", "soup": "ready", "wind": "strong"})
        summit.expect(final)
        phone.visit(summit_page)
        phone.visit(hut_page)
        hut.expect(final)
        valley.expect(final)
        eventually(lambda: Counter(path for path, _ in uplink.confirmed.copy()) == {"/valley": 6, "/summit": 6})
    with closing(sqlite3.connect(directory / "archive.db")) as db:
        rows = [(author, json.loads(body)) for author, body in db.execute("SELECT author, body FROM entry")]
    assert sorted((author, write["key"], write.get("value")) for author, write in rows) == [
        ("hut", "soup", "ready"),
        ("summit", "lift", None),
        ("summit", "path", "closed"),
        ("summit", "wind", "strong"),
        ("valley", "lift", "running"),
        ("valley", "path", "open"),
    ]
