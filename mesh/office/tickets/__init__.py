"""The office's actions on credit that was bought with tickets (docs/spec/tickets.md)."""
