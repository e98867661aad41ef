"""The mesh's I/O around the pure core: trio, SQLite, TLS, mDNS and key files. Start with `devices.host`."""
