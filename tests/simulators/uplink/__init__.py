"""The reachability check for uplinks: production devices, heartbeats, uplinks and ledger on a virtual clock."""
