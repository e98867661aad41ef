"""Value that cashiers give away: its limits, its entries and its totals."""
