"""A phone courier for the demo. A TCP relay switches between zones to simulate walking.

Browser storage is per origin, so all zones must share one address. Headless Chromium stands in for a missing phone.
"""

import shutil
import socket
import subprocess
from pathlib import Path
from typing import Final

import trio

from mesh.demo.event import LOOPBACK
from mesh.demo.processes import STOP_S_MAX, ChildProcess, DemoFailed
from mesh.shell.system.process import user_id

BROWSERS: Final = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "microsoft-edge")
PHONE_S_MAX: Final = 60.0
"""Time to scan the QR code before the demo falls back to a local browser."""
_ROUTE_PROBE: Final = ("192.0.2.1", 9)
"""Connecting a UDP socket to this address selects the local address without sending anything."""


def local_address() -> str:
    """Return this machine's LAN address, or loopback if it has none."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(_ROUTE_PROBE)
        except OSError:
            return LOOPBACK
        address: str = probe.getsockname()[0]
        return address


def find_browser() -> str:
    """Return the path of a Chromium-based browser, or raise :class:`DemoFailed`."""
    found = next((path for name in BROWSERS if (path := shutil.which(name))), None)
    if found is None:
        raise DemoFailed(
            "no phone connected, and Chromium is not installed to stand in for one. Scan the code with a phone on "
            "the same network, or install Chromium"
        )
    return found


def headless_options(profile: Path) -> list[str]:
    options = ["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking", "--disable-sync"]
    options.append("--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup")  # Hidden pages that are slow to load.
    if user_id() == 0:
        options.append("--no-sandbox")  # Chromium's sandbox does not run as root.
    return [*options, f"--user-data-dir={profile}"]


async def browse(program: str, address: str, profile: Path, size: tuple[int, int] = (390, 844)) -> None:
    """Keep the page open in a headless browser until cancelled. `size` is the window's, in pixels."""
    command = [program, *headless_options(profile), f"--window-size={size[0]},{size[1]}", address]
    process = await trio.lowlevel.open_process(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    browser = ChildProcess(program, process, lambda *_: None)
    try:
        await browser.read_output()
    finally:
        # The browser's subprocesses outlive it, and still write to the profile. The pipes close with the last of them.
        with trio.CancelScope(shield=True):
            await browser.stop()
            with trio.move_on_after(STOP_S_MAX):
                await browser.read_output()
    raise DemoFailed(f"{program} exited unexpectedly. {browser.stderr}".strip())
