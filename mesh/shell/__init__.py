"""The I/O layer around the pure core: trio, SQLite, TLS, mDNS and key files. Start with `devices.device`."""
