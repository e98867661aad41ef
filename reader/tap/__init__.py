"""The sans-I/O tap state machine. Start with `machine` for its rules and `checkout` for how to drive it."""
