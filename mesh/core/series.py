"""The name of this release. Devices report it, and `tools/version.py` begins each version with it."""

from typing import Final

SERIES: Final = "0.8"
