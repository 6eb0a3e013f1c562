# shellcheck shell=sh
set -e

# Prints the first of these variables that is set, or the file that its _FILE variable names.
value() {
  for name; do
    eval "file=\${${name}_FILE-} text=\${$name-}"
    if [ -n "${file-}" ]; then cat "$file"; return; fi
    if [ -n "${text-}" ]; then printf %s "$text"; return; fi
  done
}

# Prints a short digest of the user $1 and the password $2, or nothing without a password. A dump
# has it, so that a load can tell whether the variables have changed since.
login_digest() {
  [ -z "$2" ] || printf %s "$1:$2" | sha256sum | cut -c 1-8
}
