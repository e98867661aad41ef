"""The signed data formats of the mesh, whatever its application, and their validation. No I/O.

Start with `kinds`, `entry` and `chain` for logs, and with `certificate` and `revocation` for identity.

Some error texts are data. The ledger stores those about CBOR, revocations, fork proofs (with their entries and
certificates) and online check requests as quarantine reasons.
"""
