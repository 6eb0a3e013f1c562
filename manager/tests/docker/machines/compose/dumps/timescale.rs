//! TimescaleDB loads a dump in its restoring mode, and works as before afterwards.

use super::{images::Image, shop::Shop};

/// The official image has the extension in all its databases.
const INIT: &str = r"create extension timescaledb;
    \connect template1
    create extension timescaledb;
    \connect postgres
    create extension timescaledb;";

const TABLES: &str = "
    create table sensors (id int primary key); insert into sensors values (1);
    create table readings (time timestamptz not null, sensor int references sensors);
    select create_hypertable('readings', 'time');
    insert into readings select generate_series('2026-01-01'::timestamptz, '2026-01-20', '1 day'), 1;";

/// Checks the database that the statements of `connect` choose.
fn check_works(shop: &Shop, connect: &str) {
    let sql = |statements: &str| shop.sql(&format!("{connect}\n{statements}"));
    assert_eq!(sql("select count(*) from readings; show timescaledb.restoring"), "20\noff");

    // A new row gets a new chunk, and both old and new chunks have the foreign key.
    let insert =
        "insert into readings values ('2030-01-01', 1); select count(*) from only readings";
    assert_eq!(sql(insert), "0");
    for time in ["2026-01-02", "2030-01-01"] {
        let violation = format!(
            "\\set ON_ERROR_STOP off\ninsert into readings values ('{time}', 2);\n\\echo :SQLSTATE"
        );
        assert!(sql(&violation).contains("23503"));
    }

    let schedulers = "select count(*) from pg_stat_activity
        where datname = current_database() and backend_type ~ 'TimescaleDB.*Scheduler'";
    assert_eq!(sql(schedulers), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn hypertables_come_back_with_their_foreign_keys() {
    let Some(shop) = Shop::start(Image::Timescale, INIT).await else { return };
    let other = "\\connect \"it's other\"\nset search_path = public, \"time series\";";
    shop.deploy("");
    shop.sql(TABLES);
    shop.sql(&format!(
        r#"create database "it's other" template template0;
        {other} create schema "time series"; create extension timescaledb schema "time series";
        {TABLES}"#
    ));
    shop.back_up_to("first.sql");
    shop.sql("delete from readings");

    shop.restore("");

    check_works(&shop, "");
    check_works(&shop, other);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_given_command_gets_the_restoring_mode_too() {
    let Some(shop) = Shop::start(Image::Timescale, INIT).await else { return };
    let login = "-h 127.0.0.1 -U admin shop";
    shop.write_file("", &format!("skep.volume-backup.command: pg_dump {login}"));
    shop.up();
    shop.sql(&format!("drop table seed; {TABLES}"));
    shop.back_up_to("first.sql");
    shop.sql("delete from readings");

    // A job that runs during the load could drop or compress a chunk that is half loaded.
    let no_jobs = "select 1 / (count(*) = 0)::int from pg_stat_activity \
        where datname = current_database() and backend_type ~ \\$\\$Scheduler\\$\\$";
    let load = format!("psql {login} && sleep 2 && psql {login} -c \"{no_jobs}\"");
    for before in [String::new(), format!("dropdb {login} && createdb -T template0 {login} && ")] {
        shop.restore(&format!("--load '{before}{load}'"));
        check_works(&shop, "");
    }
}
