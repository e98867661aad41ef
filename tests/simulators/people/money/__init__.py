"""The check that follows money, through all features at once, until the books are closed."""
