# shellcheck shell=sh

# Only MariaDB runs what is in /*M! */, and only MySQL 8 and later what is in /*!80000 */.
ACCOUNT="quote(user) /*M! , if(is_role = 'Y', '', concat('@', quote(host))) */ /*!50700 , '@', quote(host) */"
DATABASES="from information_schema.schemata
  where schema_name not in ('information_schema', 'mysql', 'performance_schema', 'sys')"
# The server and the image create these accounts. The health check has its password in the volume.
BUILT_IN="(user in ('mariadb.sys', 'mysql.infoschema', 'mysql.session', 'mysql.sys')
  /*M! or user = 'healthcheck' and host in ('127.0.0.1', '::1', 'localhost') */)"
ROLE="(false /*M! or is_role = 'Y' */)"
# A server that resolves no names ignores the accounts for host names, and cannot show them.
SAVED="not $BUILT_IN and ($ROLE or cast(concat('''', user, '''@''', host, '''') as binary) in
  (select cast(grantee as binary) from information_schema.user_privileges))"

client() {
  "$(command -v mariadb || echo mysql)" -h "$host" -u "$user" --default-character-set=utf8mb4 \
    --max-allowed-packet=1G --batch --raw --skip-column-names "$@"
}

# Prints one line for each row of the query $1, also if a name has a newline. `printf %b` decodes it.
list() { client --skip-raw -e "$1"; }

# Runs the statements that the query $1 prints. The other arguments are options.
run_printed() {
  printing=$1
  shift
  client -e "$printing" |
    client --binary-mode --init-command='/*!80017 set print_identified_with_as_hex = on */' "$@"
}

image_user=$(value MARIADB_USER MYSQL_USER) image_password=$(value MARIADB_PASSWORD MYSQL_PASSWORD)
user=root password=$(value MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
if [ -n "$(value MARIADB_RANDOM_ROOT_PASSWORD MYSQL_RANDOM_ROOT_PASSWORD MARIADB_ROOT_PASSWORD_HASH)" ]; then
  user=$image_user password=$image_password
fi
export MYSQL_PWD="$password"

# The account may be limited to the socket. The temporary server that fills a new database has that
# socket too, but no network.
host=localhost
[ "$(client -e 'select @@skip_networking' 2> /dev/null)" = 0 ] || host=127.0.0.1

# Error 1045 is a wrong password, which only a running server reports.
answers() {
  said=$(client -e 'do 0' 2>&1) || case $said in *'ERROR 1045 '*) ;; *) return 1 ;; esac
}

print_login_digest() { login_digest "$image_user" "$image_password"; }

program=$(command -v mariadb-dump || echo mysqldump)

# Checks whether the earlier rows of MariaDB's system-versioned tables can be dumped, which needs 10.11.
can_dump_history() {
  case $("$program" --help) in *dump-history*) [ -z "$(list_transaction_histories)" ] ;; *) false ;; esac
}

# A history that is versioned by transaction IDs cannot be dumped, and fails a dump that asks for it.
list_transaction_histories() {
  client -e "select table_name from information_schema.columns
    where generation_expression = 'ROW START' and data_type = 'bigint'"
}

print_unsaved_histories() {
  can_dump_history ||
    list "select concat('-- Skep lacks: the history of the system-versioned table ', table_name)
      from information_schema.tables where table_type = 'SYSTEM VERSIONED' order by table_name limit 1"
}

# Dumps the databases that the query $1 prints. The other arguments are options.
dump_databases() {
  names=$(list "$1") || return
  shift
  [ -n "$names" ] || return 0
  if can_dump_history; then set -- --dump-history "$@"; fi
  case $("$program" --help) in *set-gtid-purged*) set -- --set-gtid-purged=OFF "$@" ;; esac
  set -f -- "$@" --databases --
  IFS='
'
  for name in $names; do set -- "$@" "$(printf %b "$name")"; done
  "$program" -h "$host" -u "$user" --default-character-set=utf8mb4 --max-allowed-packet=1G \
    --single-transaction --no-tablespaces --hex-blob --skip-dump-date "$@"
}

