"""The root file system of a blank board, built once and cached: Debian 13 with the daemons of Raspberry Pi OS."""

import fcntl
import hashlib
import os
import shutil
import subprocess
from pathlib import Path

from tests.support.deadline import DEADLINE_S

SUITE = "trixie"
OPTIONS = (
    "--mode=root",
    "--variant=apt",
    "--include=systemd-sysv,dbus,udev,sudo,iproute2,python3,network-manager,systemd-timesyncd,tzdata",
    *(f"--dpkgopt=path-exclude=/usr/share/{directory}/*" for directory in ("doc", "man", "locale")),
    "--dpkgopt=force-unsafe-io",
)
DEFAULT_MIRROR = "http://deb.debian.org/debian"


def blank_root(*packages):
    """Return the cached root with further packages. It must not be changed; delete it to get newer packages."""
    options = (*OPTIONS, *(f"--include={package}" for package in packages))
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "tapmesh-tests"
    root = cache / f"{SUITE}-{hashlib.sha256(repr(options).encode()).hexdigest()[:8]}"
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            partial = cache / "partial"
            shutil.rmtree(partial, ignore_errors=True)
            _build(partial, options)
            partial.rename(root)
    return root.resolve()


def _build(target, options):
    # In these namespaces, an interrupted build leaves no mount or process behind.
    isolated = ("setpriv", "--pdeathsig", "KILL", "unshare", "--mount-proc", "--pid", "--fork", "--kill-child")
    command = [*isolated, "mmdebstrap", *options, SUITE, target, _mirror()]
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=10 * DEADLINE_S
    )
    assert done.returncode == 0, done.stdout + done.stderr


def _mirror():
    """Return this machine's Debian mirror, if it has one."""
    command = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian"]
    mirrors = subprocess.run(command, capture_output=True, text=True, check=False).stdout.split()
    return next((mirror for mirror in mirrors if mirror.startswith("http")), DEFAULT_MIRROR)
