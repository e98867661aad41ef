"""Bank card payments through an external card terminal. Start with :mod:`.terminal`."""
