"""Option types that the register's and the board's commands share."""

from typing import Any, Final

import click

from mesh.payments.service.program import EndpointType

BY_HAND: Final = "by hand"
NO_TERMINAL: Final = "none"


class CardTerminalType(EndpointType):
    """HOST:PORT, "by hand" for a standalone terminal, or "none" whatever the office chooses."""

    name = "HOST:PORT"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        return value if value in {BY_HAND, NO_TERMINAL} else super().convert(value, param, ctx)
