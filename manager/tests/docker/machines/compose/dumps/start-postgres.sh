#!/bin/sh
# Behaves as the official image is documented to. It fills an empty folder through a temporary
# server without TCP, with the POSTGRES_ variables and the init scripts.
set -e
mkdir -p "$PGDATA"
if [ "$(id -u)" = 0 ]; then
  chown -R db "$PGDATA" && chmod 700 "$PGDATA"
  exec start-stop-daemon --start --chuid db --pidfile /none --startas "$0"
fi

if ! [ -s "$PGDATA/PG_VERSION" ]; then
  echo "$POSTGRES_PASSWORD" > /tmp/password
  initdb --no-sync --locale C --encoding UTF8 --wal-segsize 1 --username "$POSTGRES_USER" --pwfile /tmp/password \
    --auth-host "${AUTH_HOST:-trust}"
  echo 'host all all all scram-sha-256' >> "$PGDATA/pg_hba.conf"
  if [ -e /opt/database/lib/timescaledb.so ]; then
    printf '%s\n' 'shared_preload_libraries = timescaledb' 'timescaledb.telemetry_level = off' >> "$PGDATA/postgresql.conf"
  fi

  pg_ctl start --wait --options '-c listen_addresses= -k /tmp'
  sleep "${FIRST_START_SECONDS:-0}"
  set -- psql -v ON_ERROR_STOP=1 -h /tmp -U "$POSTGRES_USER"
  "$@" -d postgres -c "create database $POSTGRES_DB"
  for script in /docker-entrypoint-initdb.d/*.sql; do
    [ ! -e "$script" ] || "$@" -d "$POSTGRES_DB" -f "$script"
  done
  pg_ctl stop --wait
fi
exec postgres -h 0.0.0.0 -k /tmp
