"""The check that follows honest guests and traders through ordinary mishaps, until the books are closed."""
