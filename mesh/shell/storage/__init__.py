"""A device's two SQLite stores: writing, loading, inspection and repair. Start with `store`."""
