"""The manual's site, which the office serves under /help/ if it is installed, and the page that explains each route."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Final

from gateway.office.language import STAFF_SHEETS, render_staff_sheet
from mesh.web.http import Response
from mesh.web.pages import CONTENT_TYPES, PAGE_HEADERS

PREFIX: Final = "/help/"
DIRECTORIES: Final = (Path(sys.prefix) / "share/tapmesh/manual", Path(__file__).parents[2] / "build/manual")
"""Where the archive's installer puts the site, and where `make docs` does."""
TOPICS: Final = {
    "/": "dashboard",
    "/adjustments": "adjustments",
    "/backup": "recovery",
    "/cases": "cases",
    "/changes": "team",
    "/closing": "closing",
    "/create": "event",
    "/devices": "enrolment",
    "/devices/bars": "bars",
    "/devices/codes": "printed-codes",
    "/devices/remove": "revoke",
    "/devices/show": "broken-reader",
    "/lists": "prices",
    "/lists/person": "permissions",
    "/lists/vouchers": "vouchers",
    "/overview": "dashboard",
    "/payouts": "payouts",
    "/rehearsal": "event",
    "/sales": "reports",
    "/sales/giveaways": "permissions",
    "/settings": "limits",
    "/summary": "journal",
    "/team": "team",
    "/tickets": "tickets",
    "/traders": "traders",
    "/wristbands": "guests",
}
"""Pages in docs/operating, by route. Any other route has its parent's."""
# The site shares the office's origin, so it runs no inline script and makes no request from a script.
_HEADERS: Final = {
    **PAGE_HEADERS,
    "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; "
    "img-src 'self' data:; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
}


class Manual:
    """The files of the first directory that has a site."""

    def __init__(self, directories: Sequence[Path]) -> None:
        sites = [directory for directory in directories if (directory / "index.html").is_file()]
        self._files = {
            PREFIX + file.relative_to(site).as_posix(): file
            for site in sites[:1]
            for file in site.rglob("*")
            if file.is_file()
        }

    def link(self, route: str) -> str | None:
        """Return the address of the help for one of the office's routes, or None if there is no site."""
        topic = TOPICS.get(route) or TOPICS.get(route.rpartition("/")[0], "office")
        address = f"{PREFIX}docs/operating/{topic}.html"
        return address if address in self._files else None

    def response(self, path: str) -> Response | None:
        """Return one of the site's files, or None if it has no such file. The sheets for bar staff need no site."""
        for language, name in STAFF_SHEETS.items():
            if path == PREFIX + name:
                sheet = render_staff_sheet(language).encode()
                return Response(HTTPStatus.OK, CONTENT_TYPES[".html"], sheet, headers=_HEADERS)
        file = self._files.get(path)
        if file is None or not file.is_file():  # An upgrade deletes the previous version's.
            return None
        content_type = CONTENT_TYPES.get(file.suffix, "text/plain; charset=utf-8")
        return Response(HTTPStatus.OK, content_type, b"", headers=_HEADERS, file=file)
