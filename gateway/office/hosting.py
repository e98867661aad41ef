"""Runs the ledger and the register of the office's own computer, with the programs that a board would run."""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NoReturn

import trio

from gateway.forwarding.plan import LOOPBACK
from gateway.office.child import run_child, wait_until_unlocked
from gateway.office.progress import describe_failure
from mesh.errors import TapmeshError
from mesh.office.hosted import LEDGER_DIRECTORY, REGISTER_DIRECTORY, HostedState, is_superseded, read_hosted_state
from mesh.payments.service.entry_loader import load_entries
from mesh.payments.service.laptop import has_had_reader, register_options
from mesh.payments.storage.stores import STORE_FILES
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.net.network import Endpoint, NetworkSettings
from mesh.shell.storage.store import OWN_FILE

SCREEN_PORT: Final = 7479
"""Fixed if it is free, so that an open register reconnects after a restart. A board's register has another."""
POLL_S: Final = 0.5
RESTART_S: Final = 3.0
LEDGER_WAIT_S: Final = 10.0
"""The register waits this long for the ledger's port. Without it, they sync by discovery or through the office."""


@dataclass(slots=True)
class HostedProgram:
    directory: Path
    port: int | None = None
    """Its latest port on the mesh, which it keeps across restarts if it can."""
    url: str | None = None
    """The address of the ledger or of the register's page, while it is being served."""
    failure: str | None = None
    nfc_model: str | None = None
    """The NFC reader that the register opened last."""
    nfc_problem: str | None = None
    """Why the register has no NFC reader now. That is an alarm only if it :attr:`has_had_reader`."""
    has_had_reader: bool = False
    sleep_warning: str | None = None
    """Set if the ledger could not keep this computer awake."""

    def __post_init__(self) -> None:
        self._check_for_reader()

    @property
    def state(self) -> HostedState:
        try:
            return read_hosted_state(self.directory)
        except TapmeshError as error:
            self.failure = describe_failure(error)
            return HostedState.DAMAGED

    @property
    def is_superseded(self) -> bool:
        return is_superseded(self.directory)

    def observe(self, event: dict[str, Any]) -> None:
        self._check_for_reader()
        match event:
            case {"event": "ready", "port": port}:
                self.port = port
                self.url = event.get("ledger")
                self.failure = None
            case {"event": "screen", "address": address}:
                self.url = address
            case {"event": "closed", "reason": reason, "address": _}:  # Its disk has failed.
                self.failure = reason
            case {"event": "nfc_opened", "model": model}:
                self.nfc_model = model
            case {"event": "nfc_lost" | "nfc_restored"}:
                self.nfc_problem = event.get("reason")
            case {"event": "may_sleep", "text": text}:
                self.sleep_warning = text
            case _:
                pass

    def _check_for_reader(self) -> None:
        self.has_had_reader = self.has_had_reader or has_had_reader(self.directory)


class Hosting:
    """:meth:`run` has a thread of its own. Other threads read the attributes."""

    def __init__(self, venue: Path, network: NetworkSettings) -> None:
        self.ledger = HostedProgram(venue / LEDGER_DIRECTORY)
        self.register = HostedProgram(venue / REGISTER_DIRECTORY)
        self._network = network
        self._interface = network.interfaces[0] if network.interfaces else None

    def peers(self) -> tuple[Endpoint, ...]:
        """Return the programs' addresses, which need neither discovery nor a network."""
        return self._addresses(self.ledger) + self._addresses(self.register)

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._supervise, self.ledger, self._ledger_command)
            nursery.start_soon(self._supervise, self.register, self._register_command)
            nursery.start_soon(self._rescue_sales)

    async def _supervise(self, program: HostedProgram, command: Callable[[], Awaitable[list[str]]]) -> NoReturn:
        while True:
            await _wait_until(lambda: program.state is HostedState.ENABLED)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._keep_running, program, command)
                await _wait_until(lambda: program.state is not HostedState.ENABLED)
                nursery.cancel_scope.cancel()
            program.port = program.failure = None

    async def _rescue_sales(self) -> NoReturn:
        """A register that was replaced on another computer no longer runs, so the office sends on what only it has."""
        register = self.register
        while True:
            await _wait_until(lambda: register.state is HostedState.REMOVED)
            await wait_until_unlocked(register.directory)
            manager = register.directory.with_name(MANAGER_DIRECTORY)
            try:
                failure = await trio.to_thread.run_sync(copy_entries, register.directory, manager, [OWN_FILE])
            except (TapmeshError, OSError) as error:
                register.failure = describe_failure(error)
                await trio.sleep(RESTART_S)
            else:
                register.failure = failure or None
                await _wait_until(lambda: register.state is not HostedState.REMOVED)

    async def _keep_running(self, program: HostedProgram, command: Callable[[], Awaitable[list[str]]]) -> NoReturn:
        while True:
            try:
                await wait_until_unlocked(program.directory)  # A killed office's program may still be stopping.
                program.failure = await run_child([*await command(), "--dir", program.directory], program.observe)
            except* (TapmeshError, OSError) as errors:
                program.failure = describe_failure(errors)
            finally:
                program.url = None
                program.nfc_model = None
                program.nfc_problem = None
                program.sleep_warning = None
            await trio.sleep(RESTART_S)

    async def _ledger_command(self) -> list[str]:
        return ["gateway", "run", *self._network_options(self.register)]

    async def _register_command(self) -> list[str]:
        with trio.move_on_after(LEDGER_WAIT_S):
            await _wait_until(lambda: self.ledger.port or self.ledger.state is not HostedState.ENABLED)
        return ["reader", "run", *register_options(SCREEN_PORT), *self._network_options(self.ledger)]

    def _network_options(self, neighbour: HostedProgram) -> list[str]:
        options = [f"--peer={peer}" for peer in (*self._network.peers, *self._addresses(neighbour))]
        if self._interface is not None:
            options.append(f"--interface={self._interface}")
        if not self._network.mdns:
            options.append("--no-mdns")
        return options

    def _addresses(self, program: HostedProgram) -> tuple[Endpoint, ...]:
        port = program.port
        return (Endpoint(self._interface or LOOPBACK, port),) if port else ()


def copy_entries(source: Path, target: Path, stores: Iterable[str] = STORE_FILES) -> str:
    """Give one device of this computer the entries of another, and say which could not be copied, if any. Blocks."""
    files = [source / name for name in stores if (source / name).exists()]
    result = trio.run(load_entries, files, target, read_device_certificates(target)[0], lambda done, total: None)
    return ". ".join(result.describe_failures())


async def _wait_until(condition: Callable[[], object]) -> None:
    while not condition():  # noqa: ASYNC110  # Other threads and processes change the files.
        await trio.sleep(POLL_S)
