"""Credit that guests bought with their tickets (docs/spec/tickets.md)."""
