"""The answer to "is everything in?", computed from the entries that one device holds (docs/spec/night.md)."""
