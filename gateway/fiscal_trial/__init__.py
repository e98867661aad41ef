"""A loopback-only mock of the SIGN FR fiscal API, written from its public documentation.

The mock shares only the field constraints (`gateway.fiscal_schema`) with the client in `gateway.fiscal`, because tests
could not detect a mistake in shared code. Start with `rules.handle_request`, the whole server as a pure function.
`server.py` adds HTTP and fault injection.
"""
