"""The command list and the examples in `--help`, kept as data so that printing them imports no command."""

from typing import Final

import click

COMMANDS_BY_ROLE: Final[dict[str, dict[str, str]]] = {
    "Getting started": {
        "demo": "Run a demo event in which a cloned wristband is caught offline.",
        "wristband": "Emulate an NFC wristband; personalise or reset real ones.",
        "completion": "Print the completion script for bash, zsh or fish.",
    },
    "Venue office": {
        "office": "Run the office in a browser.",
        "venue": "Create an event, enrol and revoke devices, set limits.",
        "catalogue": "Publish the price list.",
        "staff": "Publish the list of cashiers.",
        "stock": "Record deliveries to bars.",
        "tickets": "Import the credit that guests bought with their tickets.",
        "cases": "Find a wristband; inspect and resolve double spends.",
        "adjust": "Post missing taps, correct amounts, expire balances.",
        "traders": "Assign bars to traders, record payments, issue statements.",
        "payouts": "Pay guests' remaining balances to their bank accounts.",
        "plan": "Estimate clone detection and settlement delays for a site.",
        "exposure": "Estimate the worst loss from clones or a stolen device.",
    },
    "Bars and stalls": {
        "reader": "Run a wristband reader and its cash register.",
        "stall": "Run a standalone register without an office or a network.",
        "report": "Show a register's takings and Z reports.",
        "selftest": "Check a register's offline behaviour in a test event.",
    },
    "Sync and settlement": {
        "courier": "Carry sales between zones that have no connection.",
        "node": "Run a device that only stores and relays logs.",
        "gateway": "Upload sales to the settlement service and to backends.",
        "settlement": "Run, inspect and back up the settlement ledger.",
        "guest-page": "Serve the web page on which guests claim their balance.",
        "fiscal": "Declare sales to the French fiscal API.",
    },
    "Any device": {
        "board": "Enrol and start this machine; retire it after the event.",
        "join": "Enrol this device with a join code.",
        "device": "Enrol by file, show settings, recover a damaged store.",
        "doctor": "Check that this device is ready, and explain what is not.",
        "status": "Show connections, sync progress and unsynced sales.",
        "night": "Check that all bars have closed and settled; close the night.",
        "dashboard": "Serve a live web page of devices, money and problems.",
        "latency": "Show tap latency by reader and by stage.",
    },
    "Auditors and developers": {
        "log": "List, show and verify a device's signed logs.",
        "sim": "Simulate a venue with faults and adversaries.",
        "bench": "Benchmark taps, replication and settlement.",
    },
}


