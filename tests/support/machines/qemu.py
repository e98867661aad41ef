"""A machine's disk booted under QEMU, for what a container cannot have: a kernel, radios and a clock of its own.

::

    with machines(directory, "bar", root=bootable_root()) as (bar,):
        bar.run("sudo sh /media/usb/tapmesh-*/install")  # at full speed, in the container
        with virtual_machine(bar, "mac80211_hwsim.radios=2") as board:
            board.boot()
            board.run("iw dev")                          # as root, and about 15 times slower

It needs no KVM.
"""

import json
import platform
import shutil
import socket
import subprocess
import time
from contextlib import contextmanager, suppress

from tests.support.deadline import DEADLINE_S
from tests.support.machines import nspawn
from tests.support.machines.debian import blank_root

_PACKAGES = "linux-image-amd64 python3 hostapd dnsmasq-base rfkill procps iw wpasupplicant wireless-regdb curl udhcpc"
_QEMU = "qemu-system-x86_64"
_AGENT = """
import json, os
from subprocess import DEVNULL, PIPE, STDOUT, run
port = os.open("/dev/virtio-ports/agent", os.O_RDWR)
requests, replies = open(port), open(port, "w")
print("ready", file=replies, flush=True)
for line in requests:
    done = run(["bash", "-c", json.loads(line)], stdin=DEVNULL, stdout=PIPE, stderr=STDOUT, errors="replace")
    print(json.dumps([done.returncode, done.stdout]), file=replies, flush=True)
"""
_AGENT_UNIT = "[Service]\nExecStart=python3 /root/agent.py\nRestart=always\nRestartSec=1\n"
_MAKE_DISK = """set -e
rm -rf work/work
mount -t overlay -o "lowerdir=$1,upperdir=disk,workdir=work" overlay root
mke2fs -q -t ext4 -d root disk.img 2G
"""


def bootable_root():
    """Return a blank board's root with a kernel, and with the programs for radios."""
    return blank_root(*_PACKAGES.split())


class VirtualMachine:
    def __init__(self, machine, kernel_options):
        self._root, self._directory, self._kernel_options = machine.root, machine.directory, kernel_options
        self._namespace, self._qemu, self._agent = machine.network.core, None, None
        self._network_cards = []

    def add_network_card(self, switch):
        """From the next boot on, have a card on a switch of the container's LAN. Return its MAC address."""
        number = len(self._network_cards)
        tap, address = f"tap{number}", f"52:54:00:00:00:{number:02}"
        self._namespace.ip(f"tuntap add {tap} mode tap", f"link set {tap} master {switch} up")
        self._network_cards.append(f"tap,ifname={tap},script=no,model=virtio-net-pci,mac={address}")
        return address

    def boot(self, *qemu_options):
        """Switch the machine on, and wait until it takes commands."""
        (kernel,), (initrd,) = self._root.glob("boot/vmlinuz-*"), self._root.glob("boot/initrd.img-*")
        append = ["root=/dev/vda rw console=ttyS0 quiet panic=-1 mitigations=off systemd.wants=agent.service"]
        append += ["systemd.getty_auto=0 systemd.mask=getty.target systemd.mask=apt-daily.timer"]
        ours, theirs = socket.socketpair()
        command = [*self._namespace.inside, _QEMU, "-nodefaults", "-display", "none", "-m", "2G", "-smp", "2"]
        command += ["-no-reboot"]  # With `panic=-1`, a kernel panic ends QEMU instead of leaving the test waiting.
        command += ["-kernel", kernel, "-initrd", initrd, "-append", " ".join([*append, *self._kernel_options])]
        command += ["-drive", "file=disk.img,format=raw,if=virtio,cache=unsafe", "-serial", "file:kernel.log"]
        command += ["-device", "virtio-rng", "-device", "virtio-serial", *qemu_options]
        command += [option for card in self._network_cards for option in ("-nic", card)]
        command += ["-chardev", f"socket,id=agent,fd={theirs.fileno()}"]
        command += ["-device", "virtserialport,chardev=agent,name=agent"]
        with ours, theirs:
            self._qemu = subprocess.Popen(command, cwd=self._directory, pass_fds=[theirs.fileno()])
            ours.settimeout(10 * DEADLINE_S)
            self._agent = ours.makefile("rw")
        self._read_reply()

    def _read_reply(self):
        reply = self._agent.readline()
        assert reply, (self._directory / "kernel.log").read_text(errors="replace")
        return reply

    def cut_power(self):
        if self._qemu is not None:
            self._qemu.kill()
            self._qemu.wait()
            with suppress(OSError):
                self._agent.close()
            self._qemu = None

    def run(self, script, *, check=True):
        """Run a shell script as root. The result's `stdout` includes standard error."""
        print(json.dumps(script), file=self._agent, flush=True)
        done = subprocess.CompletedProcess(script, *json.loads(self._read_reply()))
        with (self._directory / "commands.log").open("a") as log:
            log.write(f"{time.strftime('%T')} $ {script}\n{done.stdout}")
        assert done.returncode == 0 or not check, f"{script}: exit code {done.returncode}\n{done.stdout}"
        return done

    def until(self, script):
        """Repeat a script until it succeeds, and return its output."""

        def attempt():
            done = self.run(script, check=False)
            return done.returncode == 0 and done

        return nspawn.wait_until(attempt, lambda: f"{script}\n{self.run('journalctl --lines=60').stdout}").stdout


@contextmanager
def virtual_machine(machine, *kernel_options):
    """Switch a container off, and yield a copy of it that is switched off too."""
    machine.path("/root/agent.py").write_text(_AGENT)
    machine.path("/etc/systemd/system/agent.service").write_text(_AGENT_UNIT)
    machine.run("rm -r /etc/systemd/system/systemd-timesyncd.service.d", user="root")
    machine.cut_power()
    command = ["unshare", "--mount", "sh", "-c", _MAKE_DISK, "sh", machine.root]
    subprocess.run(command, cwd=machine.directory, check=True, timeout=5 * DEADLINE_S)
    copy = VirtualMachine(machine, kernel_options)
    try:
        yield copy
    finally:
        copy.cut_power()
        (machine.directory / "disk.img").unlink()


def unavailable_reason():
    if platform.machine() != "x86_64":
        return "the virtual machine is a PC, and shares its disk with a container on this machine"
    return (
        nspawn.unavailable_reason()
        if shutil.which(_QEMU)
        else f"this machine has no {_QEMU} (Debian's qemu-system-x86)"
    )
