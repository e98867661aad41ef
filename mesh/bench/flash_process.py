"""`python -m mesh.bench.flash_process` is `tapmesh`, with the sync latency of flash storage in every database."""

from mesh.bench.disk import flash_vfs
from mesh.cli import main

if __name__ == "__main__":
    _registered = flash_vfs(seed=1, is_default=True)
    main()
