"""A fake ESC/POS printer on loopback, for tests that run the reader as a process."""

import queue
import socket
import threading
from contextlib import suppress

from tests.support.deadline import DEADLINE_S
from tests.support.hardware.printer import READY, STATUS_REQUEST
from tests.support.processes.deployment import HOST


class NetworkPrinter:
    """Answers status requests with `status` and records its jobs, until `stack` is closed."""

    def __init__(self, stack, status=READY):
        self._listener, self._status = stack.enter_context(socket.create_server((HOST, 0))), status
        self.option = f"--printer={HOST}:{self._listener.getsockname()[1]}"
        self._jobs = queue.Queue()
        threading.Thread(target=self._serve, daemon=True).start()

    def paper(self, text):
        """Return the next job that contains this text, passing over the others."""
        while text not in (job := self._jobs.get(timeout=DEADLINE_S)):
            pass
        return job

    def _serve(self):
        with suppress(OSError):
            while True:
                job = b""
                with self._listener.accept()[0] as connection, suppress(OSError):
                    while data := connection.recv(4096):
                        job += data
                        connection.sendall(bytes(self._status[request] for (request,) in STATUS_REQUEST.findall(data)))
                self._jobs.put(job.decode("cp858"))
