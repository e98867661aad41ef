"""The courier page as one cacheable file, in the language of the phone's browser.

Phones load it at the edge of a Wi-Fi, and reopen it where there is none. Plain HTTP allows no service worker, so the
browser's cache keeps the page, and `phone_update.js` replaces it. Its code is one script, which runs only if complete.
"""

import base64
import hashlib
import html
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from importlib import resources
from string import Template
from typing import Final

import trio

from mesh.messages import _, render
from mesh.translations import LANGUAGES, shipped_catalogue
from mesh.version import VERSION
from mesh.web.http import Response
from mesh.web.pages import CONTENT_TYPES, PAGE_HEADERS, error_response, security_policy

_SCRIPTS: Final = ("phone_storage.js", "phone_errands.js", "phone_view.js", "phone_update.js")
_CACHE_S: Final = 7 * 24 * 3600
_LOADING: Final = _("Loading. If nothing appears, join the Wi-Fi and reload this page.")


@dataclass(frozen=True, slots=True)
class Page:
    """An application's courier page, before translation."""

    template: str
    style: str
    polyfill: str
    script: str
    connect_to: str


def load_page(package: str, scripts: Sequence[str] = ("phone_status.js",), *, connect_to: str = "'self'") -> Page:
    """Load the page with `scripts` from `package`, which run before phone.js. `connect_to` is its `connect-src`."""
    return Page(
        template=_read(__package__, "phone.html"),
        style=_read("mesh.web", "look.css") + _read(__package__, "phone.css"),
        polyfill=_read("mesh.web", "container_units.js"),
        script=_read(__package__, *_SCRIPTS) + _read(package, *scripts) + _read(__package__, "phone.js"),
        connect_to=connect_to,
    )


def _read(package: str, *names: str) -> str:
    """Join these files. Text mode normalises their line ends, as browsers do before they check a hash."""
    return "".join(resources.files(package).joinpath(name).read_text("utf-8") for name in names)


class PageServer:
    """Serves a page with the translations of its own messages. Those of the register are not sent to phones."""

    def __init__(self, page: Page, own_catalogue: Mapping[str, str]) -> None:
        self._page = page
        self._message_ids = [str(_LOADING), *re.findall(r'\b_\("([^"]+)"', page.script)]
        self._own_catalogue = self._select(own_catalogue)
        self._parsing = trio.CapacityLimiter(1)
        source = (page.template + page.style + page.polyfill + page.script).encode()
        self.version = f"{VERSION.partition('+')[0]}+{hashlib.sha256(source).hexdigest()[:16]}"
        """Excludes translations, so that devices with different languages do not replace each other's page."""

    async def respond(self, path: str, accept_language: str) -> Response:
        if path != "/":
            return error_response(HTTPStatus.NOT_FOUND, "page not found")
        return self._assemble(*await self._choose_catalogue(accept_language))

    def _assemble(self, language: str, catalogue: Mapping[str, str]) -> Response:
        style, polyfill = self._page.style, self._page.polyfill
        script = f'"use strict";\n{_catalogue_script(language, catalogue)}{self._page.script}'
        document = Template(self._page.template).substitute(
            language=language,
            version=self.version,
            loading=html.escape(render(_LOADING, catalogue)),
            style=style,
            polyfill=polyfill,
            script=script,
        )
        policy = security_policy(f"{_hash(polyfill)} {_hash(script)}", _hash(style), self._page.connect_to)
        headers = {"content-security-policy": policy, "cache-control": f"max-age={_CACHE_S}", "vary": "accept-language"}
        return Response(HTTPStatus.OK, CONTENT_TYPES[".html"], document.encode(), headers={**PAGE_HEADERS, **headers})

    async def _choose_catalogue(self, accept_language: str) -> tuple[str, Mapping[str, str]]:
        """Use the browser's first language if it is shipped, else the venue's own file, else its next shipped one."""
        preferred = [*re.findall(r"(?:^|,)\s*([a-z]{2,3})\b", accept_language.lower()), "en"]
        if self._own_catalogue and preferred[0] not in LANGUAGES:
            return "", self._own_catalogue
        language = next(code for code in preferred if code in LANGUAGES)
        return language, self._select(await trio.to_thread.run_sync(shipped_catalogue, language, limiter=self._parsing))

    def _select(self, catalogue: Mapping[str, str]) -> dict[str, str]:
        return {message_id: catalogue[message_id] for message_id in self._message_ids if message_id in catalogue}


def _catalogue_script(language: str, catalogue: Mapping[str, str]) -> str:
    pairs = json.dumps(list(catalogue.items())).replace("<", r"\u003c")  # A translation must not end the element.
    return f'const LANGUAGE = "{language}", TRANSLATIONS = new Map({pairs});\n'


def _hash(text: str) -> str:
    return f"'sha256-{base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()}'"
