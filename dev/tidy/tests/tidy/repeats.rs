//! Which failures `.ci/slow-tests` repeats, and which fail the run.

use std::{fs, process::Command};

use crate::workspace::root;

/// Stands in for `dev/test`, and prints as nextest does. The name of a test says how it ends.
const RUNNER: &str = r#"#!/usr/bin/env bash
code=0
for name in $(printf '%s\n' "$@" | sed -n 's/.* test(=\(.*\))/\1/p'); do
  case $name/$NEXTEST_TEST_THREADS in
    *good/* | *flaky*/1) echo "        PASS [   1.500s] ( 1/10) skepd::processes $name" ;;
    *unbuilt/*) exit 101 ;;
    *) echo "        FAIL [   2.000s] ( 2/10) skepd::processes $name"; code=100 ;;
  esac
done
exit $code
"#;

/// The exit code, and the flakes that were named.
fn run(tests: &str) -> (i32, String) {
    let folder = tempfile::tempdir().unwrap();
    let script = r#"mkdir .ci dev; cp "$0" .ci; echo "$1" > dev/test; chmod +x dev/test
        for name in $2; do echo skepd::processes $name; done | .ci/slow-tests ."#;
    let mut shell = Command::new("bash");
    shell.args(["-c", script]).arg(root().join(".ci/slow-tests")).args([RUNNER, tests]);
    let output = shell.current_dir(&folder).env("NEXTEST_TEST_THREADS", "8").output().unwrap();
    let flakes = fs::read_to_string(folder.path().join("flakes.txt")).unwrap_or_default();
    (output.status.code().unwrap(), flakes.replace("skepd::processes ", "").trim().to_owned())
}

#[test]
fn only_a_few_slow_tests_that_pass_alone_count_as_flakes() {
    let many = (0..6).map(|number| format!("slow::flaky{number} ")).collect::<String>();
    for (tests, code, flakes) in [
        ("slow::good", 0, ""),
        ("slow::good slow::flaky", 0, "slow::flaky"),
        ("slow::flaky slow::broken", 100, ""),
        ("slow::flaky quick::flaky", 100, ""),
        (&many, 100, ""),
        ("slow::unbuilt", 101, ""),
        ("", 1, ""),
    ] {
        assert_eq!(run(tests), (code, flakes.to_owned()), "{tests}");
    }
}
