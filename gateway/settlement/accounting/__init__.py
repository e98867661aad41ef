"""The ledger's rules and queries, independent of its storage. No I/O. Start with `ledger`, then `venue_ledger`."""
