"""nginx with the site in deploy/nginx/: its TLS and HTTP/2 decide what a request costs, and it has rate limits."""

import os
import re
import shutil
import subprocess
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final

import trio

from mesh.demo.event import LOOPBACK
from mesh.web.tls import self_signed_context
from reader.board.machine import deploy_file

_TEMPORARY_PATHS: Final = " ".join(f"{kind}_temp_path .;" for kind in "client_body proxy fastcgi uwsgi scgi".split())


def find_nginx() -> str | None:
    return shutil.which("nginx", path=os.pathsep.join([*os.get_exec_path(), "/usr/sbin"]))


@dataclass(frozen=True, slots=True)
class ReverseProxy:
    directory: Path
    port: int

    async def start(self, nursery: trio.Nursery, program: str, gateway_port: int) -> None:
        """Run until the nursery is cancelled. Phones retry, so nothing waits for the port to open."""
        self.directory.mkdir()
        self_signed_context(self.directory / "tls.pem", LOOPBACK, "benchmark")
        http = f"{_TEMPORARY_PATHS} access_log off; log_format statuses $status;\n{self._adapt_site(gateway_port)}"
        config = f"daemon off; master_process off; pid nginx.pid; events {{}} http {{ {http} }}"
        (self.directory / "nginx.conf").write_text(config, encoding="utf-8")
        command = [program, "-e", "error.log", "-p", self.directory, "-c", "nginx.conf"]
        await nursery.start(partial(trio.run_process, command, stdin=subprocess.DEVNULL))

    def count_rate_limited(self) -> int:
        statuses = (self.directory / "statuses.log").read_text(encoding="ascii").split()
        return statuses.count(str(HTTPStatus.TOO_MANY_REQUESTS.value))

    def _adapt_site(self, gateway_port: int) -> str:
        """Return the site with other addresses and paths, and with a log of the phones' statuses."""
        site = deploy_file("nginx", "tapmesh-guest-page.conf")
        for pattern, replacement in (
            (r"server \{\s+listen 80;[^}]*\}", ""),
            (r"listen \[::\].*", ""),
            ("listen 443", f"listen {LOOPBACK}:{self.port}"),
            (":7446", f":{gateway_port}"),
            ("/etc/letsencrypt/[^;]*", "tls.pem"),
            ("/var/log/nginx/", ""),
            ("access_log off", "access_log statuses.log statuses"),
        ):
            site, count = re.subn(pattern, replacement, site)
            assert count, f"the site no longer has {pattern}"
        return site
