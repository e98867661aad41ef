"""The office's pages. Each module registers its handlers in its `routes`."""

from typing import Final

from gateway.office.handlers import Routes
from gateway.office.pages import overview

MODULES: Final = (overview,)
ROUTES: Final = Routes()
for _module in MODULES:
    ROUTES.include(_module.routes)
