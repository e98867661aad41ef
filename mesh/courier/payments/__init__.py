"""Couriers at an event: the payment policy, its additions to the phone page, and `tapmesh courier`."""
