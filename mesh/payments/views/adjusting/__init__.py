"""Draft the adjustments that post missing and untrusted taps (docs/spec/adjustments.md). Start at :mod:`.search`."""
