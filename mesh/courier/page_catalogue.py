"""The script that gives the courier page its messages in the language of the phone's browser."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from http import HTTPStatus
from typing import Final

import trio

from mesh.translations import LANGUAGES, shipped_catalogue
from mesh.web.http import Response
from mesh.web.pages import PAGE_HEADERS

CATALOGUE_PATH: Final = "/phone_catalogue.js"


class PageCatalogues:
    """Translations of the messages in the page's `files`. Those of the register are not sent to phones."""

    def __init__(self, files: Iterable[Response], own_catalogue: Mapping[str, str]) -> None:
        self._ids = [found.decode() for file in files for found in re.findall(rb'\b_\("([^"]+)"', file.body)]
        self._own = self._select(own_catalogue)
        self._parsing = trio.CapacityLimiter(1)

    async def respond(self, accept_language: str) -> Response:
        """Use the browser's first language if it is shipped, else the venue's own file, else its next shipped one."""
        preferred = [*re.findall(r"(?:^|,)\s*([a-z]{2,3})\b", accept_language.lower()), "en"]
        if self._own and preferred[0] not in LANGUAGES:
            language, catalogue = "", self._own
        else:
            language = next(code for code in preferred if code in LANGUAGES)
            catalogue = self._select(await trio.to_thread.run_sync(shipped_catalogue, language, limiter=self._parsing))
        script = f'const LANGUAGE = "{language}", TRANSLATIONS = new Map({json.dumps(list(catalogue.items()))});\n'
        return Response(HTTPStatus.OK, "text/javascript; charset=utf-8", script.encode(), headers=PAGE_HEADERS)

    def _select(self, catalogue: Mapping[str, str]) -> dict[str, str]:
        return {message_id: catalogue[message_id] for message_id in self._ids if message_id in catalogue}
