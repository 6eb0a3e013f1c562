#!/bin/sh
# Installs Skep from a release, which is the folder that `cargo packages` writes. ADDRESS is that folder on this machine,
# or on a web server.
#
#   sh install.sh [--with-docker] ADDRESS    the manager and the client, and Docker if it is missing; needs root
#   sh install.sh --client ADDRESS [FOLDER]  only the client, into FOLDER or /usr/local/bin
#
# It must also run with the programs of uutils and of BusyBox, which lack some of GNU's options. BusyBox may lack `install`.
set -eu
umask 022

fail() {
  echo "install.sh: $*" >&2
  exit 1
}

# Copies a file of the release into $work.
copy() {
  case $address in
    https://*) curl --fail --silent --show-error --location --proto =https --output "$work/$1" --url "$address/$1" ;;
    *://*) curl --fail --silent --show-error --location --output "$work/$1" --url "$address/$1" ;;
    *) cat < "$address/$1" > "$work/$1" ;;
  esac
}

download() {
  copy "$1" || fail "cannot get $address/$1; check the address of the release"
}

# Downloads the file whose name matches the pattern, verifies it, and sets $file.
fetch() {
  tr -d '\r' < "$work/SHA256SUMS" | grep -E "^[0-9a-f]{64}  $1\$" > "$work/sum" || return 1
  [ "$(wc -l < "$work/sum")" -eq 1 ] || fail "the release has several files like $1"
  name=$(cut -c 67- "$work/sum")
  # A folder may have only some of the packages.
  case $address in *://*) ;; *) [ -e "$address/$name" ] || return 1 ;; esac
  download "$name"
  (cd "$work" && sha256sum -c sum > /dev/null 2>&1) ||
    fail "$name does not have the checksum in SHA256SUMS; nothing was installed"
  file=$work/$name
}

# Copies the program $1 to $2, and creates the folder of that.
copy_program() {
  mkdir -p "${2%/*}"
  cp "$1" "$2"
  chmod 755 "$2"
}

install_client() {
  fetch "skep-client-$version-linux-$architecture-glibc$version\.tar\.gz" ||
    fail "the release has no client for $architecture"
  tar -C "$work" -xzf "$file" skep
  # A client that cannot run here must not replace one that can.
  copy_program "$work/skep" "$1/.skep.new"
  if ! "$1/.skep.new" --version; then
    rm "$1/.skep.new"
    fail "this client does not run here; build the release with 'cargo packages --portable'"
  fi
  mv "$1/.skep.new" "$1/skep"
}

# `skep status --wait` would also wait for a swarm.
wait_for_daemon() {
  for _ in $(seq 60); do
    if skep status > /dev/null 2>&1; then return; fi
    sleep 1
  done
  fail "skepd does not answer; see 'journalctl -u skepd'"
}

# Programs that cannot run here must not replace those that can. They are tried beside the
# installed ones, because the temporary folder may forbid running them.
check_programs() {
  for program in skepd skep; do
    copy_program "$work/files$1/$program" "$1/.$program.new"
    status=0
    "$1/.$program.new" --version > /dev/null || status=$?
    rm "$1/.$program.new"
    [ "$status" -eq 0 ] ||
      fail "$program does not run here, so nothing was installed; build the release with 'cargo packages --portable'"
  done
}

# Unattended upgrades may be running. No service restarts, and edited settings stay.
apt_install() {
  DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install --yes \
    -o DPkg::Lock::Timeout=600 -o DPkg::Options::=--force-confold "$@"
}

# A new machine has no lists of packages, and `apt-get update` does not wait for their lock. After another failure, the
# lists that are there may still do.
update_lists() {
  for _ in $(seq 120); do
    LC_ALL=C apt-get update > "$work/update" 2>&1 && return
    grep -q 'Could not get lock' "$work/update" || break
    sleep 5
  done
  cat "$work/update" >&2
}

# Installs the distribution's Docker, if that was asked for and the machine has none.
install_docker() {
  if ! $with_docker || command -v docker > /dev/null || command -v dockerd > /dev/null; then return; fi
  command -v apt-get > /dev/null || fail "--with-docker needs apt; install the Docker Engine of this distribution"
  update_lists
  # Since Debian 13, the client is a package of its own.
  set -- docker.io
  if apt-cache show docker-cli 2> /dev/null | grep -q '^Source: docker.io'; then set -- "$@" docker-cli; fi
  apt_install "$@"
}

# Copies the unpacked files. Each is replaced in one step, and existing folders keep their owners and modes.
install_archive() {
  (cd "$work/files" && find . -type f) | while IFS= read -r path; do
    target=${path#.}
    mkdir -p "${target%/*}"
    cp "$work/files$target" "$target.new"
    mv -f "$target.new" "$target"
  done
  systemctl daemon-reload
  if systemctl --quiet is-active skepd; then
    # A restart may need the unlock key, and only one manager at a time should restart.
    echo "skepd still runs the old version. Restart one manager at a time: systemctl restart skepd"
  else
    systemctl enable skepd
    systemctl start skepd
  fi
}

# Keeps the packages for all architectures, so that `skep node add` can hand them on. The next machine verifies them.
keep_release() {
  rm -rf "$kept.new"
  mkdir -p "$kept.new"
  tr -d '\r' < "$work/SHA256SUMS" | cut -c 67- | grep -E '^skep[-_][0-9][^/]*$' | while read -r name; do
    if [ -e "$work/$name" ] || copy "$name" 2> /dev/null; then cp "$work/$name" "$kept.new/"; fi
  done
  cp "$work/SHA256SUMS" "$kept.new/"
  rm -rf "$kept"
  mv "$kept.new" "$kept"
}

install_all() {
  [ "$(id -u)" -eq 0 ] || fail "run this as root, or add --client"
  # An installation from the archive would hide the programs of the package.
  if command -v apt-get > /dev/null && [ ! -e /usr/local/bin/skepd ] &&
    fetch "skep_${version}_$(dpkg --print-architecture)\.deb"; then
    dpkg-deb --extract "$file" "$work/files"
    check_programs /usr/bin
    install_docker
    # The package depends on nftables.
    command -v nft > /dev/null || update_lists
    # After an upgrade that has failed, this version is registered, but the old skepd is in its place.
    apt_install --reinstall "$file"
  elif [ -e /usr/bin/skepd ]; then
    fail "Skep is installed as a Debian package, and the release has none for this machine"
  elif fetch "skep-$version-linux-$architecture-glibc$version\.tar\.gz"; then
    mkdir "$work/files"
    tar -C "$work/files" -xzf "$file"
    check_programs /usr/local/bin
    install_docker
    install_archive
    command -v nft > /dev/null || echo "Warning: skepd needs the program nft; install the package nftables" >&2
  else
    fail "the release has no package for $architecture"
  fi
  keep_release
  wait_for_daemon
  echo "Installed $(skep --version)."
}

only_client=false with_docker=false kept=/var/cache/skep/release
case ${1:-} in
  --client) only_client=true && shift ;;
  --with-docker) with_docker=true && shift ;;
esac
case ${1:--} in -*) fail "usage: install.sh [--with-docker] ADDRESS, or install.sh --client ADDRESS [FOLDER]" ;; esac
[ "$(uname -s)" = Linux ] || fail "releases are for Linux"
address=${1#file://}
address=${address%/} architecture=$(uname -m) version='[0-9][0-9A-Za-z.+~-]*'
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
# apt reads packages as another user.
chmod 755 "$work"
download SHA256SUMS
if $only_client; then install_client "${2:-/usr/local/bin}"; else install_all; fi
