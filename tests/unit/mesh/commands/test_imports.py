"""Commands that staff run on a board load only what they use, because imports are most of their run time."""

import sys

import pytest
import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.service.status_socket import serve_status
from mesh.payments.views.config.automerge_document import make_initial_change
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue
from tests.support.rules import make_config

ONLY_FOR_RUNNING = {
    *"asyncio concurrent logging ssl subprocess trio zeroconf".split(),
    *"mesh.payments.running.device mesh.shell.devices mesh.shell.net mesh.web reader".split(),
    *(f"mesh.replication.{name}" for name in "close_reasons contacts events ingest messages node".split()),
}
ONLY_FOR_OTHER_COMMANDS = {
    *"babel httpx2 jinja2 rich.console".split(),
    *"gateway.settlement mesh.office.manager mesh.payments.archive mesh.payments.doctor".split(),
}
DATACLASSES_MAX = 45
"""Generating a dataclass takes longer than loading a typical module. Further classes can be a `msgspec.Struct`."""

PROGRAM = """
import sys
from mesh.cli import main
main(sys.argv[1:], standalone_mode=False)
print(*sys.modules)
modules = [module for name, module in sys.modules.items() if name.startswith(("mesh.", "gateway."))]
classes = {value for module in modules for value in vars(module).values() if isinstance(value, type)}
print(*(one.__name__ for one in classes if "__dataclass_fields__" in vars(one)))
"""


async def loaded_by(*arguments):
    """Return what a command prints, the modules that it has imported, and the names of their dataclasses."""
    done = await trio.run_process([sys.executable, "-c", PROGRAM, *arguments], capture_stdout=True)
    *lines, modules, dataclasses = done.stdout.decode().splitlines()
    return "\n".join(lines), set(modules.split()), sorted(dataclasses.split())


async def test_status_of_a_running_device_loads_no_view_and_no_slow_library(tmp_path):
    async def document():
        return {"event": "status", "name": "Bar A"}

    async with serve_status(tmp_path, document):
        text, modules, _ = await loaded_by("status", tmp_path, "--json")
    assert "Bar A" in text
    assert not modules & set("apsw cbor2 cryptography mesh.payments.views mesh.replication msgspec trio".split())


@pytest.mark.parametrize(
    ("command", "printed", "unused"),
    [
        ("status", "Bar A", {"mesh.payments.views.night.report"}),
        ("report", "No sales.", {"mesh.payments.views.night.report", "mesh.version"}),
        ("night show", "Bar A", {"mesh.version"}),
    ],
)
async def test_reading_a_stopped_device_loads_only_its_stores_and_views(tmp_path, command, printed, unused):
    venue = Venue()
    office = LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    office.append(Kind.VENUE_CHANGE, make_initial_change(office.log_id, make_config("Field", zones=("field",))))
    bar = LogWriter(venue.device("Bar A", Role.READER))
    directory = bar.device.write_directory(tmp_path / "bar")
    store_logs(directory, office, bar)

    text, modules, dataclasses = await loaded_by(*command.split(), directory)
    assert printed in text
    assert not modules & (ONLY_FOR_RUNNING | ONLY_FOR_OTHER_COMMANDS | unused)
    assert len(dataclasses) <= DATACLASSES_MAX
