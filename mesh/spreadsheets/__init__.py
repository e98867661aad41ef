"""Parsers for the CSV lists that operators write. Each reports all errors at once, by line. Start with `sheet`."""
