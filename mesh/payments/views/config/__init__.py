"""The venue configuration, replicated as an Automerge CRDT document. Start with `document`."""
