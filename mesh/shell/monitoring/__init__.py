"""The readiness and metrics of a long-running program (docs/adr/0174-monitoring.md). `mesh.web.metrics` serves them."""
