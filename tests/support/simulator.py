"""A short scenario for tests of the venue simulator."""

from typing import Final

SHORT: Final = """
name = "short"
duration_s = 25
settle_s = 30
[[zones]]
name = "north"
readers = 2
tills = 1
gateways = 1
[people]
count = 20
taps_per_s = 2.0
[faults]
link_reset = 1
"""
