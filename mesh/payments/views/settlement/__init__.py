"""Signed statements from the settlement service, as they reach devices. Start with `acknowledgements`."""
