"""Submission of sales to SIGN FR, fiskaly's fiscal API for France (see docs/administration/fiscal.md).

Each register (point of sale) has one *system* at the API: a chain of signed records. Each sale becomes two records, an
INTENTION and a TRANSACTION. Start with `chain.py`, the state machine, then `agent.py`, which performs its I/O.
"""
