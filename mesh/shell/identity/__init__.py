"""A device's keys and certificate, in files or a PKCS #11 token. Start with `keys`."""
