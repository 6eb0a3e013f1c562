//! The result of the user's own load command is compared with the dump.

use super::{
    images::Image,
    shop::{RESTORE, Shop},
};

const ORDERS: &str = "create table orders (id int); insert into orders values (1), (2), (3)";

fn deploy_and_back_up(shop: &Shop, variables: &str, labels: &str) {
    shop.write_file(variables, labels);
    shop.up();
    shop.sql(ORDERS);
    shop.back_up_to("first.sql");
    shop.sql("delete from orders where id > 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_must_load_all_rows_of_one_database_of_postgres() {
    let Some(shop) = Shop::start(Image::Postgres, "").await else { return };
    let (machine, login) = (shop.machine(), "-h 127.0.0.1 -U admin shop");
    let labels = format!(
        "skep.volume-backup.command: pg_dump -T seed {login}, \
         skep.volume-backup.drill-load: cat > /dev/null"
    );
    deploy_and_back_up(&shop, "", &labels);

    let lacks = "lacks: 1 of the 3 rows of public.orders; add --incomplete";
    machine.refuses(&format!("{RESTORE} --load 'grep -vx 2 | psql {login}'"), 1, lacks);
    machine.refuses("skep backup drill --quiet shop_db", 1, "lacks: the table public.orders");
    assert_eq!(shop.sql("select count(*) from orders"), "1");

    let printed = shop.restore(&format!("--load 'psql {login}'"));
    assert!(!printed.contains("not compared"), "{printed}");
    assert_eq!(shop.sql("select count(*) from orders"), "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_must_load_all_rows_of_one_database_of_mariadb_with_a_random_root_password() {
    let Some(shop) = Shop::start(Image::MariaDb, "").await else { return };
    let login = "-h 127.0.0.1 -u app -papp shop";
    let labels = format!("skep.volume-backup.command: mariadb-dump {login}");
    deploy_and_back_up(&shop, "MYSQL_RANDOM_ROOT_PASSWORD: '1'", &labels);

    let lacks = "lacks: the table `orders`; add --incomplete";
    shop.machine().refuses(&format!("{RESTORE} --load 'cat > /dev/null'"), 1, lacks);

    let printed = shop.restore(&format!("--load 'mariadb {login}'"));
    assert!(!printed.contains("not compared"), "{printed}");
    assert_eq!(shop.sql("select count(*) from orders"), "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_must_load_all_databases_of_a_server() {
    let Some(shop) = Shop::start(Image::Postgres, "create database blog;").await else { return };
    deploy_and_back_up(&shop, "", "");

    let lacks = "lacks: the database blog; the table public.orders";
    shop.machine().refuses(&format!("{RESTORE} --load 'cat > /dev/null'"), 1, lacks);

    shop.restore("--load 'psql -h 127.0.0.1 -U admin postgres'");
    assert_eq!(shop.sql("select count(*) from orders"), "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_says_that_it_has_not_compared_a_dump_of_another_format() {
    let Some(shop) = Shop::start(Image::Postgres, "").await else { return };
    let login = "-h 127.0.0.1 -U admin shop";
    let labels = format!("skep.volume-backup.command: pg_dump -T seed {login} | gzip");
    deploy_and_back_up(&shop, "", &labels);

    let printed = shop.restore(&format!("--load 'gunzip | psql {login}'"));

    assert!(printed.contains("not compared with the dump, because Skep cannot read"), "{printed}");
    assert_eq!(shop.sql("select count(*) from orders"), "3");
}
