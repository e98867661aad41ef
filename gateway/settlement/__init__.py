"""The settlement service and its ledger. Start with `ledger` (posting rules), then `venue_ledger` and `service`."""
