"""Record a backend in doubt, and one with a rewound cursor: `python -m tests.ondisk.make_resending_event COMMIT`.

The result, `events/COMMIT-resending.tar.gz`, is committed. Never regenerate it. Its keys protect nothing.
"""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from tempfile import TemporaryDirectory

from mesh.core.kinds import Kind
from mesh.payments.entries.backend import Condition, decode_backend_progress
from tests.ondisk.festival import TeamFestival
from tests.ondisk.make_crew_event import serve_backend
from tests.ondisk.make_event import save
from tests.ondisk.make_relayed_event import LEDGER, REGISTER, create, read_bodies
from tests.support.processes.deployment import HOST, LOCAL_OPTIONS, peer_option, stop
from tests.support.processes.programs import eventually
from tests.support.releases import unpack

PORTS = {"doubted": 7492, "rewound": 7493}
"""Fixed, because a backend's address identifies it."""


def address_of(backend):
    return f"json+http://{HOST}:{PORTS[backend]}/"


def start_backend(event, backend, content_type="application/json"):
    """Start a webhook that accepts every batch, and return the list to which it adds the taps."""
    taps = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            batch = json.loads(self.rfile.read(int(self.headers["content-length"])))
            taps.extend(batch["events"])
            self.send_response(200)
            self.send_header("content-type", content_type)
            self.end_headers()
            if content_type == "text/html":
                self.wfile.write(b"<p>Back soon")

    event.enter_context(serve_backend(Receiver, PORTS[backend]))
    return taps


def start_ledger(event):
    upstreams = (f"--upstream={address_of(backend)}" for backend in PORTS)
    # A heartbeat would report the web page as a fault, which names this machine's directory.
    ledger, _ = event.start("gateway", LEDGER, *LOCAL_OPTIONS, "--no-heartbeats", *upstreams)
    return ledger


def resend(event, backend):
    event.run("gateway", "resend", "--dir", event.directory / LEDGER, "--upstream", address_of(backend))


def read_backends(event):
    """Run the ledger while the backends are unreachable, and return what it reports about each."""
    earlier = set(read_bodies(event.directory / LEDGER, Kind.BACKEND_PROGRESS))

    def read_new_reports():
        bodies = read_bodies(event.directory / LEDGER, Kind.BACKEND_PROGRESS)
        reports = [decode_backend_progress(body) for body in bodies if body not in earlier]
        return {report.name: report for report in reports}

    ledger = start_ledger(event)
    eventually(lambda: len(read_new_reports()) == len(PORTS))
    stop(ledger)
    reports = read_new_reports()
    return {backend: describe(reports[f"{HOST}:{port}"]) for backend, port in PORTS.items()}


def describe(report):
    return {
        "is_in_doubt": bool(report.conditions & Condition.IN_DOUBT),
        "is_resending": bool(report.conditions & Condition.RESENDING),
        "is_queued": bool(report.conditions & Condition.QUEUED),
        "resent_ms": report.resent_ms,
    }


def deliver(event):
    """Both backends acknowledge three taps, one of them with a web page. Return the taps."""
    doubted = start_backend(event, "doubted", "text/html")
    rewound = start_backend(event, "rewound")
    ledger = start_ledger(event)
    event.start_reader(REGISTER, peer_option(ledger))
    for order in ("topup 30", "sale 6", "sale 13"):
        event.tap(order, "ann")
    eventually(lambda: len(doubted) == len(rewound) == 3)
    for program in (event.bar, ledger):
        stop(program)
    return rewound


def record(commit, scratch):
    (directory := scratch / "event").mkdir()
    tree = unpack(commit, scratch / "source")
    with TeamFestival(directory, tree) as event:
        create(event, scratch)
        taps = deliver(event)
    with TeamFestival(directory, tree) as event:
        resend(event, "rewound")
        recorded = {"taps": taps, "backends": read_backends(event)}
    (directory / "backends.json").write_text(json.dumps(recorded, indent=1) + "\n", encoding="utf-8")
    save(event, f"{commit}-resending", [("settlement summary", LEDGER)])


if __name__ == "__main__":
    os.environ.update(TZ="UTC", TAPMESH_DEVICE="none")
    with TemporaryDirectory() as temporary:
        record(sys.argv[1], Path(temporary))
