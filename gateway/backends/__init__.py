"""Delivery of posted taps to webhooks and PostgreSQL (docs/BACKENDS.md). Start with `worker`.

Data flows from the device's logs through `ledger_updater`, `local_ledger` and `outbox` to one `worker` per backend.
"""
