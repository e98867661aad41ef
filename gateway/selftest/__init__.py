"""Guided offline tests that an operator performs on a real register. Start with `scenarios.py`."""
