"""What the ledger's stores share: their interface, the SQLite database, and backups."""
