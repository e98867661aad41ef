"""The venue's devices, their keys and supported rules, and how far their logs are trusted. Start with `trust`."""
