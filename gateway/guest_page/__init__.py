"""The public page on which guests see their balance and claim it (docs/operating/guest-page.md)."""
