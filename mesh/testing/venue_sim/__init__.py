"""The venue simulator: devices, people and faults in virtual time. Start reading at `world`, then `process`."""
