"""nginx before the phones' public endpoint, as in deploy/nginx/: TLS and HTTP/2 decide what a request costs."""

from __future__ import annotations

import os
import shutil
import subprocess
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final

import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from mesh.demo.event import LOOPBACK

_TEMPORARY_PATHS: Final = " ".join(f"{kind}_temp_path .;" for kind in "client_body proxy fastcgi uwsgi scgi".split())
_CONFIG: Final = """
daemon off; master_process off; pid nginx.pid;
events {{}}
http {{
    {temporary_paths}
    log_format statuses $status;
    access_log statuses.log statuses;
    upstream gateway {{ server {host}:{gateway_port}; keepalive 16; keepalive_timeout 20s; }}
    server {{
        listen {host}:{port} ssl http2;
        ssl_certificate tls.pem;
        ssl_certificate_key tls.pem;
        ssl_protocols TLSv1.2 TLSv1.3;
        server_tokens off;
        location /phones/ {{
            proxy_pass http://gateway/;
            proxy_http_version 1.1;
            proxy_set_header Connection "";
            proxy_request_buffering off;
            client_max_body_size 2m;
            proxy_max_temp_file_size 0;
            proxy_read_timeout 70s;
            proxy_hide_header Server-Timing;
        }}
    }}
}}
"""


def find_nginx() -> str | None:
    return shutil.which("nginx", path=os.pathsep.join([*os.get_exec_path(), "/usr/sbin"]))


@dataclass(frozen=True, slots=True)
class ReverseProxy:
    directory: Path
    port: int

    async def start(self, nursery: trio.Nursery, program: str, gateway_port: int) -> None:
        """Run until the nursery is cancelled. Phones retry, so nothing waits for the port to open."""
        self.directory.mkdir()
        _write_certificate(self.directory / "tls.pem")
        config = _CONFIG.format(
            temporary_paths=_TEMPORARY_PATHS, host=LOOPBACK, port=self.port, gateway_port=gateway_port
        )
        (self.directory / "nginx.conf").write_text(config, encoding="ascii")
        command = [program, "-e", "error.log", "-p", self.directory, "-c", "nginx.conf"]
        await nursery.start(partial(trio.run_process, command, stdin=subprocess.DEVNULL))

    def count_rate_limited(self) -> int:
        statuses = (self.directory / "statuses.log").read_text(encoding="ascii").split()
        return statuses.count(str(HTTPStatus.TOO_MANY_REQUESTS.value))


def _write_certificate(path: Path) -> None:
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string(f"CN={LOOPBACK}")
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now, now + timedelta(days=1))
    certificate = builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)
    path.write_bytes(certificate + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
