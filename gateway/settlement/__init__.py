"""The settlement service and its ledger.

`accounting` has the rules, `storage` and `postgres` store the ledger, `api` serves it, and `reports` presents it. The
modules at this level are the public `sqlite_store`, entry points, and those that combine several of these packages.
"""
