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
