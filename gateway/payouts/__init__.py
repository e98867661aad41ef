"""`tapmesh payouts`. It is in this package because it needs the client for the settlement service."""
