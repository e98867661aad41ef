"""The root file system of a blank board: a minimal Debian 13, built once and cached."""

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
    "--include=systemd-sysv,dbus,udev,sudo,iproute2,python3",
    *(f"--dpkgopt=path-exclude=/usr/share/{directory}/*" for directory in ("doc", "man", "locale")),
    "--dpkgopt=force-unsafe-io",
)
DEFAULT_MIRROR = "http://deb.debian.org/debian"


def blank_root():
    """Return the cached root, which must not be changed. Delete it to get newer packages."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "tapmesh-tests"
    root = cache / f"{SUITE}-{hashlib.sha256(repr(OPTIONS).encode()).hexdigest()[:8]}"
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            partial = cache / "partial"
            shutil.rmtree(partial, ignore_errors=True)
            _build(partial)
            partial.rename(root)
    return root.resolve()


def _build(target):
    # In these namespaces, an interrupted build leaves no mount or process behind.
    isolated = ("setpriv", "--pdeathsig", "KILL", "unshare", "--mount-proc", "--pid", "--fork", "--kill-child")
    command = [*isolated, "mmdebstrap", *OPTIONS, SUITE, target, _mirror()]
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=10 * DEADLINE_S
    )
    assert done.returncode == 0, done.stdout + done.stderr


def _mirror():
    """Return this machine's Debian mirror, if it has one."""
    command = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian"]
    mirrors = subprocess.run(command, capture_output=True, text=True, check=False).stdout.split()
    return next((mirror for mirror in mirrors if mirror.startswith("http")), DEFAULT_MIRROR)
