"""`replace` for all value classes: dataclasses, and the `msgspec.Struct` classes that keep start-up short.

Only `copy.replace` accepts both, but mypy checks the names and types of fields only for `dataclasses.replace`.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dataclasses import replace  # noqa: TID251
else:
    from copy import replace

__all__ = ["replace"]
