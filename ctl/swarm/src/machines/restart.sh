# shellcheck shell=sh
# Restarts skepd, and unlocks it with the line of the input. If the installed program does not become active, this puts
# the one that ran back. The exit code is then 3, or 4 if that does not start either.

IFS= read -r key
previous=/var/cache/skep/skepd.previous
log=$(mktemp)
trap 'cat "$log"; rm "$log"' EXIT

# Replaces the program $2 by a copy of $1, in one step. The `install` of uutils refuses a deleted program as its source.
copy_program() {
  cat "$1" > "$2.new"
  chmod 755 "$2.new"
  mv -f "$2.new" "$2"
}

start() {
  systemctl restart skepd 9>&- || return 1
  for _ in $(seq 120); do
    case $(skep status --format '{{.LocalNodeState}}' 2> /dev/null) in
      active) return 0 ;;
      locked) echo "$key" | skep swarm unlock || return 1 ;;
      error) return 1 ;;
      *) sleep 1 ;;
    esac
  done
  return 1
}

# With its output in a file, this runs to its end also if the connection is lost.
{
  flock 9
  mkdir -p "${previous%/*}"
  copy_program "/proc/$(systemctl show --value --property=MainPID skepd.service)/exe" "$previous"
  if start; then
    systemctl try-restart skep-dashboard 9>&- || true
    exit 0
  fi

  journalctl --unit=skepd --lines=5 --output=cat || true
  copy_program "$previous" "$(command -v skepd)"
  if start; then exit 3; fi
  exit 4
} > "$log" 2>&1 9> /run/skep-install.lock
