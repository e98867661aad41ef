"""The signed archive of a night (docs/spec/archive.md)."""
