"""Revocation cutoffs: a device's history, the cutoff for a moment in it, and the effect of that cutoff."""
