"""Replicated Automerge documents. docs/spec/document.md has the format and the rules."""
