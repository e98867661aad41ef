"""The host, which runs the replicating node for an application, and its background tasks. Start with `host`."""
