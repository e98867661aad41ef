"""The running settlement service: its listener, HTTP handlers, shop API and metrics. Start with `app`."""
