"""Open a page in the user's browser, without showing its access token to other users."""

from __future__ import annotations

import os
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
_PAGE_FILE: Final = "lock.page"
"""Named like a lock, so that backups omit it."""
_LAUNCH: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>tapmesh</title>
<meta http-equiv="refresh" content="0; url={url}">
<p><a href="{url}">Open tapmesh</a></p></html>
"""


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
    # Some browsers block until their window is closed.
    thread = threading.Thread(target=_browse, args=(url,), daemon=True)
    thread.start()
    thread.join(wait_s)


def _browse(url: str) -> None:
    """Pass the browser a private file that redirects to `url`, because every user can read command lines."""
    with suppress(webbrowser.Error, OSError):
        controller = webbrowser.get()
        if type(controller) is webbrowser.GenericBrowser and not os.environ.get("BROWSER"):
            return  # A text-mode browser would capture this program's input.
        # Ubuntu's browsers are snaps, which can read neither /tmp nor the hidden directories of a home.
        parent = Path.home() if os.access(Path.home(), os.W_OK) else None
        with TemporaryDirectory(prefix="tapmesh-launch-", dir=parent) as private:  # Also deleted at exit.
            launch = Path(private, "open.html")
            launch.write_text(_LAUNCH.format(url=escape(url)), "utf-8")
            if controller.open(launch.as_uri()):
                time.sleep(LAUNCH_S_MAX)
