"""A small HTTP/1.1 server on h11 and trio, and the assets that all pages share. Start with `http`."""
