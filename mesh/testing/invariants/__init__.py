"""Invariants of the venue simulator, described in docs/design/checks.md. Start reading at `checks`."""
