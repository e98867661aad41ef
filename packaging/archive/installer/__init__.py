"""The archive's installer. It runs before any library is installed, so it uses only the standard library."""
