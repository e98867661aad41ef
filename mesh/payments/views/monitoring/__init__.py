"""Independent views for operators: unsettled money, couriers, open bars, lost devices and tap latency."""
