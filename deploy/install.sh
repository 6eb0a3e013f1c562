#!/bin/sh
# Installs Skep from a release, which is the folder that `cargo packages` writes, on a web server.
#
#   sh install.sh ADDRESS                    the manager and the client; needs root
#   sh install.sh --client ADDRESS [FOLDER]  only the client, into FOLDER or /usr/local/bin
set -eu

fail() {
  echo "install.sh: $*" >&2
  exit 1
}

download() {
  curl --fail --silent --show-error --location --output "$work/$1" --url "$address/$1" ||
    fail "cannot download $address/$1; check the address of the release"
}

# Downloads the file whose name matches the pattern, verifies it, and sets $file.
fetch() {
  tr -d '\r' < "$work/SHA256SUMS" | grep -E "^[0-9a-f]{64}  $1\$" > "$work/sum" || return 1
  [ "$(wc -l < "$work/sum")" -eq 1 ] || fail "the release has several files like $1"
  name=$(cut -c 67- "$work/sum")
  download "$name"
  (cd "$work" && sha256sum -c sum > /dev/null 2>&1) ||
    fail "$name does not have the checksum in SHA256SUMS; nothing was installed"
  file=$work/$name
}

install_client() {
  fetch "skep-client-$version-linux-$architecture-glibc$version\.tar\.gz" ||
    fail "the release has no client for $architecture"
  tar -C "$work" -xzf "$file" skep
  mkdir -p "$1"
  # A client that cannot run here must not replace one that can.
  install -m 755 "$work/skep" "$1/.skep.new"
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
    install -D -m 755 "$work/files$1/$program" "$1/.$program.new"
    status=0
    "$1/.$program.new" --version > /dev/null || status=$?
    rm "$1/.$program.new"
    [ "$status" -eq 0 ] ||
      fail "$program does not run here, so nothing was installed; build the release with 'cargo packages --portable'"
  done
}

install_all() {
  [ "$(id -u)" -eq 0 ] || fail "run this as root, or add --client"
  # An installation from the archive would hide the programs of the package.
  if command -v apt-get > /dev/null && [ ! -e /usr/local/bin/skepd ] &&
    fetch "skep_${version}_$(dpkg --print-architecture)\.deb"; then
    dpkg-deb --extract "$file" "$work/files"
    check_programs /usr/bin
    # Unattended upgrades may be running.
    apt-get install --yes -o DPkg::Lock::Timeout=120 "$file"
  elif [ -e /usr/bin/skepd ]; then
    fail "Skep is installed as a Debian package, and the release has none for this machine"
  elif fetch "skep-$version-linux-$architecture-glibc$version\.tar\.gz"; then
    mkdir "$work/files"
    tar -C "$work/files" -xzf "$file" usr/local/bin
    check_programs /usr/local/bin
    tar -C / --no-overwrite-dir -xzf "$file"
    systemctl daemon-reload
    systemctl enable skepd
    systemctl restart skepd
  else
    fail "the release has no package for $architecture"
  fi
  wait_for_daemon
  echo "Installed $(skep --version)."
}

only_client=false
if [ "${1:-}" = --client ]; then
  only_client=true
  shift
fi
case ${1:--} in -*) fail "usage: install.sh ADDRESS, or install.sh --client ADDRESS [FOLDER]" ;; esac
[ "$(uname -s)" = Linux ] || fail "releases are for Linux"
address=${1%/} architecture=$(uname -m) version='[0-9][0-9A-Za-z.+~-]*'
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
# apt reads packages as another user.
chmod 755 "$work"
download SHA256SUMS
if $only_client; then install_client "${2:-/usr/local/bin}"; else install_all; fi
