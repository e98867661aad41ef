"""The deadline of every wait in real time. It only ends what hangs: no test draws conclusions from durations."""

import os

DEADLINE_S = round(120 * float(os.environ.get("TAPMESH_TEST_DEADLINE_SCALE", "1")))
"""Scale it up on a slow machine, or down to see a hang sooner. Long jobs wait for a multiple of it."""
