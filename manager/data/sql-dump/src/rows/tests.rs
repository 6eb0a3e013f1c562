use super::{Question::*, *};

const HEADER: &str = "-- Dumped by pg_dump version 17\n";

fn contents(format: Format, dump: &str) -> Contents {
    Contents::of(format, &mut io::Cursor::new(dump)).unwrap()
}

/// Returns each database with its tables and their rows.
fn counted(format: Format, dump: &str) -> Vec<String> {
    let describe = |database: &DumpedDatabase| {
        let tables = database.tables.iter();
        let tables = tables.map(|(name, table)| format!(" {}={}", shown(name), table.rows));
        format!("{}:{}", shown(database.name.as_deref().unwrap_or(b"")), String::from_iter(tables))
    };
    contents(format, dump).databases.iter().map(describe).collect()
}

#[test]
fn the_rows_of_postgres_are_counted_without_the_text_of_functions() {
    let long = "x".repeat(9000);
    let dump = format!(
        "\\connect shop\nCREATE FUNCTION f() AS $$\nCOPY in_function FROM stdin;\n$$;\n-- it's\n\
         COPY public.\"a b\" (id) FROM stdin;\n{long}\nCOPY '\n\\\\.\n\\.\n\
         \\connect -reuse-previous=on \"dbname='it\\'s'\"\n\
         \\connect blog\nCREATE UNLOGGED TABLE public.c (\n);\n"
    );
    let expected = [r#"shop: public."a b"=3"#, r"'it\'s':", "blog: public.c=0"];
    assert_eq!(counted(Format::PostgresServer, &dump), expected);
}

#[test]
fn the_rows_of_a_table_add_up_over_its_inserts_and_copies() {
    let dump = "INSERT INTO a VALUES (1, ';\nINSERT INTO a');\nINSERT INTO a DEFAULT VALUES;\n\
        INSERT INTO b (id) VALUES\n\t('x\n'),\n\t(2),\n\t(3) ON CONFLICT DO NOTHING;\n\
        COPY c FROM stdin;\n1\n\\.\nCOPY c FROM stdin;\n2\n\\.\n";
    assert_eq!(counted(Format::PostgresDatabase, dump), [": a=2 b=3 c=2"]);
}

#[test]
fn each_dump_that_names_no_database_is_compared_alone() {
    let dump = format!("{HEADER}COPY a FROM stdin;\n1\n\\.\n").repeat(2);
    assert_eq!(counted(Format::PostgresDatabase, &dump), [": a=1", ": a=1"]);

    let dump = "-- MySQL dump\n-- Dumping data for table `a`\nREPLACE INTO `a` VALUES (1);\n";
    assert_eq!(counted(Format::MySql, &dump.repeat(2)), [": `a`=1", ": `a`=1"]);
    assert_eq!(counted(Format::MySql, &format!("USE shop;\n{dump}")), ["shop: `a`=1"]);
}

#[test]
fn only_a_search_path_outside_of_functions_is_found() {
    let dump = format!("{HEADER}{EMPTY_SEARCH_PATH}\nCREATE FUNCTION $$\n{EMPTY_SEARCH_PATH}\n$$;");
    let offsets = contents(Format::PostgresServer, &dump).search_path_offsets;
    assert_eq!(offsets, [HEADER.len() as u64]);
}

#[test]
fn the_rows_of_mysql_are_counted_without_brackets_in_text_and_without_triggers() {
    let long = "),(".repeat(3000);
    let dump = format!(
        "USE `mysql`;\n-- Dumping data for table `user`\nINSERT INTO `user` VALUES (1);\n\
         USE `shop`;\n-- Dumping data for table `S(`\n\
         INSERT INTO `S(` (`id`) VALUES (1,'a\\';{long}'),(2,NULL);\n\
         INSERT INTO `S(` VALUES\n(3,'\\\\'),\n(4,POINT(1,2));\n\
         DELIMITER ;;\n# it's\nINSERT INTO `log` VALUES (1);\nDELIMITER ;\nUSE `blog`;\nUSE `shop`;\n"
    );
    assert_eq!(counted(Format::MySql, &dump), ["`shop`: `S(`=4", "`blog`:"]);
    assert!(contents(Format::MySql, &dump).has_system_tables);
}

#[test]
fn a_name_with_a_newline_reaches_its_query_unchanged() {
    let (postgres, mysql) = ("\"s.\n\".\"a\n\\connect \"\" '\t|ß\"", "`a\nUSE ``b``;\n-- '\t|ß\\`");
    let comment = mysql.replace('\n', "\n-- ");
    for (format, name, dump) in [
        (
            Format::PostgresDatabase,
            postgres,
            format!(
                "CREATE TABLE {postgres} (\n);\nCOPY {postgres} (\"\n\") FROM stdin;\n1\n\\.\n"
            ),
        ),
        (
            Format::MySql,
            mysql,
            format!(
                "CREATE TABLE {mysql} (\n);\n-- Dumping data for table {comment}\n\
                 LOCK TABLES {mysql} WRITE;\nINSERT INTO {mysql} VALUES (1);\n"
            ),
        ),
    ] {
        let contents = contents(format, &dump);
        assert_eq!(
            (contents.databases.len(), contents.table_count(), contents.row_count()),
            (1, 1, 1)
        );

        let database = &contents.databases[0];
        let queries = String::from_utf8(database.queries(CountRows)).unwrap();
        assert!(queries.ends_with(&format!("count(*)) from {name};\n")), "{queries}");
        assert!(!database.differences(CountRows, "")[0].contains('\n'));
    }
}

#[test]
fn a_missing_row_table_or_database_is_a_difference() {
    let dump = "\\connect shop\nCOPY orders FROM stdin;\n1\n2\n\\.\nCREATE TABLE users (\n);\n";
    let contents = contents(Format::PostgresServer, dump);

    for (question, output, expected) in [
        (CountRows, "connected\n0 2\n1 9\n", ""),
        (CountRows, "connected\n0 1\n1 0\n", "1 of the 2 rows of orders"),
        (Exists, "connected\n0 0\n1 0\n", ""),
        (Exists, "connected\n1 0\n", "the table orders"),
        (Exists, "logged in\n", "the database shop"),
    ] {
        assert_eq!(contents.databases[0].differences(question, output).concat(), expected);
    }
}

#[test]
fn a_chunk_of_timescaledb_must_load_but_may_expire_afterwards() {
    let dump = "CREATE TABLE _timescaledb_internal._hyper_1_1_chunk (\n);\n";
    let contents = contents(Format::PostgresDatabase, dump);

    assert_eq!(contents.databases[0].differences(CountRows, "").len(), 1);
    assert_eq!(contents.databases[0].differences(Exists, "").len(), 0);
}
