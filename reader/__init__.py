"""The point of sale: reads wristbands, authorises taps offline and runs the cash register."""

import mesh  # noqa: F401 - installs the aliases for released names
