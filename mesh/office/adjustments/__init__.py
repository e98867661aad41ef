"""A manager's adjustments: missing taps, payments by hand, corrections and expiry (docs/spec/adjustments.md)."""
