"""Everything upstream of the mesh: forwarding, the settlement ledger, backends and the fiscal agent."""

import mesh  # noqa: F401 - installs the aliases for released names
