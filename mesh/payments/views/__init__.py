"""Views: state derived from the replicated logs, such as balances, double spends and the venue configuration.

A view is a pure fold over a set of entries. Folding is idempotent and commutative, so devices that store the same
entries agree however those arrived. Start with :mod:`.views.device_views`, which routes entries to the views.
"""
