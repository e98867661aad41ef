"""The organiser's double-entry journal and its balances (docs/spec/journal.md)."""
