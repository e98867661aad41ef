"""Delivery of posted taps and of sales to webhooks and PostgreSQL. Start with `worker`.

Data flows from the device's logs through `ledger_updater` and `local_ledger` to `outbox` (taps) and `sale_outbox`. Each
backend has an `endpoint`, with one `worker` per outbox. docs/administration/backends.md is the manual.
"""
