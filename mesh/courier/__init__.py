"""Store-and-forward replication between zones that have no network path to each other.

A courier is either an enrolled device that replicates as usual while it is carried around (`cli`), or an untrusted
staff phone that stores encrypted log chunks in its browser (`phone.js`). For phones, read `parcels` (the format),
`priorities` and `load` (what travels), `errands` (where to), `exchange` (one visit) and `server` (HTTP).
docs/spec/bundle.md is normative.
"""
