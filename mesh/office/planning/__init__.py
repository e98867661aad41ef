"""Risk models for planning a venue: clone detection time, fraud exposure and settlement delay.

`tapmesh plan` is a Monte Carlo simulation: start with `plan.py` (input), `contacts.py` (propagation) and `clone.py`.
`tapmesh exposure` computes the worst-case bounds in `exposure.py` and `stolen.py`. See docs/spec/planning.md.
"""
