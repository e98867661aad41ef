"""The venue simulator behind `tapmesh sim`, and a fault-injecting disk for SQLite. See docs/design/simulator.md.

It runs the sans-I/O core of hundreds of devices, deterministically. Start reading at `run.play`. The simulators that
have no command are in `tests/simulators/`, and share `virtual` and `invariants` with this one.
"""
