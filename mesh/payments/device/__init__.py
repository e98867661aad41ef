"""A payment device's own decisions, shared by the real runtime and the simulator: clocks, closes and proofs. No I/O."""
