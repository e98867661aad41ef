"""The reader process: threads, disk and NFC I/O around the pure tap state machine. Start with :mod:`.app`."""
