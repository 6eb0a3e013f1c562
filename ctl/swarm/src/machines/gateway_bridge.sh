# shellcheck shell=sh
# Creates the bridge that the engine would create when it joins, but outside the subnets in the arguments. The engine chooses the
# range from its own pools, while other bridges have those subnets for a moment.

engine() { docker --host unix:///var/run/docker.sock "$@"; }

if engine network inspect docker_gwbridge > /dev/null 2>&1; then exit 0; fi

trap 'engine network prune --force --filter label=org.skep.placeholder > /dev/null' EXIT
number=0
for subnet in "$@"; do
  number=$((number + 1))
  engine network create --label org.skep.placeholder --subnet "$subnet" "skep-reserved-$number" > /dev/null
done
engine network create --opt com.docker.network.bridge.name=docker_gwbridge --opt com.docker.network.bridge.enable_icc=false \
  --opt com.docker.network.bridge.enable_ip_masquerade=true docker_gwbridge > /dev/null