EXAMPLES: Final[dict[str, tuple[str, ...]]] = {
    "adjust": (
        "tapmesh adjust missing-taps 'Bar B' --decide sales-only --venue ./event",
        "tapmesh adjust paid 3f9a-77c2 12.50 --note 'bank transfer' --venue ./event",
        "tapmesh adjust correct 40 --to 'trader:Crêpes Marie' --note 'power cut' --venue ./event",
        "tapmesh adjust expire --dry-run --venue ./event",
    ),
    "bench": ("tapmesh bench sync --entries 20000 --logs 10",),
    "board": ("sudo tapmesh board setup 6APD5-JFDCC-90NR6-D7GJ1-358BN --kiosk", "sudo tapmesh board retire"),
    "cases": (
        "tapmesh cases find --till Entrance --amount 50 --at 21:14 --venue ./event",
        "tapmesh cases list --dir ./gateway",
        "tapmesh cases show 3f9a-77c2 --dir ./gateway",
        "tapmesh cases export 3f9a-77c2 --dir ./settlement --out case.cbor",
        "tapmesh cases verify case.cbor --root venue.pem",
        "tapmesh cases resolve 3f9a-77c2 unblock --keep 'Bar A' --venue ./event",
    ),
    "catalogue": ("tapmesh catalogue publish prices.csv --venue ./event", "tapmesh catalogue show --venue ./event"),
    "courier": (
        "tapmesh courier run --dir ./phone --zone north",
        "walk south                               (type this in a rehearsal with --separate-zones)",
        "tapmesh courier poster /etc/hostapd/couriers0.conf --out poster.html",
    ),
    "device": (
        "tapmesh device request --dir ./bar-a --name 'Bar A'",
        "tapmesh device accept bar-a.answer --dir ./bar-a",
        "tapmesh device load friday.starter --dir ./bar-a",
        "tapmesh device load /media/card/var/lib/tapmesh/device --dir ./event",
        "tapmesh device settings --dir ./bar-a",
        "tapmesh device history --dir ./bar-a",
    ),
    "guest-page": (
        "tapmesh guest-page settings --venue ./event --out guest-page.json --contact help@example.org",
        "tapmesh guest-page run --settings guest-page.json --ledger ./settlement --dir ./guest-page",
    ),
    "fiscal": (
        "tapmesh fiscal setup company.toml --dir ./settlement --api https://api.example --key account.key",
        "tapmesh fiscal run --dir ./settlement",
        "tapmesh fiscal status --dir ./settlement",
        "tapmesh fiscal reset 'Bar A' --dir ./settlement --unsent bar-a.csv",
        "tapmesh fiscal export 2031.zip --dir ./settlement",
    ),
    "gateway": (
        "tapmesh gateway run --dir ./gateway",
        "tapmesh gateway run --dir ./gateway --upstream https://192.0.2.20:7443 --zone north",
        "tapmesh gateway run --dir ./gateway --upstream json+https://shop.example/taps --zone north",
        "tapmesh gateway secret --dir ./gateway",
        "tapmesh gateway dead-letters --dir ./gateway",
        "tapmesh gateway resend --dir ./gateway --since '2031-07-05 04:00'",
    ),
    "log": (
        "tapmesh log ls --dir ./bar-a",
        "tapmesh log show 5f3a --dir ./bar-a --from 100 --to 120",
        "tapmesh log verify ./bar-a --root venue.pem",
    ),
    "night": (
        "tapmesh night show --dir ./gateway",
        "tapmesh night write-off 'Bar B' --venue ./event --reason 'fell into the lake'",
        "tapmesh night close-for 'Bar C' --night 1 --venue ./event",
        "tapmesh night end-event --night 2 --venue ./event",
        "tapmesh night close --dir ./gateway --out friday.zip",
        "tapmesh night verify friday.zip --root venue.pem",
    ),
    "node": ("tapmesh node run --dir ./spare --zone north",),
    "payouts": (
        "tapmesh payouts import claims.xlsx --venue ./event",
        "tapmesh payouts payer --name Fest --iban NL91ABNA0417164300 --venue ./event",
        "tapmesh payouts run --sign --max-transfers 500 --all --venue ./event",
        "tapmesh payouts export --all --out bank --venue ./event",
    ),
    "reader": (
        "tapmesh reader run --dir ./bar-a --zone north --device usb",
        "tapmesh reader run --dir ./bar-a --screen",
        "sale 6.50                                (type this, then tap a wristband)",
    ),
    "settlement": (
        "tapmesh settlement run --dir ./settlement --listen 0.0.0.0:7443",
        "tapmesh settlement show --dir ./settlement",
        "tapmesh settlement takings --dir ./settlement --csv takings.csv",
        "tapmesh settlement stock --dir ./settlement --csv stock.csv",
        "tapmesh settlement verify --dir ./settlement",
        "tapmesh settlement backup friday.db --dir ./settlement",
        "tapmesh settlement migrate --dir ./settlement",
    ),
    "stock": ("tapmesh stock deliver stock.csv --venue ./event", "tapmesh stock show --venue ./event"),
    "staff": ("tapmesh staff publish staff.csv --venue ./event", "tapmesh staff show --venue ./event"),
    "stall": (
        "tapmesh stall open ./crepes --name 'Crêpes Marie' --prices prices.csv",
        "tapmesh stall open ./crepes",
        "tapmesh stall prices new.csv ./crepes",
        "tapmesh venue backup /media/stick/crepes.age --venue ./crepes",
    ),
    "tickets": (
        "tapmesh tickets import orders.xlsx --product 'Wristband credit' --venue ./event",
        "tapmesh tickets show --venue ./event",
        "tapmesh tickets export refunds.csv --venue ./event",
    ),
    "traders": (
        "tapmesh traders assign 'Crêpes Marie' 'Bar A' 'Bar B' --commission 10 --commission-vat 19 --venue ./event",
        "tapmesh traders statement --out statements --venue ./event",
        "tapmesh traders pay 'Crêpes Marie' 1250.00 --venue ./event",
        "tapmesh traders list ./settlement",
        "tapmesh traders verify statement-1-crêpes-marie.zip --root venue.pem",
    ),
    "venue": (
        "tapmesh venue init ./event --name 'Riverside 2031' --zone north --zone south --per-tap-cap 50",
        "tapmesh venue enrol --from readers.csv --page codes.html --venue ./event",
        "tapmesh venue welcome --venue ./event",
        "tapmesh venue codes --venue ./event",
        "tapmesh venue edit --venue ./event --per-tap-cap 30",
        "tapmesh venue limits --venue ./event --ceiling 120",
        "tapmesh venue keys on --venue ./event",
        "tapmesh venue vouchers 200 10.00 --venue ./event --out vouchers.csv",
    ),
    "wristband": (
        "tapmesh wristband new band.json",
        "tapmesh wristband run --port 54321 --image band.json",
        "tapmesh wristband clone band.json forged.json",
        "tapmesh wristband personalise --device usb --venue ./event",
    ),
}
"""Examples per command group; a test parses them. Lines without `tapmesh` are input to the running program."""


def with_examples(name: str, command: click.Command) -> click.Command:
    """Append the group's examples to its help text."""
    lines = EXAMPLES.get(name)
    if isinstance(command, click.Group) and lines and command.epilog is None:
        command.epilog = "\n".join(["\b", "Examples:", *(f"  {line}" for line in lines)])
    return command
