"""nginx with the site in deploy/."""

import re
import socket

from tests.support.backends.webhook import write_certificate
from tests.support.paths import TREE
from tests.support.processes.daemons import Daemon
from tests.support.processes.programs import eventually, free_tcp_ports


def start_nginx(stack, program, directory, *, host="127.0.0.1", page_port=7445, uplink_port=7446):
    """Return the HTTPS port. The certificate, which is its own authority, is `tls.pem` in `directory`."""
    directory.mkdir()
    https_port, http_port = free_tcp_ports(2)
    site = (TREE / "deploy/nginx/tapmesh-guest-page.conf").read_text("utf-8")
    # Change only what a test must: the addresses and the paths.
    for pattern, replacement in (
        (r"listen \[::\].*", ""),
        ("listen 443", f"listen {host}:{https_port}"),
        ("listen 80", f"listen {host}:{http_port}"),
        (":7445", f":{page_port}"),
        (":7446", f":{uplink_port}"),
        ("/etc/letsencrypt/[^;]*", f"{directory}/tls.pem"),
        ("/var/log/nginx", str(directory)),
    ):
        site, count = re.subn(pattern, replacement, site)
        assert count, pattern
    temporary = " ".join(f"{kind}_temp_path {directory};" for kind in "client_body proxy fastcgi uwsgi scgi".split())
    config = f"daemon off; master_process off; pid {directory}/pid; events {{}} http {{ {temporary}\n{site} }}"
    (directory / "nginx.conf").write_text(config, "utf-8")
    write_certificate(directory / "tls.pem", host=host)
    command = [program, "-e", "stderr", "-c", directory / "nginx.conf"]
    stack.enter_context(Daemon(command, directory / "daemon.log", as_root=True))
    eventually(lambda: _is_listening(host, https_port))
    return https_port


def _is_listening(host, port):
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0
