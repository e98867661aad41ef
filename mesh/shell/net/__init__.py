"""Links between devices: mDNS discovery, mutual TLS and connection management. Start with `network`."""
