"""Reads the sections of the text reports."""

import re
from itertools import takewhile


def section(report, title):
    """Return the cells of each line under the first title that begins with `title`. `report` is text or lines."""
    lines = iter(report.splitlines() if isinstance(report, str) else report)
    next((line for line in lines if line.startswith(title)), None)
    return [re.split(r" {2,}", line.strip()) for line in takewhile(bool, lines)]
