"""Inspection and repair of a payment device's files, and the state that it keeps beside its stores."""
