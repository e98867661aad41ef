#!/bin/sh
# Usage: boot.sh CGROUP ROOT DIRECTORY [NSPAWN_OPTION...]
#
# Boots an overlay of ROOT in the caller's network namespace, and keeps its changes in DIRECTORY/disk. When standard input
# closes, as it also does if the caller dies, every process of the machine is killed at once and the cgroup is removed.
set -eu
cgroup=$1 root=$2 directory=$3
shift 3

if [ "$cgroup" = --inside ]; then
    # These mounts are private, and go away with the last process.
    mount -t tmpfs tmpfs /run
    mount -t cgroup2 cgroup2 /sys/fs/cgroup # Debian 13 needs cgroups v2, whichever version the host uses.
    cd "$directory"
    mount --bind -o ro,noexec stick stick
    # Without `volatile`, the machine's syncs would wait for the writes of everything else on the host.
    rm -rf work/work
    mount -t overlay -o "volatile,lowerdir=$root,upperdir=disk,workdir=work" overlay root
    # NetworkManager configures the machine's interfaces.
    SYSTEMD_NSPAWN_API_VFS_WRITABLE=network systemd-nspawn --capability=CAP_NET_ADMIN \
        --quiet --boot --directory=root --register=no --keep-unit --console=pipe \
        --network-namespace-path=/proc/1/ns/net --resolv-conf=off --timezone=off --link-journal=no \
        --bind-ro="$directory/stick:/media/usb" "$@"
    exit
fi

remove_machine() {
    echo 1 >"$cgroup/cgroup.kill"
    kill -KILL $! 2>/dev/null || true # It may not have entered the cgroup yet.
    wait
    until grep -q 'populated 0' "$cgroup/cgroup.events"; do sleep 0.05; done
    grep usage_usec "$cgroup/cpu.stat" >>"$directory/cpu.log" || true
    find "$cgroup" -depth -type d -delete
}

mkdir "$cgroup"
trap remove_machine EXIT
trap exit HUP INT TERM
(
    echo 0 >"$cgroup/cgroup.procs"
    exec setpriv --pdeathsig KILL unshare --cgroup --pid --mount-proc --kill-child \
        sh "$0" --inside "$root" "$directory" "$@"
) </dev/null &
read -r _ || true
