"""Reproducible benchmarks of replication, taps and settlement. Start with `cli.py`. No test asserts their timings."""
