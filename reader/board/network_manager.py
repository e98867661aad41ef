"""NetworkManager's saved connections, read with nmcli."""

from collections.abc import Sequence
from typing import Final

from reader.board.machine import Machine

WIFI: Final = "802-11-wireless"
ETHERNET: Final = "802-3-ethernet"


def saved_connections(machine: Machine, keys: Sequence[str]) -> dict[str, dict[str, str]]:
    """Return the cable and Wi-Fi connections by UUID: each one's name, its type, and those of `keys` that it has."""
    fields, found = ",".join(["connection.id", "connection.type", *keys]), {}
    for line in machine.run_optional("nmcli", "--get-values", "UUID,TYPE", "connection", "show").splitlines():
        uuid, _, kind = line.partition(":")
        if kind in {WIFI, ETHERNET}:
            shown = machine.run("nmcli", "--terse", "--fields", fields, "connection", "show", uuid).stdout
            if values := dict(line.split(":", 1) for line in shown.splitlines() if ":" in line):
                found[uuid] = values
    return found