# Accounts travel as statements, because the system tables differ between versions. An account that
# exists keeps its password. A default role must exist before its users.
print_accounts() {
  client -e "select concat('CREATE ROLE IF NOT EXISTS ', quote(user), ';') from mysql.user
    where $ROLE and user <> 'PUBLIC' order by user"
  run_printed "select concat('show create user ', $ACCOUNT, ';') from mysql.user
    where $SAVED and not $ROLE and not (user = 'root' and host = 'localhost') order by
    /*!80000 (user, host) not in (select default_role_user, default_role_host from mysql.default_roles), */
    user, host" | sed 's/^CREATE USER /&IF NOT EXISTS /; s/$/;/'
}

# The owner of a view needs its rights when the view is created, so most grants come before the
# data. Those on a table or a routine must follow it.
ON_OBJECT=" ON [A-Z ]*\`.*\`[.]\`"
early_grants() { printf '%b\n' "$(printf '%s\n' "$1" | sed "/^\$/d; /$ON_OBJECT/d; s/\$/;/")"; }
late_grants() { printf '%b\n' "$(printf '%s\n' "$1" | sed "/$ON_OBJECT/!d; s/\$/;/")"; }

# The rights of root are named differently in each version. A grant outlasts its table, but cannot
# be given without it.
list_grants() {
  root="(user = 'root' and super_priv = 'Y')"
  gone=$(list "select 'no such line' union
    select concat(' ON \`', replace(db, '\`', '\`\`'), '\`.\`', replace(table_name, '\`', '\`\`'), '\` TO ')
    from mysql.tables_priv as granted
    where not exists (select 1 from information_schema.tables as present
      where cast(present.table_schema as binary) = cast(granted.db as binary)
      and cast(present.table_name as binary) = cast(granted.table_name as binary))") &&
    list "select concat('GRANT ALL ON *.* TO ', $ACCOUNT, ' WITH GRANT OPTION') from mysql.user
      where $SAVED and $root and host <> 'localhost' order by host" &&
    run_printed "select concat('show grants for ', $ACCOUNT, ';') from mysql.user
      where $SAVED and not $root order by not $ROLE, user, host" --skip-raw |
    { grep -vF "$gone" || [ $? = 1 ]; }
}

print_settings() {
  client -e "select concat('INSTALL PLUGIN /*M! IF NOT EXISTS */ ', name, ' SONAME ', quote(dl), ';')
      from mysql.plugin order by name;
    select concat('CREATE ', if(type = 'aggregate', 'AGGREGATE ', ''), 'FUNCTION ', name, ' RETURNS ',
      elt(ret + 1, 'STRING', 'REAL', 'INTEGER', 'ROW', 'DECIMAL'), ' SONAME ', quote(dl), ';')
      from mysql.func order by name;
    /*!80000 select concat('INSTALL COMPONENT ', quote(component_urn), ';') from mysql.component */;
    /*!80000 select concat('SET PERSIST_ONLY ', variable_name, ' = ',
      if(variable_value regexp '^[0-9.]+\$', variable_value, quote(variable_value)), ';')
      from performance_schema.persisted_variables order by variable_name */"
}

dump_as_root() {
  print_settings
  print_accounts
  grants=$(list_grants)
  early_grants "$grants"
  (dump_databases "select schema_name $DATABASES order by 1" --routines --events)
  late_grants "$grants"
  # The image creates this account, which an administrator may have removed.
  client -e "select 'DROP USER IF EXISTS root@''%'';' from dual
    where not exists (select 1 from mysql.user where user = 'root' and host = '%')"
  printf '%s\n' '-- Dump completed' '-- Skep has: accounts' "-- Skep login: $(print_login_digest)"
}

# The login sees only the databases on which it has rights, but each database has a folder.
print_unread_folders() {
  readable=$(list "$1")
  if ! cd "$(client -e 'select @@datadir')" 2> /dev/null || ! [ -d mysql ]; then
    echo "-- Skep lacks: each database that $user cannot see"
    return
  fi
  set --
  for folder in */; do
    case ${folder%/} in '#'* | lost+found | mysql | performance_schema | sys) ;; *) set -- "$@" "${folder%/}" ;; esac
  done
  # The name of a folder has special characters encoded, so the numbers decide.
  [ $# -gt "$(printf %s "$readable" | grep -c '')" ] || return 0
  for folder; do
    printf '%s\n' "$readable" | grep -xF -- "$folder" > /dev/null ||
      printf '%s\n' "-- Skep lacks: all or a part of the database $folder"
  done
}

