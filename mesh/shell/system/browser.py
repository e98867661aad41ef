"""Open a page in the user's browser, without showing its access token to other users."""

import os
import shutil
import signal
import sys
import threading
import time
import webbrowser
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from html import escape
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from mesh.shell.system.lock import hold_note, read_note

LAUNCH_S_MAX: Final = 120.0
"""Time for a browser to start and read the launch file, which is then deleted."""
_LAUNCH_PREFIX: Final = "tapmesh-launch-"
_PAGE_FILE: Final = "lock.page"
"""Named like a lock, so that backups omit it."""
_LAUNCH: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>tapmesh</title>
<meta http-equiv="refresh" content="0; url={url}">
<p><a href="{url}">Open tapmesh</a></p></html>
"""
_launch_folders: list[str] = []


@contextmanager
def record_page(directory: Path, url: str) -> Iterator[None]:
    """Keep a running program's address in a private file, for :func:`find_page`."""
    with ExitStack() as stack:
        with suppress(OSError):  # A full disk must not stop the program, which has printed its address too.
            stack.enter_context(hold_note(directory / _PAGE_FILE, url))
        yield


def find_page(directory: Path) -> str | None:
    """Return the recorded address only while its program runs: afterwards, a stranger may have the port."""
    try:
        url = read_note(directory / _PAGE_FILE)
    except OSError:
        return None
    return url if url and url.startswith("http://127.0.0.1:") else None


def open_in_browser(url: str, *, wait_s: float = 0) -> None:
    """Open `url` in the background. Callers print it too, because nothing happens without a graphical browser.

    Exiting deletes the launch file, so a program that is about to exit gives the browser `wait_s` to read it.
    """
    _clean_up_on_hang_up()
    # Some browsers block until their window is closed.
    thread = threading.Thread(target=_browse, args=(url,), daemon=True)
    thread.start()
    thread.join(wait_s)


def _clean_up_on_hang_up() -> None:
    """Closing the terminal ends a program without its exit handlers. One that ignores this, as under nohup, goes on."""
    if sys.platform == "win32":
        return

    def delete_and_end(number: int, _frame: object) -> None:
        for folder in _launch_folders:
            shutil.rmtree(folder, ignore_errors=True)
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)

    if threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:
        signal.signal(signal.SIGHUP, delete_and_end)


def _browse(url: str) -> None:
    """Pass the browser a private file that redirects to `url`, because every user can read command lines."""
    with suppress(webbrowser.Error, OSError):
        controller = webbrowser.get()
        if type(controller) is webbrowser.GenericBrowser and not os.environ.get("BROWSER"):
            return  # A text-mode browser would capture this program's input.
        # Ubuntu's browsers are snaps, which can read neither /tmp nor the hidden directories of a home.
        parent = Path.home() if os.access(Path.home(), os.W_OK) else None
        if parent is not None:
            _delete_stale_folders(parent)
        with TemporaryDirectory(prefix=_LAUNCH_PREFIX, dir=parent) as private:  # Also deleted at exit.
            _launch_folders.append(private)
            launch = Path(private, "open.html")
            launch.write_text(_LAUNCH.format(url=escape(url)), "utf-8")
            if controller.open(launch.as_uri()):
                time.sleep(LAUNCH_S_MAX)


def _delete_stale_folders(parent: Path) -> None:
    """Delete those left by a power cut, or by closing a console on Windows."""
    for launch in parent.glob(f"{_LAUNCH_PREFIX}*/open.html"):
        with suppress(OSError):
            if time.time() - launch.stat().st_mtime > LAUNCH_S_MAX:
                launch.unlink()
                launch.parent.rmdir()
