"""The sales model (docs/spec/sales.md). Every report of takings, VAT or cash is a grouping of its postings.

`postings` has the accounts and the rules for one entry, `journal` applies them to a register's entries in order, and
`totals` groups the result. `running_totals` keeps the few sums that must be known without reading every sale.
"""
