"""The command list of `tapmesh --help`, by role. Kept as data so that printing it imports none of the commands."""

from __future__ import annotations

from typing import Final

COMMANDS_BY_ROLE: Final[dict[str, dict[str, str]]] = {
    "Getting started": {
        "demo": "Catch a cloned wristband offline, with real processes.",
        "wristband": "Emulate an NFC wristband on this machine.",
        "completion": "Print the completion script for bash, zsh or fish.",
    },
    "Venue office": {
        "venue": "Create an event, enrol and revoke devices, set limits.",
        "catalogue": "Publish the price list.",
        "staff": "Publish the list of cashiers.",
        "stock": "Record deliveries to bars.",
        "plan": "Estimate clone detection and settlement delays for a site.",
        "exposure": "Estimate the worst loss from clones or a stolen device.",
    },
    "Bars and stalls": {
        "reader": "Run a wristband reader and its cash register.",
        "stall": "Run a standalone register without an office or a network.",
        "report": "Show a register's takings and Z reports.",
        "selftest": "Check a register's offline behaviour in a test event.",
    },
    "Replication and settlement": {
        "courier": "Carry logs between disconnected zones.",
        "node": "Run a replica that sells nothing.",
        "gateway": "Forward logs to the settlement service and to backends.",
        "settlement": "Run, inspect and back up the settlement ledger.",
        "fiscal": "Declare sales to the French fiscal API.",
    },
    "Any device": {
        "join": "Enrol this device with a join code.",
        "device": "Enrol by file, show settings, recover a damaged store.",
        "doctor": "Check that this device is ready, and explain what is not.",
        "status": "Show peers, replication progress and unreplicated sales.",
        "latency": "Show tap latency by reader and by stage.",
    },
    "Auditors and developers": {
        "log": "List, show and verify a device's signed logs.",
        "sim": "Simulate a venue with faults and adversaries.",
        "bench": "Benchmark taps, replication and settlement.",
    },
}
