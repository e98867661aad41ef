"""The root file system of a blank board, cached: Debian 13 with Raspberry Pi OS's daemons, and no Python."""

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
    "--include=systemd-sysv,dbus,udev,sudo,iproute2,network-manager,systemd-timesyncd,tzdata,ca-certificates",
    *(f"--dpkgopt=path-exclude=/usr/share/{directory}/*" for directory in ("doc", "man", "locale")),
    "--dpkgopt=force-unsafe-io",
)
DEFAULT_MIRROR = "http://deb.debian.org/debian"


def blank_root(*packages):
    """Return the cached root with further packages. It must not be changed; delete it to get newer packages."""
    options = (*OPTIONS, *(f"--include={package}" for package in packages))
    name = f"{SUITE}-{hashlib.sha256(repr(options).encode()).hexdigest()[:8]}"
    return cached(name, lambda target: _build(target, options))


def cached(name, build):
    """Return a directory in the user's cache. If it is missing, `build` creates it at the path that it is given."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "tapmesh-tests"
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (cache / name).exists():
            partial = cache / f"{name}.partial"
            shutil.rmtree(partial, ignore_errors=True)
            build(partial)
            partial.rename(cache / name)
    return (cache / name).resolve()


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
