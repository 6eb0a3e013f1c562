# shellcheck shell=sh

# The temporary server that fills a new database does not listen on TCP.
user=$(value POSTGRES_USER)
PGPASSWORD=$(value POSTGRES_PASSWORD)
export PGHOST=127.0.0.1 PGUSER="${user:-postgres}" PGPASSWORD

client() { psql -XAqt --no-password -d template1 "$@"; }

answers() { pg_isready -q; }

print_login_digest() { login_digest "$PGUSER" "$PGPASSWORD"; }

# The settings and the rules for logins are files in the data folder. They follow as comments.
dump() {
  pg_dumpall --no-password
  echo "-- Skep login: $(print_login_digest)"
  client -c "
    with files as (
      select name, (pg_stat_file(name)).size > 100000 as is_large
      from (select pg_ls_dir('.') union select 'conf.d/' || pg_ls_dir('conf.d', true, false)) as found (name)
      where name ~ '^[A-Za-z0-9][A-Za-z0-9_./-]*[.](conf|crt|crl|key|pem)\$' and name <> 'recovery.conf'
    )
    select case when is_large then '-- Skep lacks: the large file ' || name else
      '-- Skep file: ' || name || E'\n' || regexp_replace(
        regexp_replace(
          replace(encode(pg_read_binary_file(name), 'escape'), E'\r', E'\\\\015'),
          case when name = 'postgresql.conf' then E'^[ \t]*(#.*)?\n' else '' end, '', 'gn'),
        '^', '-- Skep line:', 'gn')
    end from files order by name"
}

# Removes the databases that the image has created, so that the dump creates them as they were.
clear() {
  printf '%s\n' "select format('drop database %I', datname) from pg_database
    where datname not in ('postgres', 'template0', 'template1') \\gexec" | client -v ON_ERROR_STOP=1
}

# Prints a URI for each database, with all bytes of its name encoded.
list_databases() {
  client -c "select 'postgresql:///' || regexp_replace(encode(namesend(datname), 'hex'), '(..)', E'%\\\\1', 'g')
    from pg_database where datallowconn order by datname"
}

# $1 is a line of list_databases.
name_database() { client -d "$1" -c 'select current_database()'; }

is_administrator() { client -c 'select rolsuper::int from pg_roles where rolname = current_user'; }

# $1 is empty, or a line of list_databases.
query() { client -d "${1:-template1}"; }

# The restored settings may ask for a standby, or forbid writes.
writing_client() {
  PGOPTIONS="${PGOPTIONS-} -c synchronous_commit=local -c default_transaction_read_only=off" client "$@"
}

load() { writing_client -d postgres; }

# Calls the function $1 of TimescaleDB in each database that has the extension, and prints errors.
call_timescaledb() {
  databases=$(list_databases)
  for database in $databases; do
    printf '%s\n' "select format('select %s.$1()', extnamespace::regnamespace) from pg_extension
      where extname = 'timescaledb' \\gexec" | writing_client -v ECHO=errors -d "$database" 2>&1
  done
}

# The setting for all roles also covers the databases that the load creates.
enter_restoring_mode() {
  writing_client -c 'alter role all set timescaledb.restoring = on'
  call_timescaledb timescaledb_pre_restore
}

# TimescaleDB's function fails if the dump is of another version. The mode must end even then.
leave_restoring_mode() {
  printf '%s\n' 'alter role all reset timescaledb.restoring;' \
    "select format('alter database %I reset timescaledb.restoring', datname) from pg_database \\gexec" |
    writing_client -v ON_ERROR_STOP=1
  call_timescaledb timescaledb_post_restore
}

# Sets the present password again after each of the dump's passwords. At the end would be too late,
# because the client logs in anew for each database. The roles come before the first database.
load_with_new_password() {
  {
    # shellcheck disable=SC2016 # psql runs this command.
    printf '%s\n' '\set password `printf %s "$PGPASSWORD"`'
    while IFS= read -r line; do
      printf '%s\n' "$line"
      case $line in
        'ALTER ROLE '*' WITH '*';') echo "alter role current_user password :'password';" ;;
        '-- PostgreSQL database dump') break ;;
      esac
    done
    cat
  } | load
}

list_settings() { client -c 'select lower(name) from pg_settings'; }

# Lets the server write the file $1 of its data folder, so that it owns the file. The file $2 has the
# content as `dump` has printed it.
write_file() {
  printf '%s\n' "\\set content \`cat $2\`" 'begin read write;' "copy (select where false) to program :'create';" \
    "select lo_from_bytea(0, decode(:'content', 'escape')) as id \\gset" \
    "select lo_export(:id, :'name');" 'rollback;' |
    client -v ON_ERROR_STOP=1 -v name="$1" -v create="umask 077; mkdir -p $(dirname "$1"); touch $1"
}
