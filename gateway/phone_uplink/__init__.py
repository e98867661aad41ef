"""The public endpoint to which staff phones deliver over mobile data. Start with `service`."""
