"""The body format and validity rules of each kind of log entry. No I/O and no state; docs/spec/entry.md is normative.

Start with `definition` and `table`. Wristband payments are in `wristband_record`, `tap_body` and `tap_validation`.
Names that end in `_minor` are amounts in the currency's minor unit, and `card` is an 8-byte wristband id.
"""
