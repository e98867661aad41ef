"""The installed version of tapmesh."""

from importlib.metadata import PackageNotFoundError, version
from typing import Final


def _installed_version() -> str:
    try:
        return version("tapmesh")
    except PackageNotFoundError:
        return "run from its source tree"


VERSION: Final = _installed_version()
"""Read at import, so a running process reports the code that it loaded even after the package was upgraded."""
