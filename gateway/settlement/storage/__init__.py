"""Where a ledger is stored: choosing and opening its store, SQLite files, backups and migration."""
