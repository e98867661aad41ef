"""`tapmesh demo`: real processes on loopback. Start with :mod:`.acts`, or with :mod:`.festival` for `--play`."""
