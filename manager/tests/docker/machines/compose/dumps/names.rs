//! Databases, schemas and tables may have any name that their server and its dump program allow.

use super::{
    images::Image,
    shop::{ROOT_PASSWORD, Shop},
};

/// `pg_dumpall` refuses a database with a newline in its name.
const POSTGRES: &str = r#"
create database "a'b""c\d	.|ß $(id)";
\connect -reuse-previous=on "dbname='a\'b""c\\d	.|ß $(id)'"
set client_encoding = 'UTF8';
create schema "s
'.";
create table "s
'."."t
\connect ""x"" :y $$	|ß" as select generate_series(1, 2) as "c
\.";"#;

const MYSQL: &str = r#"
create database `a
b'"\n	.|ß``$(id)`;
create table `a
b'"\n	.|ß``$(id)`.`t
USE ``x``;'"	.|ß\n` as select 1 as `c
d` union select 2;
grant select on `a
b'"\n	.|ß``$(id)`.`t
USE ``x``;'"	.|ß\n` to app@'%';
create database `back\slash`;
grant select on `back\\slash`.* to app@'%';"#;

async fn check_round_trip(image: Image, schema: &str) {
    let Some(shop) = Shop::start(image, "").await else { return };
    shop.deploy(ROOT_PASSWORD);
    shop.sql(schema);
    shop.back_up_to("first.sql");

    let proof = shop.machine().sh("skep backup drill --quiet shop_db");
    assert!(proof.contains("it has all 2 rows of the dump's 2 tables"), "{proof}");

    shop.restore("");
    shop.back_up_to("second.sql");
    assert_eq!(shop.machine().sh("diff first.sql second.sql"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_names_come_back_in_postgres() {
    check_round_trip(Image::Postgres, POSTGRES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_names_come_back_in_mariadb() {
    check_round_trip(Image::MariaDb, MYSQL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_names_come_back_in_mysql() {
    // With `--routines`, mysqldump fails for a database with a quote, a backslash or a newline.
    let schema =
        MYSQL.replace("a\nb'\"\\n", "a").replace("back\\\\", "back").replace("back\\", "back");
    check_round_trip(Image::MySql, &schema).await;
}
