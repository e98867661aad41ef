"""A checkpoint in memory, for testing that a view's state survives a restart."""

from mesh.core.tables import Tables


class SavedInMemory:
    def __init__(self, values=()):
        self.values = dict(values)

    def keys(self, table):
        return sorted(key for name, key in self.values if name == table)

    def read(self, table, key):
        return self.values[table, key]

    def scan(self, table):
        return ((key, self.read(table, key)) for key in self.keys(table))

    def updated(self, changes):
        values = self.values | {(name, key): value for name, key, value in changes}
        return SavedInMemory((place, value) for place, value in values.items() if value is not None)


def save(tables):
    """Take a checkpoint of `tables`, which remain usable. Return the tables that a restart from it would have."""
    saved = (tables.saved or SavedInMemory()).updated(tables.begin_save())
    tables.end_save(saved)
    return Tables(saved)
