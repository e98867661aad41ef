"""Headless Chromium for tests and experiments, controlled through its DevTools pipe.

`--remote-debugging-pipe` reads NUL-terminated JSON on descriptor 3 and responds on 4, so it needs no port or driver
(docs/adr/0003-tests.md). Protocol: https://chromedevtools.github.io/devtools-protocol/
"""

import json
import os
import queue
import signal
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Self

from tests.support.browser.tab import BrowserError, ErrorLog, Tab
from tests.support.deadline import DEADLINE_S

QUIET: Final = (
    *("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"),
    *("--disable-component-update", "--disable-sync", "--remote-debugging-pipe"),
)
LEAN: Final = (
    "--no-startup-window",
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess",
)
"""Pages and processes that no test uses take more than half of the CPU time of a start."""
_FIRST_FREE: Final = 10


class Chromium:
    """A browser process with its own profile, killed at the end of the `with` block."""

    def __init__(self, program: str, directory: Path, *options: str, inside: Sequence[str] = ()) -> None:
        """`program` is Chromium's path, `directory` its profile; `inside` is put before the command."""
        arguments = [*inside, program, *QUIET, *LEAN, f"--user-data-dir={directory}", *options]
        if os.geteuid() == 0:
            arguments.append("--no-sandbox")  # The sandbox does not work as root.
        to_browser, self._write = _pipe()
        self._read, from_browser = _pipe()
        devnull = os.open(os.devnull, os.O_RDWR | os.O_CLOEXEC)
        self._log = ErrorLog()
        inherited = (devnull, devnull, self._log.fileno(), to_browser, from_browser)
        wiring = [(os.POSIX_SPAWN_DUP2, source, destination) for destination, source in enumerate(inherited)]
        self.pid = os.posix_spawnp(arguments[0], arguments, os.environ, file_actions=wiring, setpgroup=0)
        for descriptor in (to_browser, from_browser, devnull):
            os.close(descriptor)
        self._request_id = 0
        self._messages: queue.Queue[dict[str, Any] | None] = queue.Queue()
        self._reading = threading.Thread(target=self._read_all, daemon=True)
        self._reading.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        os.killpg(self.pid, signal.SIGKILL)
        os.waitpid(self.pid, 0)
        self._reading.join()
        os.close(self._write)
        os.close(self._read)
        self._log.close()

    def call(self, method: str, session: str | None = None, **parameters: object) -> dict[str, Any]:
        """Send a DevTools command and return its result."""
        self._request_id += 1
        message = {"id": self._request_id, "method": method, "params": parameters}
        if session is not None:
            message["sessionId"] = session
        with suppress(BrokenPipeError):  # The end of its output is reported below.
            os.write(self._write, json.dumps(message).encode() + b"\0")
        while True:
            try:
                response = self._messages.get(timeout=DEADLINE_S)
            except queue.Empty:
                raise self._log.error(f"the browser did not respond to {method}") from None
            if response is None:
                self._messages.put(None)  # For later calls.
                raise self._log.error("the browser ended")
            if response.get("id") != self._request_id:
                continue  # Ignore events.
            if "error" in response:
                raise BrowserError(f"{method}: {response['error']}")
            result: dict[str, Any] = response["result"]
            return result

    def open(self, address: str, width: int = 1280, height: int = 800, *, kind: type[Page] | None = None) -> Page:
        """Open a tab of this size in CSS pixels, and start loading `address`."""
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        page = (kind or Page)(self, session)
        page.size(width, height)
        page.navigate(address)
        return page

    def _read_all(self) -> None:
        buffer = b""
        while data := os.read(self._read, 1 << 16):
            *messages, buffer = (buffer + data).split(b"\0")
            for message in messages:
                self._messages.put(json.loads(message))
        self._messages.put(None)


class Page(Tab):
    """One tab."""

    def __init__(self, browser: Chromium, session: str) -> None:
        self._browser, self._session = browser, session

    def call(self, method: str, **parameters: object) -> dict[str, Any]:
        return self._browser.call(method, self._session, **parameters)

    def navigate(self, address: str) -> None:
        self.call("Page.navigate", url=address)

    def size(self, width: int, height: int) -> None:
        self.call(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=width < 600
        )

    def run(self, script: str) -> Any:
        response = self.call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        if "exceptionDetails" in response:
            raise BrowserError(f"{script}: {response['exceptionDetails']}")
        return response["result"].get("value")

    def touch_at(self, x: float, y: float) -> None:
        point = {"x": x, "y": y}
        for kind, points in (("touchStart", [point]), ("touchEnd", [])):
            self.call("Input.dispatchTouchEvent", type=kind, touchPoints=points)

    def press(self, key: str) -> None:
        """Press Tab, Enter, ArrowDown or a character's key."""
        code, text = {"Tab": (9, ""), "ArrowDown": (40, ""), "Enter": (13, "\r"), " ": (32, " ")}.get(key, (0, key))
        for kind in ("keyDown", "keyUp"):
            self.call("Input.dispatchKeyEvent", type=kind, key=key, text=text, windowsVirtualKeyCode=code)

    def screenshot(self) -> str:
        self.call("Page.bringToFront")  # Background tabs are not painted.
        return self.call("Page.captureScreenshot", format="png")["data"]


def _pipe() -> tuple[int, int]:
    """Return a pipe's (read, write) descriptors, numbered above those that the browser inherits."""
    import fcntl  # noqa: PLC0415 - the library's tests must load on Windows

    ends = os.pipe()
    moved = [fcntl.fcntl(end, fcntl.F_DUPFD_CLOEXEC, _FIRST_FREE) for end in ends]
    for end in ends:
        os.close(end)
    return moved[0], moved[1]
