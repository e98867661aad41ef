"""Invariants of the venue simulator, described in docs/CHECKS.md. Start reading at `checks`."""
