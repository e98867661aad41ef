"""Traders: their bars, payments and signed statements (docs/spec/statement.md).

`book` has the managers' records, `figures` the money rules, and `accounts` applies both to a device's or a ledger's
logs. These and `statement` are pure. `office` signs, and `evidence` writes and verifies files.
"""
