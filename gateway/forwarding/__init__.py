"""The tasks that forward a device's logs. Start with `sender` (one upstream), then `manager` (all of them)."""
