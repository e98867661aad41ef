"""The public page on which guests see their balance and claim it (docs/guide/paying-guests.md)."""
