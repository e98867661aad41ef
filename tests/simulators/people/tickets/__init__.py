"""The check that follows credit from a ticket shop, until it is spent, paid out or refunded."""
