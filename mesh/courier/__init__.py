"""Store-and-forward replication through untrusted phones, which keep encrypted log chunks in their browsers.

Read `policy` (what an application supplies), `parcels` (the format), `priorities` and `load` (what travels), `exchange`
(one visit), `endpoints` (HTTP) and `phone.js`. docs/spec/bundle.md is normative.
"""
