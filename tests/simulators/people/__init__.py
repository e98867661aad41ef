"""A seeded search that checks the money against what people paid in, were served and took home.

docs/design/simulator.md describes it.
"""