dump_as_user() {
  has_all="(select count(distinct privilege_type) from (
      select privilege_type, table_schema from information_schema.schema_privileges union
      select privilege_type, '%' from information_schema.user_privileges) as rights
    where privilege_type in ('SELECT', 'SHOW VIEW', 'TRIGGER', 'EVENT') and schema_name like table_schema) = 4"
  whole="select schema_name $DATABASES and $has_all order by 1"
  # One routine whose text is hidden would fail the whole dump.
  hidden=$(list "select concat('-- Skep lacks: the stored routines, because it may not read ', routine_name)
    from information_schema.routines where routine_definition is null and routine_schema <> 'sys' limit 1")
  if [ -z "$hidden" ]; then routines=--routines; else routines=--skip-routines; fi

  # The line with USAGE has only the password, which the image sets.
  grants=$(list 'show grants' | sed '/^GRANT USAGE ON \*\.\* /d')
  early_grants "$grants"
  (dump_databases "$whole" --events "$routines")
  (dump_databases "select schema_name $DATABASES and not $has_all order by 1" --force --skip-triggers) || true
  late_grants "$grants"
  echo '-- Dump completed'
  [ -z "$hidden" ] || printf '%s\n' "$hidden"
  print_unread_folders "$whole"
}

dump() {
  echo '-- MySQL dump of Skep'
  if [ "$user" = root ]; then dump_as_root; else dump_as_user; fi
  print_unsaved_histories
}

# Removes the databases that the image and its init scripts have created. The settings last until
# the server stops.
clear() {
  client -e 'set global max_allowed_packet = 1073741824, global log_bin_trust_function_creators = on'
  run_printed "select 'set foreign_key_checks = 0;' union all
    select concat('drop database \`', replace(schema_name, '\`', '\`\`'), '\`;') $DATABASES"
}

clear_accounts() {
  run_printed "select concat('drop user ', $ACCOUNT, ';') from mysql.user
    where $SAVED and not $ROLE and user <> 'root'"
}

stop_events() { client -e 'set global event_scheduler = off' || true; }

list_databases() { list "select schema_name $DATABASES order by 1"; }

# $1 is a line of list_databases.
name_database() { printf '%b\n' "$1"; }

is_administrator() { client -e "select current_user() like 'root@%'"; }

# $1 is empty, or a line of list_databases.
query() { client --force --binary-mode ${1:+"--database=$(printf %b "$1")"}; }

load() { client --force --comments --binary-mode --init-command='set sql_log_bin = 0'; }

# Gives the image's user the present password, in place of the one in the dump.
load_with_new_password() {
  status=0
  load || status=$?
  printf "set sql_mode = ''; alter user if exists '%s'@'%%' identified by '%s';\n" \
    "$(escaped "$image_user")" "$(escaped "$image_password")" | client
  return $status
}

escaped() { printf '%s\n' "$1" | sed "s/[\\\\']/\\\\&/g"; }

# System tables replace the account of the health check, whose new password is in the volume.
load_with_system_tables() {
  kept=$(client -e "/*M!100400 select concat('replace into mysql.global_priv values (', quote(host), ', ',
    quote(user), ', ', quote(priv), ');') from mysql.global_priv where user = 'healthcheck' */")
  { cat; printf '\n%s\n' "$kept"; } | load
}

# Gives root the password whose hash the service has, in place of that for the load.
set_root_hash() {
  hash=$(value SKEP_ROOT_PASSWORD_HASH | tr -cd '*0-9A-Fa-f')
  [ -z "$hash" ] || run_printed "select concat('set password for ', $ACCOUNT, ' = ''$hash'';')
    from mysql.user where user = 'root'"
}
