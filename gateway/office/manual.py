"""The manual, which the office serves under /help/ if it is installed, and the page that explains each route."""

import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from http import HTTPStatus
from itertools import product
from pathlib import Path
from site import getuserbase
from typing import Final
from urllib.parse import urljoin, urlsplit

from gateway.office.language import STAFF_SHEETS, render_staff_sheet
from gateway.office.markdown_manual import render_page
from mesh.web.http import Response
from mesh.web.pages import CONTENT_TYPES, PAGE_HEADERS

PREFIX: Final = "/help/"
DIRECTORIES: Final = (
    Path(sys.prefix) / "share/tapmesh/manual",
    Path(__file__).parents[2] / "build/manual",
    Path(sys.prefix) / "share/tapmesh",
    Path(getuserbase()) / "share/tapmesh",
)
"""Where the archive's installer puts the site, where `make docs` and `make office` do, and where pip puts Markdown."""
_FRONT_PAGES: Final = {"index.html": "", "docs/README.md": "docs"}
"""The file by which a site or a Markdown manual is recognised, and the folder to serve."""
TOPICS: Final = {
    "/": "run-the-night#see-how-much-you-have-sold",
    "/adjustments": "closing#make-an-adjustment",
    "/backup": "lost-devices#back-up-the-event",
    "/cases": "help-desk#resolve-a-double-spend",
    "/changes": "set-up#share-the-office-with-your-team",
    "/closing": "closing#follow-the-steps-under-closing",
    "/create": "set-up#create-the-event",
    "/devices": "set-up#add-devices",
    "/devices/bars": "set-up#group-registers-into-bars",
    "/devices/codes": "hardware#import-the-printed-codes",
    "/devices/remove": "lost-devices#revoke-a-stolen-device",
    "/devices/show": "lost-devices#replace-a-dead-register",
    "/lists": "prices-and-staff#set-prices",
    "/lists/person": "prices-and-staff#add-cashiers-and-supervisors",
    "/lists/delivery": "prices-and-staff#track-stock",
    "/lists/count": "prices-and-staff#track-stock",
    "/lists/vouchers": "prices-and-staff#print-vouchers",
    "/overview": "run-the-night#see-how-much-you-have-sold",
    "/payouts": "paying-guests#collect-claims",
    "/rehearsal": "set-up#rehearse-and-train-your-staff",
    "/sales": "accounts#read-the-sales-reports",
    "/sales/giveaways": "prices-and-staff#limit-what-a-cashier-can-give-away",
    "/settings": "set-up#check-the-settings",
    "/summary": "accounts#read-the-summary",
    "/team": "set-up#share-the-office-with-your-team",
    "/tickets": "prices-and-staff#sell-credit-with-the-ticket",
    "/traders": "accounts#work-out-what-a-trader-is-due",
    "/wristbands": "help-desk#find-a-wristband",
    "/wristbands/pin": "help-desk#use-the-managers-pin",
}
"""Chapters of docs/guide and their sections, by route. Any other route has its parent's."""
DEFAULT_TOPIC: Final = "set-up#open-the-office"
# The site shares the office's origin, so it runs no inline script and makes no request from a script.
_HEADERS: Final = {
    **PAGE_HEADERS,
    "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; "
    "img-src 'self' data:; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
}


@lru_cache(maxsize=1)
def _list_files(site: Path, folder: str, built_ns: int) -> Mapping[str, Path]:
    """Return the files by their addresses. `built_ns` tells the cache of a new build."""
    files = filter(Path.is_file, (site / folder).rglob("*"))
    return {PREFIX + file.relative_to(site).as_posix(): file for file in files}


class Manual:
    """The files of the first directory that has a manual. `make office` builds one while the office is running."""

    def __init__(self, directories: Sequence[Path]) -> None:
        self._directories = directories

    def _find(self, address: str) -> Path | None:
        for site, (front_page, folder) in product(self._directories, _FRONT_PAGES.items()):
            with suppress(OSError):
                file = _list_files(site, folder, (site / front_page).stat().st_mtime_ns).get(address)
                return file if file and file.is_file() else None
        return None

    def _is_dead_link(self, page: str, link: str) -> bool:
        target = urlsplit(urljoin(page, link))
        return not target.scheme and self._find(target.path) is None

    def link(self, route: str) -> str | None:
        """Return the address of the help for one of the office's routes, or None if there is no manual."""
        topic = TOPICS.get(route) or TOPICS.get(route.rpartition("/")[0], DEFAULT_TOPIC)
        chapter, section = topic.split("#")
        addresses = (f"{PREFIX}docs/guide/{chapter}{suffix}" for suffix in (".html", ".md"))
        return next((f"{address}#{section}" for address in addresses if self._find(address)), None)

    def response(self, path: str) -> Response | None:
        """Return one of the site's files, or None if it has no such file. The sheets for bar staff need no site."""
        for language, name in STAFF_SHEETS.items():
            if path == PREFIX + name:
                sheet = render_staff_sheet(language).encode()
                return Response(HTTPStatus.OK, CONTENT_TYPES[".html"], sheet, headers=_HEADERS)
        if (file := self._find(path)) is None:
            return None
        if file.suffix == ".md":
            page = render_page(file.read_text("utf-8"), partial(self._is_dead_link, path)).encode()
            return Response(HTTPStatus.OK, CONTENT_TYPES[".html"], page, headers=_HEADERS)
        content_type = CONTENT_TYPES.get(file.suffix, "text/plain; charset=utf-8")
        return Response(HTTPStatus.OK, content_type, b"", headers=_HEADERS, file=file)
