"""`tapmesh demo`: scripted end-to-end scenarios with real processes on loopback. Start with :mod:`.acts`."""
