"""Pure decisions about a presented wristband: authorisation, limits and torn taps. Start with `authorisation`."""
