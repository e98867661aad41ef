"""Tables, phrases and the night report as plain text, for commands and pages alike."""
