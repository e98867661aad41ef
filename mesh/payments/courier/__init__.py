"""Couriers at an event: the payment policy, and its additions to the phone page."""
