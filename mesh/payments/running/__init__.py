"""A running payment device and its background tasks. Start with `device`."""
