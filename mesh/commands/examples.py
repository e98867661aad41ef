"""What each group's help shows beside its commands: lines that can be typed as they are. A test parses every one."""

from __future__ import annotations

from typing import Final

import click

EXAMPLES: Final[dict[str, tuple[str, ...]]] = {
    "bench": ("tapmesh bench sync --entries 20000 --logs 10",),
    "catalogue": (
        "tapmesh catalogue publish prices.csv --venue ./event",
        "tapmesh catalogue show --venue ./event",
    ),
    "courier": (
        "tapmesh courier run --dir ./phone --zone north",
        "walk south                               typed, when it has been carried there",
        "tapmesh courier poster /etc/hostapd/wlan0.conf --out poster.html",
    ),
    "device": (
        "tapmesh device request --dir ./bar-a --name 'Bar A'",
        "tapmesh device accept bar-a.answer --dir ./bar-a",
        "tapmesh device load friday.starter --dir ./bar-a",
        "tapmesh device settings --dir ./bar-a",
        "tapmesh device history --dir ./bar-a",
    ),
    "fiscal": (
        "tapmesh fiscal setup company.toml --dir ./settlement --api https://api.example --key account.key",
        "tapmesh fiscal run --dir ./settlement",
        "tapmesh fiscal status --dir ./settlement",
        "tapmesh fiscal reset 'Bar A' --dir ./settlement --unsent bar-a.csv",
        "tapmesh fiscal export 2031.zip --dir ./settlement",
    ),
    "gateway": (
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
    "node": ("tapmesh node run --dir ./spare --zone north",),
    "reader": (
        "tapmesh reader run --dir ./bar-a --zone north --device usb",
        "tapmesh reader run --dir ./bar-a --screen",
        "sale 6.50                                typed, then hold a wristband to the reader",
    ),
    "settlement": (
        "tapmesh settlement run --dir ./settlement --listen 0.0.0.0:7443",
        "tapmesh settlement show --dir ./settlement",
        "tapmesh settlement takings --dir ./settlement --csv takings.csv",
        "tapmesh settlement stock --dir ./settlement --csv stock.csv",
        "tapmesh settlement verify --dir ./settlement",
        "tapmesh settlement backup friday.db --dir ./settlement",
    ),
    "stock": (
        "tapmesh stock deliver stock.csv --venue ./event",
        "tapmesh stock show --venue ./event",
    ),
    "staff": (
        "tapmesh staff publish staff.csv --venue ./event",
        "tapmesh staff show --venue ./event",
    ),
    "stall": (
        "tapmesh stall open ./crepes --name 'Crêpes Marie' --prices prices.csv",
        "tapmesh stall open ./crepes",
        "tapmesh stall prices new.csv ./crepes",
    ),
    "venue": (
        "tapmesh venue init ./event --name 'Riverside 2031' --zone north --zone south --per-tap-cap 50",
        "tapmesh venue enrol --from readers.csv --page codes.html --venue ./event",
        "tapmesh venue welcome --venue ./event",
        "tapmesh venue codes --venue ./event",
        "tapmesh venue edit --venue ./event --per-tap-cap 30",
        "tapmesh venue limits --venue ./event --ceiling 120",
        "tapmesh venue vouchers 200 10.00 --venue ./event --out vouchers.csv",
    ),
    "wristband": (
        "tapmesh wristband new band.json",
        "tapmesh wristband run --port 54321 --image band.json",
        "tapmesh wristband clone band.json forged.json",
    ),
}
"""Lines of a shell begin with `tapmesh`; others are typed at the program that runs."""


def with_examples(name: str, command: click.Command) -> click.Command:
    """Give a group its examples, under its commands."""
    lines = EXAMPLES.get(name)
    if isinstance(command, click.Group) and lines and command.epilog is None:
        command.epilog = "\n".join(["\b", "Examples:", *(f"  {line}" for line in lines)])
    return command
