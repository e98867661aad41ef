"""Wristband accounts and double-spend detection.

Every tap *consumes* the record that it read from a wristband and writes a successor, so an honest wristband's history
is a chain. A clone or a restored backup makes it branch: two taps consume the same record.

To audit the rules of docs/spec/money.md, read the modules in this order:

1. `accounting` computes one wristband's posted balance. Its steps are `account` (valid taps and double spends),
   `history`, `uncorroborated`, `payouts`, `adjustments` and `reimbursements`, with `decisions` and `disputes`.
2. `balance` allows for the taps whose entries are missing, which `gap_search` finds.
3. `reissues`, `replacements` and `carry` follow the money to a new wristband. `late_purchases` and `replaced_account`
   find what is held back from it.
4. `statement` combines these into what the guest is owed, and `terms` itemises that.
   :mod:`mesh.payments.views.payable` says when it is paid.
5. `cases`, `resolution` and `charges` prepare a manager's decisions. `risk` and `losses` report the cost to the venue.

`view` and `ingest` keep a device's state as entries arrive, `caps` limits tills, and `evidence` has the proofs for
third parties.

Throughout the public API, `card` is an 8-byte wristband id and a `fact` is a
:class:`~mesh.payments.entries.transaction.Transaction`. Names that end in `_minor` are in minor units, such as cents.
"""
