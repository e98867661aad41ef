"""The archive's installer. It runs on the system's Python, so it uses only the standard library."""
