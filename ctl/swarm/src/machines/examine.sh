# shellcheck shell=sh
# Prints facts about this machine as NAME=VALUE, and changes nothing. $1 is the HTTPS address of a release, or empty.

has() { command -v "$1" > /dev/null; }

# An installation whose connection was lost may still be running.
if [ -e /run/skep-install.lock ]; then flock /run/skep-install.lock true || true; fi

echo "system=$(uname -s)"
echo "architecture=$(uname -m)"
echo "glibc=$(getconf GNU_LIBC_VERSION 2> /dev/null | cut -d ' ' -f 2)"
echo "skepd=$(skepd --version 2> /dev/null | cut -d ' ' -f 2)"
if [ -d /run/systemd/system ]; then echo systemd=yes; fi
if has apt-get; then echo apt=yes; fi

# The formats that install.sh can use here.
if has apt-get && [ ! -e /usr/local/bin/skepd ]; then echo "debian_architecture=$(dpkg --print-architecture)"; fi
if [ ! -e /usr/bin/skepd ]; then echo takes_archive=yes; fi

if has docker || has dockerd; then
  format='{{.ServerVersion}},{{.LiveRestoreEnabled}},{{.Swarm.LocalNodeState}}'
  echo "docker=$(timeout 60 docker --host unix:///var/run/docker.sock info --format "$format" 2> /dev/null)"
fi
# Not every machine has `ss`. The state 0A is LISTEN, and ports are hexadecimal.
grep -hs ' 0A ' /proc/net/tcp /proc/net/tcp6 | while read -r _ address _; do echo "listening=$((0x${address##*:}))"; done
ip -oneline route show table all 2> /dev/null | sed 's/^/route=/'

if [ -n "$1" ]; then
  if sums=$(curl --fail --silent --show-error --location --proto =https --max-time 60 --url "$1/SHA256SUMS" 2>&1); then
    echo "$sums" | sed 's/^/sum=/'
  else
    echo "download_error=$sums"
  fi
fi
echo "time=$(date +%s)"
