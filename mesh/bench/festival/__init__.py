"""`tapmesh bench festival`: generates the stores of a whole festival, and measures the real programs on them."""
