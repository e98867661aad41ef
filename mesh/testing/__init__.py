"""Deterministic simulation testing: two simulators and a fault-injecting disk for SQLite. See docs/SIMULATOR.md.

* The venue simulator (`venue_sim`) runs the sans-I/O core of hundreds of devices. Start reading at `run.play`.
* The shell simulator (`shell`) runs a few devices with their real trio and SQLite code. Start at `shell.run`.
"""
