#!/bin/sh
# Behaves as the official images of MySQL and MariaDB are documented to. It fills an empty folder
# through a temporary server without TCP, with the MYSQL_ variables and the init scripts. MariaDB's
# health check gets an account whose random password is in the volume.
set -e
data=/var/lib/mysql
if [ "$(id -u)" = 0 ]; then
  chown -R db $data
  exec start-stop-daemon --start --chuid db --pidfile /none --startas "$0" -- "$@"
fi

server="$(command -v mariadbd || echo mysqld) --datadir=$data --skip-name-resolve --innodb-buffer-pool-size=64M"
client="$(command -v mariadb || echo mysql) -u root --default-character-set=utf8mb4"
random() { head -c 12 /dev/urandom | xxd -p; }

if ! [ -d $data/mysql ]; then
  if command -v mariadbd; then
    mariadb-install-db --datadir=$data --rpm --cross-bootstrap --skip-test-db --auth-root-authentication-method=normal
  else
    $server --initialize-insecure
  fi
  $server --skip-networking &
  until $client -e 'do 0'; do sleep 0.2; done

  root=${MYSQL_ROOT_PASSWORD-} check=$(random)
  password=$(printf '%s\n' "$MYSQL_PASSWORD" | sed "s/[\\\\']/\\\\&/g")
  [ -z "${MYSQL_RANDOM_ROOT_PASSWORD-}" ] || root=$(random)
  printf '[client]\nuser=healthcheck\npassword=%s\n' "$check" > $data/.my-healthcheck.cnf
  $client -e "drop user if exists root@'127.0.0.1', root@'::1';
    /*M! create user healthcheck@localhost identified by '$check' */;
    create user root@'%' identified by '$root'; grant all on *.* to root@'%' with grant option;
    create database $MYSQL_DATABASE; create user $MYSQL_USER@'%' identified by '$password';
    grant all on $MYSQL_DATABASE.* to $MYSQL_USER@'%'; alter user root@localhost identified by '$root'"
  for script in /docker-entrypoint-initdb.d/*.sql; do
    [ ! -e "$script" ] || MYSQL_PWD=$root $client "$MYSQL_DATABASE" < "$script"
  done
  kill $! && wait
fi
# shellcheck disable=SC2086 # It has options.
exec $server "$@"
