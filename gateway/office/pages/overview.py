"""Overview: the dashboard, with a button in place of each command that the office can carry out."""

from __future__ import annotations

import re
import shlex
from typing import Final
from urllib.parse import urlencode

from gateway.office.handlers import Page, Routes, Visit
from mesh.dashboard.page import render_page
from mesh.web.markup import Content, tag

_COMMAND: Final = re.compile(r"(?:run (?:at the office|on .*?)|change the PIN): tapmesh (.*)$")
"""A command ends its remedy (mesh.views.night.remedies)."""
_CLOSING_BUTTONS: Final = {
    "write-off": "Write off",
    "close-for": "Close the night for it",
    "end-event": "End the event",
}

routes = Routes()


@routes.page("/")
def overview(visit: Visit) -> Page:
    with visit.replica() as replica:
        return Page("overview.html", dashboard=render_page(replica.report, render_remedy))


@routes.page("/sync")
def sync_state(visit: Visit) -> Page:
    """Only the header, for the script of pages that do not refresh themselves."""
    return Page("base.html")


def render_remedy(remedy: str) -> Content:
    if remedy.startswith("Enrol them, and"):
        return _button("Add a device", "/devices")
    if "'tapmesh venue publish'" in remedy:
        return remedy, " ", _button("Sync", "/lists#bars")
    found = _COMMAND.search(remedy)
    button = None if found is None else _command_button(shlex.split(found[1]))
    return remedy if found is None or button is None else (remedy[: found.start()], button)


def _command_button(words: list[str]) -> Content:
    night = [("night", words[words.index("--night") + 1])] if "--night" in words else []
    match words:
        case ["night", command, *arguments] if command in _CLOSING_BUTTONS:
            devices = [("device", name) for name in (arguments[:-2] if night else arguments)[:1]]
            return _button(_CLOSING_BUTTONS[command], f"/closing?{urlencode([*night, *devices])}")
        case ["night", "--night", number, *_]:
            return _button(f"Open night {number}", f"/closing?{urlencode(night)}")
        case ["cases", "show", wristband, *_]:
            return _button("Open the case", f"/cases/show?{urlencode({'case': wristband})}")
        case ["cases", "list", *_]:
            return _button("Open the cases", "/cases")
        case ["venue", "revoke", device]:
            return _button("Revoke it", f"/devices/remove?{urlencode({'device': device})}")
        case ["venue", "publish"]:
            return _button("Sync with all devices", "/lists#bars")
        case ["venue", "edit", "--reissue-code"]:
            return _button("Change the PIN", "/settings#reissue")
        case _:
            return None


def _button(label: str, address: str) -> Content:
    return tag("a.button", label, href=address)
