"""The root of the source tree."""

from pathlib import Path
from typing import Final

TREE: Final = Path(__file__).resolve().parents[2]
