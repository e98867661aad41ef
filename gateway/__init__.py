"""Everything upstream of the mesh: forwarding, the ledger, backends, fiscal agent and office front ends."""

import mesh  # noqa: F401 - installs the aliases for released names
