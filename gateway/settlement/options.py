"""The options of the commands that run a ledger. `tapmesh gateway` imports this module, so it must stay light."""

from collections.abc import Callable
from typing import Final

import click

SHOP_PORT: Final = 7444


def ledger_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add `--shop` and `--after-restore`."""
    shop = click.option(
        "--shop",
        "shop_port",
        type=click.IntRange(0, 65535),
        is_flag=False,
        flag_value=SHOP_PORT,
        help=f"Serve the ledger's stock API for an online shop, on loopback only [port: {SHOP_PORT}].",
    )
    after_restore = click.option(
        "--after-restore",
        is_flag=True,
        help="Make gateways reconcile the entire ledger. Use after restoring from a disk copy; not needed for files "
        "created by 'settlement backup'.",
    )
    return shop(after_restore(command))
