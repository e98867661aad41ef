"""The signed data formats that every device shares, and their validation. No I/O.

Start with `kinds`, `entry` and `chain` for logs, and with `certificate` and `revocation` for identity.
"""
