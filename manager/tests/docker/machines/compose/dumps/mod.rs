//! Dumps of PostgreSQL, MariaDB and MySQL come back whole, or the commands say what is missing.

mod given;
mod images;
mod names;
mod shop;
mod timescale;

use self::{
    images::Image,
    shop::{RESTORE, ROOT_PASSWORD, Shop},
};

const POSTGRES_SCHEMA: &str = include_str!("postgres.sql");
const MYSQL_SCHEMA: &str = include_str!("mysql.sql");
/// An index on a function that names another one without its schema.
const UNACCENTED_INDEX: &str = "
    create function plain(text) returns text language sql immutable as 'select lower(unaccent($1))';
    create unique index plain_notes on orders (plain(note));
    create function total() returns bigint language sql as 'select count(*) from orders';
    create materialized view report as select total();";
const EDIT_LOGINS: &str =
    r"skep exec shop_db sh -c 'sed -i 1ihost\ all\ reader\ all\ reject $PGDATA/pg_hba.conf'";

/// Checks that a second dump equals the first, after a drill and a restore.
fn check_round_trip(shop: &Shop) {
    let machine = shop.machine();
    shop.sql("drop table seed");
    shop.back_up_to("first.sql");
    let proof = machine.sh("skep backup drill --quiet shop_db");
    assert!(proof.contains("it has all") && proof.contains("the health check has"), "{proof}");

    shop.sql("delete from größen; create table later (id int)");
    let printed = shop.restore("");
    assert!(!printed.contains("Warning: shop_data"), "{printed}");

    shop.back_up_to("second.sql");
    assert_eq!(machine.sh("diff first.sql second.sql | cut -c -300"), "");
    assert_eq!(shop.sql("select length(picture) from größen"), "30000000");
    assert_eq!(shop.sql_of_application("select count(*) from orders"), "3");
    assert_eq!(shop.verdict(), "ok");
}

