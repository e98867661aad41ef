"""A board in a temporary directory, with a model of systemctl. The acceptance test uses the real systemd."""

import json
import shutil
import subprocess
import tomllib
from collections import Counter
from contextlib import contextmanager, nullcontext
from itertools import count
from queue import SimpleQueue
from threading import Thread

import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.office.join_server import JoinServerOptions, serve_joins
from mesh.shell.net.network import Endpoint
from reader.board.machine import Machine
from tests.support.deadline import DEADLINE_S
from tests.support.devices.joining import LOOPBACK, OpenOffice, RecordedOutput, make_event

READER = "tapmesh-reader@device.service"
ORDERS = "tapmesh-reader@device.socket"
_RADIO_INFO = """\
\tSupported interface modes:
\t\t * managed
\t\t * AP
{}\tSupported TX frame types:
\t\t * mesh point: 0x00 0x10 0x20
"""


class PowerCut(BaseException):
    """Ends a command at an arbitrary point."""


class FakeBoard(Machine):
    """`before` is called with each external command. Units in `broken` fail as soon as they start.

    `outputs` has the output of further commands, by their text, and `connections` NetworkManager's by their UUID.
    """

    def __init__(self, root):
        self.lines = []
        super().__init__(self.lines.append, root)
        self.path("/var/lib/tapmesh").mkdir(parents=True)
        self.device = self.path("/var/lib/tapmesh/device")
        self.programs, self.enabled, self.running, self.broken = set(), set(), set(), set()
        self.starts, self.commands, self.is_healthy = Counter(), [], True
        self.before = lambda command: None
        self.outputs, self.connections = {}, {}

    def tapmesh(self, *arguments, code=0):
        """Run `tapmesh board`, and return all its output."""
        self.lines.clear()
        result = CliRunner().invoke(main, ["board", *map(str, arguments)], obj=self, catch_exceptions=False)
        output = "".join(f"{line}\n" for line in self.lines) + result.output
        assert result.exit_code == code, output
        return output

    @property
    def settings(self):
        return tomllib.loads(self.read("/etc/tapmesh/board.toml"))

    def files(self):
        paths = (path for top in ("etc", "var") for path in (self.root / top).rglob("*"))
        return {path: path.read_bytes() for path in paths if path.is_file()}

    def add_interface(self, name, *, is_up, is_radio=False, has_mesh_mode=False):
        self.write(f"/sys/class/net/{name}/operstate", "up\n" if is_up else "down\n")
        if is_radio:
            number = sum(command.startswith("iw phy") for command in self.outputs)
            self.write(f"/sys/class/net/{name}/phy80211/name", f"phy{number}\n")
            self.write(f"/sys/class/net/{name}/phy80211/macaddress", f"02:00:00:00:{number:02}:00")
            mode = "\t\t * mesh point\n" if has_mesh_mode else ""
            self.outputs[f"iw phy phy{number} info"] = _RADIO_INFO.format(mode)

    def remove_interface(self, name):
        shutil.rmtree(self.path(f"/sys/class/net/{name}"))

    def interfaces(self):
        return {path.name for path in self.path("/sys/class/net").iterdir()}

    def run(self, *command):
        self.before(command)
        self.commands.append(" ".join(command))
        match command:
            case ("systemctl", verb, *_):
                output = self._systemctl(verb, command[-1])
            case ("ip", "-json", "link", "show", "dev", name):
                permanent = self.read(f"/sys/class/net/{name}/phy80211/macaddress")
                output = json.dumps([{"address": "06:aa:aa:aa:aa:aa", "permaddr": permanent}])
            case ("ip", "link", "set", "dev", old, "name", new):
                free = next(name for number in count() if (name := f"wlan{number}") not in self.interfaces())
                self.path(f"/sys/class/net/{old}").rename(self.path(f"/sys/class/net/{new.replace('wlan%d', free)}"))
                output = ""
            case ("nmcli", "--get-values", "UUID,TYPE", *_):
                output = "".join(f"{uuid}:{values['connection.type']}\n" for uuid, values in self.connections.items())
            case ("nmcli", "--terse", *_, uuid):
                output = "".join(f"{key}:{value}\n" for key, value in self.connections[uuid].items())
            case _:
                output = self.outputs.get(" ".join(command))
        return subprocess.CompletedProcess(command, 0, output or "", "")

    def _systemctl(self, verb, unit):
        match verb:
            case "show":
                state = "active" if unit in self.running else "inactive"
                return f"ActiveState={state}\nInvocationID={self.starts[unit]}\n"
            case "is-enabled":
                return "enabled" if unit in self.enabled else "disabled"
            case "enable":
                self.enabled.add(unit)
            case "disable":
                self.enabled.remove(unit)
            case "stop":
                self.running.discard(unit)
            case "start" | "restart":
                self.starts[unit] += 1
                self.running = (self.running | {unit}) - self.broken
        return None

    def has_program(self, name):
        return name in self.programs

    def run_doctor(self, directory):
        return self.is_healthy

    def is_serving(self, directory):
        return bool(self.running)

    def is_listening(self, endpoint):
        return True

    def pause(self, seconds):
        pass

    def require_usable(self):
        pass

    def as_service_user(self):
        return nullcontext()


@contextmanager
def running_office(directory, name="Riverside"):
    """Create an event, and serve its join codes from another thread: a command needs the main one."""
    opened = SimpleQueue()

    async def serve():
        office = OpenOffice(await make_event(directory, name), RecordedOutput())
        options = JoinServerOptions(Endpoint(LOOPBACK, 0), mdns=False, interface=None, until_all_joined=False)
        async with trio.open_nursery() as nursery:
            office.port = await nursery.start(serve_joins, office.venue, options, office.said)
            opened.put((office, nursery.cancel_scope, trio.lowlevel.current_trio_token()))

    thread = Thread(target=trio.run, args=(serve,), daemon=True)
    thread.start()
    office, scope, token = opened.get(timeout=DEADLINE_S)
    try:
        yield office
    finally:
        token.run_sync_soon(scope.cancel)
        thread.join(DEADLINE_S)
