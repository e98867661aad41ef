"""Keeps a board's network profiles and its journal through a power cut, which Raspberry Pi OS does not by itself."""

from typing import Final

from reader.board.machine import Machine

_NETPLAN_PREFIX: Final = "/run/NetworkManager/system-connections/netplan-"
_KEYFILES: Final = "/etc/NetworkManager/system-connections"
_JOURNAL_FILE: Final = "/etc/systemd/journald.conf.d/60-tapmesh.conf"
"""Sorts after Raspberry Pi OS's 40-rpi-volatile-storage.conf, and so overrides it."""
_JOURNAL_SETTINGS: Final = """\
# Written by 'tapmesh board setup'.
[Journal]
Storage=persistent
SystemMaxUse=100M
SyncIntervalSec=30s
"""


def back_up_netplan_profiles(machine: Machine) -> None:
    """Copy each connection that netplan generates to a durable keyfile.

    netplan rewrites its YAML in place and without a sync, so a power cut can leave it empty. Of keyfiles with one UUID,
    NetworkManager prefers that in /run, so a copy takes effect only once netplan has lost the original.
    """
    listing = machine.run("nmcli", "--escape", "no", "--get-values", "UUID,FILENAME", "connection", "show")
    for line in listing.stdout.splitlines():
        uuid, _, source = line.partition(":")
        if not source.startswith(_NETPLAN_PREFIX):
            continue
        keyfile = machine.read(source)
        if "\nuuid=" not in keyfile:  # NetworkManager would derive another UUID from the copy's path.
            keyfile = keyfile.replace("[connection]\n", f"[connection]\nuuid={uuid}\n", 1)
        if keyfile:
            # NetworkManager's netplan integration claims the files whose names start with "netplan-".
            machine.write(f"{_KEYFILES}/tapmesh-{uuid}.nmconnection", keyfile, private=True)


def persist_journal(machine: Machine) -> None:
    """Move the journal from memory to the disk. One that is there already keeps its owner's size limit."""
    is_in_memory = any(machine.path("/run/log/journal").glob("*/system.journal"))
    if is_in_memory and not machine.is_laptop():
        machine.write_for("journal", _JOURNAL_FILE, _JOURNAL_SETTINGS)
    with machine.pending_restart("journal") as has_changed:
        if has_changed:
            machine.systemctl("restart", "systemd-journald.service")
            machine.run("journalctl", "--flush")
            machine.say(f"Wrote {_JOURNAL_FILE}, to keep the system's log through a power cut.")
