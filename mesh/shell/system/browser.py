"""Open a page in the user's browser, without showing its access token to other users."""

from __future__ import annotations

import os
import threading
import time
import webbrowser
from contextlib import suppress
from html import escape
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

LAUNCH_S_MAX: Final = 120.0
"""Time for a browser to start and read the launch file, which is then deleted."""
_LAUNCH: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><title>tapmesh</title>
<meta http-equiv="refresh" content="0; url={url}">
<p><a href="{url}">Open tapmesh</a></p></html>
"""


def open_in_browser(url: str) -> None:
    """Open `url` in the background. Callers print it too, because nothing happens without a graphical browser."""
    # Some browsers block until their window is closed.
    threading.Thread(target=_browse, args=(url,), daemon=True).start()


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
