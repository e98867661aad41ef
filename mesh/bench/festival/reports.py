"""Measures the sales reports: the office's, of the whole ledger, and a bar's own."""

from __future__ import annotations

from mesh.bench.festival.layout import DeviceName, FestivalDirectory
from mesh.bench.festival.programs import InvalidMeasurement, run_command
from mesh.bench.festival.table import Figures


def measure_reports(directory: FestivalDirectory) -> Figures:
    """Run both reports. The bar stores every log, and its report fails unless its Z reports match its entries."""
    figures: Figures = {}
    for *command, device in (("settlement", "takings", DeviceName.SETTLEMENT), ("report", DeviceName.BAR)):
        usage, result = run_command(*command, "--dir", str(directory.device(device)))
        if result.returncode != 0:
            raise InvalidMeasurement(f"'{' '.join(command)}' failed: {result.stderr}")
        figures |= {f"{command[-1]}_cpu_s": usage.cpu_s, f"{command[-1]}_mb": usage.peak_mb}
    return figures
