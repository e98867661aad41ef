"""Orders, their pricing and their stored forms. Start with `order` (a whole sale) and `intent` (one tap of it)."""
