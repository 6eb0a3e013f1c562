# shellcheck shell=sh
# Opens a TCP connection to each HOST/PORT after $1, and prints it with "open", "refused" or "blocked". $1 is the file of
# a network namespace, or empty.

namespace=$1
shift
command -v bash > /dev/null || exit 0
if [ -n "$namespace" ] && [ ! -e "$namespace" ]; then exit 0; fi

connect() {
  # shellcheck disable=SC2016 # The inner shell expands it.
  if error=$(${namespace:+nsenter -n"$namespace"} timeout 5 bash -c ': < "/dev/tcp/$0"' "$1" 2>&1); then
    echo "$1 open"
  else
    case $error in
      *'Connection refused'*) echo "$1 refused" ;;
      *) echo "$1 blocked" ;;
    esac
  fi
}

for target; do connect "$target" & done
wait
