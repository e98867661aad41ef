"""A TLS server on a machine's loopback interface, which stands in for a public one."""

import ssl
from contextlib import contextmanager
from socketserver import ThreadingTCPServer
from threading import Thread

from tests.support.backends.webhook import write_certificate
from tests.support.deadline import DEADLINE_S

PROTOCOLS = {"http/1.1", "postgresql"}


class TlsServer(ThreadingTCPServer):
    """Hangs up after the handshake. `trusted_by` has the protocols of the clients that accepted the certificate."""

    def __init__(self, machine):
        self._machine, self._pem = machine, machine.directory / "server.pem"
        self.trusted_by, self.refusals = set(), []
        write_certificate(self._pem)
        self._tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self._tls.load_cert_chain(self._pem)
        self._tls.set_alpn_protocols(sorted(PROTOCOLS))
        with machine.host.namespace.entered():
            super().__init__(("127.0.0.1", 0), None)
        address = f"127.0.0.1:{self.server_address[1]}"
        self.upstreams = [
            f"json+https://{address}/taps",
            f"postgresql://taps@{address}/shop?sslrootcert=system&sslnegotiation=direct",
        ]

    def finish_request(self, request, client_address):
        request.settimeout(DEADLINE_S)
        try:
            with self._tls.wrap_socket(request, server_side=True) as connection:
                self.trusted_by.add(connection.selected_alpn_protocol() or "http/1.1")
        except OSError as error:
            self.refusals.append(error)

    def add_authority_to_system(self):
        certificate = "".join(self._pem.read_text().partition("-----END CERTIFICATE-----\n")[:2])
        self._machine.path("/usr/local/share/ca-certificates/test.crt").write_text(certificate)
        self._machine.run("sudo update-ca-certificates")


@contextmanager
def tls_server(machine):
    with TlsServer(machine) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield server
        finally:
            server.shutdown()
