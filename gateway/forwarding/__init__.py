"""The tasks that forward a device's logs. Start with `sender` (one upstream), then `uplink` and `manager`."""
