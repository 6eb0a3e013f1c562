# shellcheck shell=sh
# Installs a release. The input is an archive with install.sh, and with the packages unless $1 is their address.
# Further arguments are options of install.sh.

upload=$(mktemp -d /var/tmp/skep-upload.XXXXXX)
trap 'rm -r "$upload"' EXIT
tar -C "$upload" -xof -
address=${1:-$upload}
shift

# With its output in a file, the installation runs to its end also if the connection is lost.
# A daemon that it starts must not inherit the lock.
{ flock 9 && sh "$upload/install.sh" "$@" "$address" 9>&-; } > "$upload/log" 2>&1 < /dev/null 9> /run/skep-install.lock || {
  tail -n 10 "$upload/log"
  exit 1
}
