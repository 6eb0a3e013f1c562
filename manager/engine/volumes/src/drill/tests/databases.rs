//! Dumps that Skep loads with the database's own client. Each has one table with two rows.

use tokio::time::timeout;

use super::*;
use crate::testing::containers::Reply;

const POSTGRES: &str = "-- PostgreSQL database cluster dump\n-- Data for Name: orders\n\
    COPY orders (id) FROM stdin;\n1\n2\n\\.\n-- PostgreSQL database cluster dump complete\n";
const MYSQL: &str = "-- MySQL dump\nUSE `shop`;\n-- Dumping data for table `orders`\n\
    INSERT INTO `orders` VALUES (1),(2);\n-- Dump completed\n";

impl Node {
    /// The database has all rows after the load.
    fn with_database() -> Node {
        let node = Node::new(Works, Works);
        node.reply("query", 0, "connected\n0 2\n");
        node
    }

    /// Sets the result of a function of the database's script.
    fn reply(&self, function: &'static str, code: i64, output: &'static str) {
        self.containers.replies.lock().insert(function, Reply { code, output, duration: None });
    }

    async fn load(&self, dump: &str) -> String {
        self.drill_on(dump, &service_with_dump("", NO_COMMAND)).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_dump_that_skep_cannot_load_is_refused_before_anything_runs() {
    let of_one_database = "-- PostgreSQL database dump\n-- PostgreSQL database dump complete\n";
    for (dump, expected) in [
        ("rows", "not run: only you know how to load this dump; add --load"),
        (of_one_database, "not run: only you know how to load this dump; add --load"),
        ("-- MySQL dump\n", "failed: the dump is cut"),
    ] {
        let node = Node::with_database();
        let outcome = node.load(dump).await;
        assert!(outcome.starts_with(expected), "{dump}: {outcome}");
        assert!(node.containers.commands.lock().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_database_that_never_answers_ends_the_drill_without_blaming_the_backup() {
    let node = Node::with_database();
    let silence = Reply { code: 1, output: "", duration: Some(Duration::from_mins(25)) };
    node.containers.replies.lock().insert("answers", silence);

    let outcome = timeout(Duration::from_hours(5), node.load(POSTGRES)).await;

    let outcome = outcome.expect("the drill still waits");
    assert!(outcome.starts_with("not run: the database has not answered"), "{outcome}");
}

#[tokio::test(start_paused = true)]
async fn the_result_names_what_the_loaded_database_lacks() {
    for (code, counts, lacks) in [
        (0, "0 1\n", "1 of the 2 rows of orders"),
        (1, "0 1\n", "1 of the 2 rows of orders"),
        (0, "", "the table orders"),
        (2, "", "tables that its login can read (the client exited with code 2)"),
    ] {
        let node = Node::with_database();
        node.reply("query", code, counts);
        let expected = format!("incomplete: the loaded database lacks: {lacks}");
        assert_eq!(node.load(POSTGRES).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_result_of_a_given_command_is_compared_as_far_as_the_login_allows() {
    let lacks = "incomplete: the loaded database lacks: 1 of the 2 rows of orders";
    for (code, is_administrator, counts, expected) in [
        (0, "1\n", "0 2\n", "passed"),
        (0, "1\n", "0 1\n", lacks),
        (0, "0\n", "0 2\n", "passed"),
        (0, "0\n", "0 1\n", "not compared"),
        (2, "", "", "not compared"),
        (127, "", "", "not compared"),
    ] {
        let node = Node::new(Works, Works);
        node.reply("is_administrator", code, is_administrator);
        node.reply("query", 0, counts);
        let outcome = node.drill_on(POSTGRES, &service_with_dump("mine", NO_COMMAND)).await;
        assert_eq!(outcome, expected, "{code} {is_administrator} {counts}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_database_that_stays_in_restoring_mode_is_never_accepted() {
    let extension = "-- Name: timescaledb; Type: EXTENSION; Schema: -; Owner: -\nCOPY";
    let dump = POSTGRES.replace("COPY", extension);
    for (code, output, expected) in [
        (0, "t\n", "passed"),
        (0, "ERROR:  mismatch\n", "incomplete: the loaded database lacks: mismatch"),
        (2, "", "failed: the database's client exited with code 2"),
    ] {
        let node = Node::with_database();
        node.reply("leave_restoring_mode", code, output);
        assert_eq!(node.load(&dump).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_password_is_replaced_only_if_its_variable_is_known_to_have_changed() {
    let with_login = format!("{POSTGRES}-- Skep login: old\n");
    let system_table = "USE `mysql`;\n-- Dumping data for table `user`\nUSE `shop`;";
    let with_system_tables = MYSQL.replace("USE `shop`;", system_table) + "-- Skep login: old\n";
    for (dump, current_login, expected) in [
        (with_login.as_str(), "new\n", "load_with_new_password"),
        (with_login.as_str(), "old\n", "load"),
        (with_login.as_str(), "\n", "load"),
        (POSTGRES, "new\n", "load"),
        (with_system_tables.as_str(), "new\n", "load_with_system_tables"),
    ] {
        let node = Node::with_database();
        node.reply("print_login_digest", 0, current_login);

        assert_eq!(node.load(dump).await, "passed");
        assert_eq!(node.count_runs(expected), 1, "{expected} {current_login}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dump_of_mysql_loads_although_it_has_no_settings() {
    let node = Node::with_database();
    // Only the script for PostgreSQL has this function.
    node.reply("list_settings", 127, "");
    assert_eq!(node.load(MYSQL).await, "passed");
}

#[tokio::test(start_paused = true)]
async fn a_saved_setting_that_the_server_does_not_know_makes_the_database_incomplete() {
    let dump = format!("{POSTGRES}-- Skep file: postgresql.conf\n-- Skep line:old = on\n");
    for (known, expected) in [
        ("old\nport\n", "passed"),
        (
            "port\n",
            "incomplete: the loaded database lacks: the setting old, which this version lacks",
        ),
    ] {
        let node = Node::with_database();
        node.reply("list_settings", 0, known);
        assert_eq!(node.load(&dump).await, expected);
    }
}