/// The rows of 30 MB need a larger limit than the server's default, which a restart brings back.
fn fill_mysql(shop: &Shop) {
    shop.deploy(ROOT_PASSWORD);
    shop.sql("set global max_allowed_packet = 100000000");
    shop.sql(MYSQL_SCHEMA);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_dump_of_a_restored_postgres_equals_the_first() {
    let Some(shop) = Shop::start(Image::Postgres, "").await else { return };
    shop.deploy("FIRST_START_SECONDS: 3");
    shop.sql(POSTGRES_SCHEMA);
    shop.sql(UNACCENTED_INDEX);
    shop.machine().sh(EDIT_LOGINS);

    check_round_trip(&shop);

    assert_eq!(shop.sql("show max_connections; show wal_level"), "300\nlogical");
    assert_eq!(shop.sql("select auth_method from pg_hba_file_rules limit 1"), "reject");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_dump_of_a_restored_mariadb_equals_the_first() {
    let Some(shop) = Shop::start(Image::MariaDb, "").await else { return };
    fill_mysql(&shop);
    // The client then needs the socket, and the image must not bring the account back.
    shop.sql("drop user root@'%'");

    check_round_trip(&shop);

    assert_eq!(shop.sql("select sum(cents) from prices for system_time all"), "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_dump_of_a_restored_mysql_equals_the_first() {
    let Some(shop) = Shop::start(Image::MySql, "").await else { return };
    fill_mysql(&shop);

    check_round_trip(&shop);

    assert_eq!(shop.sql("select @@max_connections"), "77");
}

/// Follows "Upgrade a database to a new major version" in docs/guides/restores.md.
#[tokio::test(flavor = "multi_thread")]
async fn a_dump_upgrades_postgres_to_a_new_major_version() {
    let Some(mut shop) = Shop::start(Image::Postgres, "").await else { return };
    let Some(()) = Image::NewPostgres.import(shop.machine()) else { return };
    shop.deploy("");
    shop.sql(POSTGRES_SCHEMA);
    // Version 17 has removed this setting.
    shop.sql("alter system set old_snapshot_threshold = '1d'");
    shop.machine().sh("skep stop web && skep backup run --quiet shop_data");

    shop.image = Image::NewPostgres;
    shop.write_file("", "");
    let machine = shop.machine();
    machine.refuses("skep up --quiet --yes --pull never db", 3, "did not converge");
    let lacks = "the setting old_snapshot_threshold, which this version lacks; add --incomplete";
    machine.refuses("skep volume restore --stop shop_data", 1, lacks);
    shop.restore("--incomplete");
    shop.up();

    assert!(shop.sql("show server_version").starts_with("18."));
    assert_eq!(shop.sql("show max_connections"), "300");
    assert_eq!(shop.sql_of_application("select count(*) from orders"), "3");

    // Each version writes its dump differently, so the new one reads the same schema again.
    shop.sql(
        r"\c postgres
        create database expected",
    );
    let (_, tables) = POSTGRES_SCHEMA.split_once("\\connect shop").unwrap();
    let (tables, _) = tables.split_once("\\connect blog").unwrap();
    shop.sql(&format!("\\c expected\ncreate table seed (id int);{tables}"));
    let dump = "skep exec shop_db pg_dump -h 127.0.0.1 -U admin --restrict-key same";
    assert_eq!(machine.sh(&format!("diff <({dump} expected) <({dump} shop) | cut -c -300")), "");

    // The way back starts the old version, which fails until it has its files again.
    machine.refuses("skep stack rollback --quiet --yes --to 1 shop", 3, "shop_db");
    machine.sh("skep volume restore --quiet --kept --stop shop_data");
    shop.wait_until_healthy();
    assert_eq!(shop.sql("select count(*), version() ~ ' 18[.]' from orders"), "3|f");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_that_does_not_load_whole_replaces_data_only_if_the_user_accepts_that() {
    let Some(shop) = Shop::start(Image::Postgres, "").await else { return };
    let machine = shop.machine();
    shop.deploy("");
    shop.sql(
        "create schema tools; create function tools.twice(int) returns int immutable return 2 * $1;
         set search_path = public, tools; insert into seed values (1);
         create function double(int) returns int language sql immutable as 'select twice($1)';
         create unique index doubled on seed (double(id))",
    );
    shop.back_up_to("first.sql");
    shop.sql("create table later (id int)");
    let lacks = "lacks: CREATE UNIQUE INDEX doubled";

    machine.refuses("skep backup drill --quiet shop_db", 1, lacks);
    assert_eq!(shop.verdict(), "drill failed");
    machine.refuses("skep volume restore --stop shop_data", 1, "the last drill on backup");
    machine.refuses(RESTORE, 1, lacks);
    assert_eq!(shop.sql("select count(*) from later"), "0");

    assert!(shop.restore("--incomplete").contains(lacks));
    assert_eq!(shop.sql("select count(*), to_regclass('later') is null from seed"), "1|t");
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_random_root_password_all_is_saved_that_the_user_sees() {
    let init = "create database blog; grant all on blog.* to app@'%';
        create view by_root as select * from seed; create database secrets;";
    let Some(shop) = Shop::start(Image::MariaDb, init).await else { return };
    let machine = shop.machine();
    shop.deploy("MYSQL_RANDOM_ROOT_PASSWORD: '1'");
    shop.sql("insert into seed values (1); create table blog.posts select * from seed");

    let advice =
        "the database secrets, which its command cannot read; set skep.volume-backup=pause";
    machine.refuses("skep backup run --quiet shop_data", 1, advice);
    assert_eq!(shop.verdict(), "failed");
    machine.refuses(RESTORE, 1, "the database secrets; add --incomplete");

    shop.sql("drop table blog.posts");
    assert!(shop.restore("--incomplete").contains("root has a new random password"));
    assert_eq!(shop.sql("select count(*) from by_root, blog.posts"), "1");

    // The restored server has only databases that the user can read.
    machine.sh("skep backup run --quiet shop_data");
    assert_eq!(shop.verdict(), "ok");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_with_system_tables_leaves_mariadb_healthy() {
    let Some(shop) = Shop::start(Image::MariaDb, "insert into seed values (1);").await else {
        return;
    };
    let command = "skep.volume-backup.command: mariadb-dump -pswordfish --all-databases";
    shop.write_file(ROOT_PASSWORD, command);
    shop.up();
    shop.back_up_to("first.sql");
    shop.sql("delete from seed");

    shop.restore("");

    assert_eq!(shop.sql_of_application("select count(*) from seed"), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_keeps_a_password_that_was_changed_in_the_variables_after_the_backup() {
    let Some(mut shop) = Shop::start(Image::Postgres, "").await else { return };
    // With this method, each of the test's statements needs the password of the variable.
    let asks_for_password = "AUTH_HOST: scram-sha-256";
    shop.deploy(asks_for_password);
    shop.sql("insert into seed values (1)");
    shop.back_up_to("first.sql");

    shop.sql("delete from seed; alter role admin password 'it''s `new`'");
    shop.postgres_password = "it's `new`";
    shop.deploy(asks_for_password);

    assert!(shop.restore("").contains("their user has the new one"));
    assert_eq!(shop.sql("select count(*) from seed"), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_gets_the_password_of_its_variable_only_if_that_has_changed() {
    let Some(mut shop) = Shop::start(Image::MariaDb, "").await else { return };
    shop.deploy(ROOT_PASSWORD);
    let has_password = |shop: &Shop, password: &str| {
        let query = format!("select password = password('{password}') from mysql.user");
        shop.sql(&format!("{query} where user = 'app'")) == "1"
    };
    shop.sql("alter user app@'%' identified by 'only in the database'");
    shop.back_up_to("first.sql");

    shop.restore("");
    assert!(has_password(&shop, "only in the database"));

    shop.mysql_password = r"it's \new";
    shop.deploy(ROOT_PASSWORD);
    shop.restore("");
    assert!(has_password(&shop, r"it''s \\new"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_given_command_cannot_add_rows_to_those_of_the_init_scripts() {
    let Some(shop) = Shop::start(Image::Postgres, "insert into seed values (1);").await else {
        return;
    };
    let machine = shop.machine();
    shop.write_file("", "skep.volume-backup.command: pg_dump -h 127.0.0.1 -U admin shop");
    shop.up();
    shop.back_up_to("first.sql");

    let login = "-h 127.0.0.1 -U admin shop";
    let restore = format!("{RESTORE} --incomplete --load 'psql {login}'");
    machine.refuses(&restore, 1, "--load 'dropdb -U USER DATABASE && createdb");
    assert!(machine.sh("skep backup status | grep restore").contains("failed"));

    shop.restore(&format!("--load 'dropdb {login} && createdb {login} && psql {login}'"));
    assert_eq!(shop.sql("select count(*) from seed"), "1");
    assert!(!machine.sh("skep backup status").contains("failed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_of_all_volumes_loads_a_dump() {
    let Some(shop) = Shop::start(Image::Postgres, "").await else { return };
    let machine = shop.machine();
    shop.deploy("");
    shop.sql("insert into seed values (1)");
    machine.sh("skep backup run --quiet");

    machine.sh("skep swarm leave --force");
    machine.sh_until("env -u DOCKER_HOST docker volume rm shop_data 2> /dev/null", "shop_data");
    machine.sh(&format!(
        "skep backup restore --new-machines --advertise-addr {} --repository /var/lib/backups --password-file password",
        machine.host().addr()
    ));
    crate::docker::machines::volumes::wait_for_reports(machine);
    machine.sh("skep volume restore --all --yes --quiet");

    shop.wait_until_healthy();
    assert_eq!(shop.sql("select count(*) from seed"), "1");
}
