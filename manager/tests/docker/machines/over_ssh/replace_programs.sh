# shellcheck shell=bash
# Puts the programs of $1, which is uutils or busybox, before GNU's on the PATH of sshd. BusyBox also becomes /bin/sh.
set -euo pipefail

mkdir -p /usr/local/sbin
cd /usr/local/sbin
case $1 in
  uutils)
    coreutils=$(command -v coreutils)
    for name in $("$coreutils" --list); do
      printf '#!/bin/sh\nexec "%s" "%s" "$@"\n' "$coreutils" "$name" > "$name"
      /bin/chmod +x "$name"
    done
    ;;
  busybox)
    busybox=$(command -v busybox)
    "$busybox" --install -s /usr/local/sbin
    # Debian's build has no `install`, and GNU's must not take its place.
    [ -e install ] || /bin/ln -s /bin/false install
    /bin/mount --bind "$busybox" "$(realpath /bin/sh)"
    ;;
esac
