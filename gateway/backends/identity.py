"""The id and name by which all devices know a backend."""

import socket
from functools import cache
from hashlib import sha256
from pathlib import Path

from gateway.upstreams.addresses import BackendAddress, WebAddress, is_loopback
from mesh.payments.entries.backend import BACKEND_ID_BYTES, BackendProgress, Content
from mesh.payments.entries.health import to_health_text


def identify_backend(address: BackendAddress) -> BackendProgress:
    """Return a report without progress. Every device gets it, so it names only the host: a path may be a secret."""
    if isinstance(address, WebAddress):
        name = to_health_text(address.authority)
        location = address.key
        hosts = [address.host]
    else:
        name = "PostgreSQL"
        location = address.location
        hosts = address.network_hosts
    if all(map(is_loopback, hosts)):
        location += _read_machine_id()  # On another machine, the same address is another backend.
    content = Content(0)
    if address.wants_sales:
        content |= Content.SALES
    if address.wants_accounts:
        content |= Content.ACCOUNTS
    return BackendProgress(sha256(location.encode()).digest()[:BACKEND_ID_BYTES], name, content)


@cache
def _read_machine_id() -> str:
    try:
        return Path("/etc/machine-id").read_text(encoding="ascii", errors="replace").strip() or socket.gethostname()
    except OSError:
        return socket.gethostname()
