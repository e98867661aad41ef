"""The card terminal simulator as a process."""

from mesh.shell.net.network import Endpoint
from tests.support.processes.commands import CARD_TERMINAL
from tests.support.processes.programs import Program


class Terminal(Program):
    """The simulator on a port of its own."""

    def __init__(self) -> None:
        super().__init__(CARD_TERMINAL, "--port", "0", "--json")
        self.address = Endpoint("127.0.0.1", self.until("listening")["port"])

    def set_behaviour(self, behaviour: str) -> None:
        assert self.request(behaviour, "does")["behaviour"] == behaviour

    def taken(self) -> list[int]:
        """Return the amounts charged, in minor units."""
        return self.request("taken", "taken")["amounts_minor"]
