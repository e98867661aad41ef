"""What a venue sends over :mod:`mesh.shell.join`: roles, configuration, clock and ledger. Start with `client`."""
