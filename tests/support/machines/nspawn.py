"""Debian machines under systemd-nspawn, on a virtual LAN without internet.

::

    with machines(directory, "laptop", "bar") as (laptop, bar):
        bar.insert_stick(unpacked_archive)               # read-only, in /media/usb
        bar.run("sudo sh /media/usb/tapmesh-*/install")  # as a user who may use sudo
        bar.cut_power()
        bar.boot()

No mount, process, link or cgroup is left behind, even if the caller is killed.
"""

import os
import re
import secrets
import shutil
import subprocess
import time
import uuid
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.deadline import DEADLINE_S
from tests.support.machines.debian import blank_root
from tests.support.network import lan
from tests.support.processes.daemons import Daemon

NEEDED = ("systemd-nspawn", "mmdebstrap", "apt-get", "findmnt", "dnsmasq")
USER = "organiser"
SWITCH = "switch"
DHCP_RANGE = "10.88.1.1,10.88.1.99,1h"
SERIAL_PORT = "ttyUSB0"
SERIAL_ID = "usb-1a86_USB_Serial-if00-port0"
DIALOUT_GID = 20
_BOOT_SCRIPT = Path(__file__).with_name("boot.sh")
# Debian's maintenance would cost CPU time at random moments, and nobody logs in at the console.
_MASKED = ("timers.target", "getty.target", "e2scrub_reap.service")
# A container shares the host's clock, so timesyncd runs there without the right to set it.
_TIMESYNCD_DROP_IN = "[Unit]\nConditionCapability=\nConditionVirtualization=\n[Service]\nAmbientCapabilities="
_ADD_USER = f"""set -e
systemd-sysusers --inline 'u {USER} 1000 - /home/{USER} /bin/bash'
install --directory --owner={USER} --group={USER} --mode=700 /home/{USER}
echo '{USER} ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/{USER}
"""


def wait_until(condition, describe=lambda: ""):
    """Poll `condition`, and return its first true value. `describe` explains a timeout."""
    started = time.monotonic()
    while not (value := condition()):
        waited_s = time.monotonic() - started
        assert waited_s < 5 * DEADLINE_S, f"timed out: {describe()}"
        time.sleep(min(0.1 + waited_s / 4, 2))
    return value


class Machine:
    """A machine that is switched off at first. Its disk is an overlay in `directory`, and survives power cuts."""

    def __init__(self, name, network, root, directory):
        self.name, self.root, self.directory = name, root, directory.resolve()
        self.network, self.host, self.stick = network, network.host(name, SWITCH), self.directory / "stick"
        self._options = [f"--machine={self.name}", f"--uuid={uuid.uuid4()}", "--drop-capability=CAP_SYS_TIME"]
        self._supervisor = self._init_pid = None
        self._is_blank = True
        self._create_disk()

    def _create_disk(self):
        for name in ("disk", "disk/etc", "work", "root", "stick"):
            (self.directory / name).mkdir(parents=True)
            (self.directory / name).chmod(0o755)
        files = {"hostname": self.name, "hosts": f"127.0.0.1 localhost\n127.0.1.1 {self.name}", "resolv.conf": ""}
        files["systemd/system/systemd-timesyncd.service.d/container.conf"] = _TIMESYNCD_DROP_IN
        for name, text in files.items():
            path = self.directory / "disk/etc" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"{text}\n")
        for path in (self.directory / "disk/etc").rglob("*"):
            path.chmod(0o755 if path.is_dir() else 0o644)

    def addresses(self):
        """Return the usable addresses of the cable's interface."""
        shown = self.host.namespace.interface("address", "show", "dev", lan.INTERFACE)
        return {address["local"] for address in shown["addr_info"] if not address.get("tentative")}

    def attach_serial_port(self, terminal):
        """From the next boot on, show a pseudo-terminal as a USB serial adapter, under the names that udev gives."""
        os.chown(terminal, 0, DIALOUT_GID)
        terminal.chmod(0o660)
        by_id = self.directory / "by-id"
        by_id.mkdir()
        by_id.chmod(0o755)
        (by_id / SERIAL_ID).symlink_to(f"../../{SERIAL_PORT}")
        self._options += [f"--bind={terminal.resolve()}:/dev/{SERIAL_PORT}", f"--bind-ro={by_id}:/dev/serial/by-id"]

    def insert_stick(self, *sources):
        """Replace the contents of /media/usb. As on a FAT stick, nothing is executable or a symbolic link."""
        for old in self.stick.iterdir():
            shutil.rmtree(old) if old.is_dir() else old.unlink()
        for source in sources:
            (shutil.copytree if source.is_dir() else shutil.copy)(source, self.stick / source.name)
        for path in self.stick.rglob("*"):
            path.chmod(0o755 if path.is_dir() else 0o644)

    def unplug_cable(self):
        self.network.cut(self.host)

    def plug_in_cable(self):
        self.network.plug(self.host, SWITCH)

    def boot(self):
        """Switch the machine on, and wait until systemd has started every unit."""
        assert self._supervisor is None
        self.host.namespace.ip(f"address flush dev {lan.INTERFACE}")
        cgroup, console = _own_cgroup() / f"tapmesh-{secrets.token_hex(4)}", self.directory / "console.log"
        masks = [f"systemd.mask={unit}" for unit in _MASKED]
        enter = ["nsenter", f"--net=/proc/{self.host.namespace.pid}/ns/net"]
        command = [*enter, "sh", _BOOT_SCRIPT, cgroup, self.root, self.directory, *self._options, *masks]
        with console.open("a") as log:
            self._supervisor = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True
            )
        self._init_pid = wait_until(lambda: _booted_init(cgroup), console.read_text)
        state = self.run("systemctl is-system-running --wait", user="root", check=False).stdout.strip()
        assert state in {"running", "degraded"}, state + console.read_text()
        if self._is_blank:
            self.run(_ADD_USER, user="root")
            self._is_blank = False

    def cut_power(self):
        """Kill every process at once. Unlike a real power cut, this loses no write that the kernel has accepted."""
        if self._supervisor is not None:
            self._supervisor.communicate(timeout=5 * DEADLINE_S)
            self._supervisor = self._init_pid = None

    def command(self, script, user=USER, *options):
        """Return the host's command that runs a shell script in the user's home directory on this machine."""
        enter = ["nsenter", f"--target={self._init_pid}", "--all", "env", "--ignore-environment"]
        # As a unit, the script has the machine's own capabilities and cgroup rather than the caller's.
        unit = ["/usr/bin/systemd-run", "--quiet", "--pipe", "--wait", "--collect", "--expand-environment=no"]
        return [*enter, *unit, *options, f"--uid={user}", "--property=WorkingDirectory=~", "/bin/bash", "-c", script]

    def run(self, script, *, user=USER, check=True):
        """Run a shell script to its end. The result's `stdout` includes standard error."""
        streams = {"input": "", "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        # The installer runs its work under `nice`, which on a busy host would starve it. This offsets that.
        command = self.command(script, user, "--nice=-10")
        done = subprocess.run(command, **streams, text=True, check=False, timeout=5 * DEADLINE_S)
        assert done.returncode == 0 or not check, f"{self.name}: {script}: exit code {done.returncode}\n{done.stdout}"
        return done

    @contextmanager
    def running(self, script):
        """Run a script during the block, and then interrupt it. Yield a function that returns its output so far."""
        unit = f"terminal-{secrets.token_hex(4)}"
        log = self.directory / f"{unit}.log"
        with log.open("a") as output:
            command = self.command(script, USER, f"--unit={unit}", "--property=KillSignal=SIGINT")
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output)
        try:
            yield log.read_text
        finally:
            if self._supervisor is not None:
                self.run(f"systemctl stop {unit}", user="root", check=False)
            process.communicate(timeout=5 * DEADLINE_S)

    def path(self, inside):
        """Return the host's path of a file on the running machine. It must not lead through an absolute symlink."""
        return Path(f"/proc/{self._init_pid}/root{inside}")

    def journal(self):
        return self.run("journalctl --no-pager --lines=60 --unit='tapmesh*'", user="root", check=False).stdout

    def cpu_s(self):
        """Return the CPU time used up to the last power cut."""
        return sum(int(line.split()[1]) for line in (self.directory / "cpu.log").read_text().splitlines()) / 1e6

    def remove(self):
        self.cut_power()
        for name in ("disk", "work", "stick"):
            shutil.rmtree(self.directory / name)


