"""NFC chip drivers over nfcpy, and a wristband emulator. Start with the interfaces in :mod:`.profile`."""
