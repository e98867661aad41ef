"""Wristband accounts and double-spend detection.

Every tap *consumes* the record that it read from a wristband and writes a successor, so an honest wristband's history
is a chain. A clone or a restored backup makes it branch: two taps consume the same record.

Read `account` (the rules), then `view` (the incremental fold) and `evidence` (proofs for third parties). Throughout the
public API, `card` is an 8-byte wristband id and a `fact` is a :class:`~mesh.payments.entries.transaction.Transaction`.
"""
