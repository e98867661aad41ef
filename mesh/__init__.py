"""Signed, hash-chained logs, their replication between devices, and the state derived from them."""

import sys

from mesh._aliases import AliasFinder

sys.meta_path.insert(0, AliasFinder())
