"""Operations of the office, the administration host that has the venue's root key. Start with `venue`."""
