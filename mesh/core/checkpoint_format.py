"""The format of checkpoints: which tables tapmesh saves, what it folds into them, and how it encodes them.

A checkpoint is used only by a version with the same format, whether older or newer. Any other version rebuilds it from
the logs, and sells nothing meanwhile. So the format must change whenever the tables do, and should not otherwise.
`tests/ondisk/test_checkpoint_format.py` enforces the first for a corpus of logs. To start a new format, run
``python -m tests.ondisk.checkpoint_format``.
"""

from typing import Final

CHECKPOINT_FORMAT: Final = "26-d52e57022ab5"
"""The format number, and a digest of its reference tables. That keeps two formats apart even if they share a number."""
