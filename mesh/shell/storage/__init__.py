"""A device's two SQLite stores and its checkpoint: writing and loading. Start with `store`."""
