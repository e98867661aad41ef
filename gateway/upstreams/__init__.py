"""Upstream addresses and HTTP clients. Start with `addresses`, which lists the kinds of upstream."""
