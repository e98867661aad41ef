"""The standard outcome of every doubt that an event leaves (spec/closing.md)."""
