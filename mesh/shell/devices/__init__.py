"""A running device and its background tasks. Start with `device`."""
