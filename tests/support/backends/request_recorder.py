"""Run an `http.server` program, given as source text, and save each complete request in the directory `requests`."""

import io
import json
import sys
from hashlib import sha256
from http.server import BaseHTTPRequestHandler
from pathlib import Path

_parse_request = BaseHTTPRequestHandler.parse_request


def parse_and_record(handler):
    if not _parse_request(handler):
        return False
    size = int(handler.headers["content-length"])
    body = handler.rfile.read(size)
    handler.rfile.close()
    handler.rfile = io.BytesIO(body)
    if len(body) == size:
        unfinished = Path("request.tmp")  # Tests kill the receiver at any moment.
        unfinished.write_text(json.dumps([dict(handler.headers), body.decode()]), encoding="utf-8")
        unfinished.replace(Path("requests", sha256(body).hexdigest()))
    return True


if __name__ == "__main__":
    Path("requests").mkdir(exist_ok=True)
    BaseHTTPRequestHandler.parse_request = parse_and_record
    exec(sys.argv[1], {"__name__": "__main__"})
