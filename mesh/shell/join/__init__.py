"""Enrolment over an untrusted network with a one-time code (docs/spec/join.md). Applications supply the payload."""
