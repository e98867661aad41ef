"""The ledger's reports as text, CSV and JSON."""
