"""The readiness checks of `tapmesh doctor`. Start with `checks`."""
