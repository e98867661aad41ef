"""Replication of signed logs between devices, as sans-I/O state machines.

The replicated state is a grow-only set of entries: merging is set union, so order, duplicates and path do not matter.
Start reading at `node`, which exchanges entries over links. `overlay` decides which links exist.
"""