def _own_cgroup():
    """Return this process's directory in the cgroup v2 hierarchy, or None."""
    command = ["findmnt", "--types=cgroup2", "--first-only", "--noheadings", "--output=TARGET"]
    if mount := subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip():
        return Path(mount + Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip())
    return None


def _booted_init(cgroup):
    """Return the host's id of the machine's process 1, once that accepts commands."""
    processes = cgroup / "payload/init.scope/cgroup.procs"
    for pid in processes.read_text().split() if processes.exists() else ():
        try:
            is_init = re.search(r"NSpid:.*\t1\n", Path(f"/proc/{pid}/status").read_text())
            if is_init and Path(f"/proc/{pid}/root/run/dbus/system_bus_socket").exists():
                return int(pid)
        except FileNotFoundError, ProcessLookupError:
            continue
    return None


@contextmanager
def dhcp_server(host, log, *options):
    """Run dnsmasq on a host during the block."""
    files = ["--conf-file=/dev/null", "--leasefile-ro", "--pid-file=", "--log-facility=-"]
    dnsmasq = [*host.namespace.inside, shutil.which("dnsmasq")]
    command = [*dnsmasq, "--keep-in-foreground", "--user=root", "--no-ping", *options, *files]
    with Daemon(command, log, as_root=True) as server:
        wait_until(lambda: "DHCP, IP range" in log.read_text(), log.read_text)
        yield server


def router(neighbour):
    """Run a DHCP server on a machine's switch during the block. It offers no route and no internet."""
    host, log = neighbour.network.host("router", SWITCH), neighbour.directory.with_name("router.log")
    return dhcp_server(host, log, "--port=0", f"--dhcp-range={DHCP_RANGE}", "--dhcp-option=option:router")


@contextmanager
def machines(directory, *names, root=None, boot=True):
    """Yield machines on one switch. They get IPv4 addresses from a `router`. Their disks are deleted afterwards."""
    root = root or blank_root()
    with lan.lan() as network, ExitStack() as stack:
        made = [Machine(name, network, root, directory / name) for name in names]
        for machine in made:
            stack.callback(machine.remove)
        for machine in made if boot else ():
            machine.boot()
        yield made


def unavailable_reason():
    """Return why this host cannot boot machines, or an empty string if it can."""
    if missing := [program for program in NEEDED if shutil.which(program) is None]:
        return f"this machine has no {' and no '.join(missing)} (.ci/run names the packages)"
    if os.geteuid() != 0:
        return "only root can boot containers"
    if (cgroup := _own_cgroup()) is None or not os.access(cgroup, os.W_OK):
        return "this machine has no writable cgroup v2 hierarchy"
    return lan.unavailable_reason()
